import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { Dockerd, TEST_IMAGE, whyNoDockerd } from '../support/dockerd.js';
import { scratch, shoalArgv, skipUnless } from './support/lab.js';
import { must, run, start, until } from './support/process.js';

const skip = whyNoDockerd() ?? skipUnless('curl');

t.test('takes over a Docker Swarm on the same host and engine', { skip }, async (t) => {
  const engine = await Dockerd.raise();
  t.teardown(() => engine.remove());
  const dir = scratch(t);
  const socket = join(dir, 'sock');
  const onHost = (...argv: string[]) => [
    'nsenter',
    '-t',
    `${engine.pid}`,
    '-n',
    '-m',
    '-u',
    ...argv,
  ];
  const cli =
    (at: string) =>
    async (line: string, ...more: string[]) =>
      (
        await must(['docker', '-H', `unix://${at}`, ...line.split(' '), ...more], {
          timeoutMs: 90_000,
        })
      ).trim();
  const [old, here] = [cli(engine.socket), cli(socket)];
  const importing = (...args: string[]) =>
    run([...shoalArgv, 'import', '--from', engine.socket, '--socket', socket, ...args], {
      timeoutMs: 300_000,
    });
  const get = (url: string) =>
    until(
      url,
      90_000,
      async () =>
        (await run(onHost('curl', '-fsm5', '--noproxy', '*', `127.0.0.1:${url}`))).stdout ||
        undefined,
    );

  const agent = ['--data-dir', join(dir, 'data'), '--engine-socket', engine.socket];
  // The engine's namespace has no route to a registry.
  const running = start(
    t,
    onHost(...shoalArgv, 'agent', ...agent, '--socket', socket, '--gossip-port', '7947'),
    { env: { DOCKER_SERVICE_PREFER_OFFLINE_IMAGE: '1' } },
  );
  await old('swarm init --advertise-addr 127.0.0.1');
  t.teardown(() => old('swarm leave --force'));
  await until('the agent runs', 60_000, () => running.output().includes('agent started'));
  await here('swarm init --listen-addr 127.0.0.1:2378 --data-path-port 4790');
  const uninstall = () => must(onHost(...shoalArgv, 'uninstall', ...agent), { timeoutMs: 90_000 });
  t.teardown(uninstall);

  const node = await old('node ls -q');
  await old('node update --label-add disk=ssd', node);
  await old('network create -d overlay --subnet 10.77.0.0/24 back');
  writeFileSync(join(dir, 'key'), 'opensesame');
  writeFileSync(join(dir, 'page'), 'hello');
  await old('secret create key', join(dir, 'key'));
  await old('config create page', join(dir, 'page'));
  const create = (flags: string, script: string) =>
    old(
      `service create -d --no-resolve-image --stop-signal KILL --update-monitor 1s ${flags}`,
      TEST_IMAGE,
      'sh',
      '-c',
      script,
    );
  await create(
    `--name db --network back --endpoint-mode dnsrr --mount src=data,dst=/data -p mode=host,published=5000,target=80 --constraint node.id==${node}`,
    'echo started >>/data/starts; exec httpd -f -h /data',
  );
  await create(
    '--name web --network back -p 80 --secret key --config page --constraint node.labels.disk==ssd',
    'exec httpd -f -h /',
  );
  // Cannot be placed in the new swarm, whose node has another value of this label.
  await old('node update --label-add swarm=old', node);
  await here('node update --label-add swarm=new', await here('node ls -q'));
  await create(
    '--name stuck --mode global --network host --constraint node.labels.swarm==old',
    'exec httpd -f -p 6000 -h /etc',
  );
  t.equal(await get('5000/starts'), 'started\n');
  const specs = () => old('service inspect db web stuck --format', '{{json .Spec}}');
  const before = await specs();

  t.match(await importing(), { code: 1, stderr: /nothing was imported: secret key: .*--secrets/ });
  t.match(await importing('--secrets', dir, '--dry-run'), {
    code: 0,
    stdout: /db +create +starts at cutover/,
  });
  t.equal(await here('config ls -q'), '');
  t.has(await importing('--secrets', dir), { code: 0, stderr: '' });
  t.equal(await here('service ps -q db'), '', 'no second writer of the volume');
  t.match(await here('network inspect back'), '10.77.0.0/24');

  const stuck = await importing('--cutover', 'stuck', '--wait-timeout', '2');
  t.match(stuck, { code: 1, stderr: /cutover of stuck failed: timeout.*it stays in Docker/ });
  t.equal(await specs(), before, 'Docker is as before');
  t.match(await get('6000/group'), 'root:');
  await old('service rm stuck');

  t.match(await importing('--cutover'), {
    code: 0,
    stderr: /^$/,
    stdout: /db: stopped in Docker.*db: moved.*web: moved/s,
  });
  t.equal(await get('5000/starts'), 'started\nstarted\n', 'the same volume');
  t.equal(await get('30000/run/secrets/key'), 'opensesame', 'the port that Docker had assigned');
  t.equal(await get('30000/page'), 'hello');
  t.equal(await old('service ls --format {{.Ports}}'), '');
  const again = await importing('--cutover');
  t.equal(again.code, 0);
  t.notMatch(again.stdout, /create|update|moved/);

  const containers = () => old('ps -aq --filter label=com.docker.shoal.owner');
  t.not(await containers(), '');
  await uninstall();
  t.equal(await containers(), '', 'uninstalling removes the containers of tasks');
  t.equal(await old('volume ls -q'), 'data');
});
