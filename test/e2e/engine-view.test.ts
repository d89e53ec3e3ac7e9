import { statSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import type { EngineKind } from '../../src/lab/engine-command.ts';
import { call } from '../api/harness.ts';
import { TestEngine } from '../support/engine.ts';
import { importImage } from '../support/image.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { useRunDir } from '../support/run-directory.ts';
import { until } from '../support/until.ts';
import { scratch, shoalArgv } from './support/lab.ts';
import { must, run, start } from './support/process.ts';

const TIMEOUT_MS = 120_000;
const IMAGE = 'localhost/view:1';

/** Starts an engine and an agent in an empty network namespace, with the service `web`. */
async function openNode(t: Test, kind: EngineKind) {
  const dir = scratch(t);
  // The engine sees only those mounts that precede its start, so the tmpfs for secrets comes first.
  useRunDir(t, join(dir, 'data'));
  const engine = new TestEngine({ kind });
  t.teardown(() => engine.remove());
  await engine.start();
  importImage([engine.socket], IMAGE, {
    files: { 'www/index.html': 'hello' },
    changes: [
      'ENV PATH=/bin',
      'ENV BUILD=7',
      'EXPOSE 99',
      'CMD ["sh","-c","echo is up; exec httpd -f -h /www"]',
    ],
  });
  const socket = join(dir, 'shoal.sock');
  const onNode = ['nsenter', `--net=/proc/${engine.pid}/ns/net`];
  const argv = (command: string) => ['docker', '-H', `unix://${socket}`, ...command.split(/\s+/)];
  const docker = async (command: string, ...more: string[]) =>
    (await must([...argv(command), ...more], { timeoutMs: TIMEOUT_MS })).trim();
  const startAgent = (...flags: string[]) =>
    start(
      t,
      [
        ...[...onNode, ...shoalArgv, 'agent', ...flags],
        ...['--data-dir', join(dir, 'data'), '--socket', socket, '--engine-socket', engine.socket],
      ],
      { env: { DOCKER_SERVICE_PREFER_OFFLINE_IMAGE: '1' } },
    );
  const startTask = async (name: string, options: string) => {
    await docker(
      `service create -d --no-resolve-image --stop-grace-period 1s --name ${name} ${options} ${IMAGE}`,
    );
    await until(`${name} runs`, TIMEOUT_MS, async () =>
      /Running +Running/.test(await docker(`service ps ${name}`)),
    );
    return docker(`ps -qf name=${name}.1`);
  };
  startAgent();
  await until(
    'the agent responds',
    TIMEOUT_MS,
    async () => (await run(argv('version'))).code === 0,
  );
  await docker('swarm init --advertise-addr 127.0.0.1');
  await docker('network create -d overlay --attachable mesh');
  for (const blob of ['secret', 'config'])
    await call(socket, 'POST', `/${blob}s/create`, { Name: blob, Data: 'eA==' });
  const web = await startTask(
    'web',
    `--network mesh --secret secret --config config --mount src=data,dst=/data --mount dst=/anonymous
    --mount type=bind,src=${scratch(t)},dst=/bound,ro -p mode=host,published=8080,target=80 -p 8081:80
    -e TIER=a,b --log-driver json-file --log-opt env=TIER,BUILD`,
  );
  const client = (await docker(`run -d --network mesh ${IMAGE}`)).slice(0, 12);
  return { engine, socket, onNode, docker, startAgent, startTask, web, client };
}

type Node = Awaited<ReturnType<typeof openNode>>;

async function checkView(t: Test, { engine, socket, docker, web, client }: Node) {
  for (const [filter, wanted] of Object.entries({
    'is-task=true': [web],
    'is-task=false': [client],
    'publish=8080': [web],
    'publish=8081': [],
    'expose=80': [web],
    'expose=99': [web, client],
    'network=mesh': [web, client],
    'network=none': [],
    'volume=data': [web],
    'volume=/run/secrets/secret': [],
  }))
    t.strictSame(
      (await docker('ps -qf', filter)).split('\n').filter(Boolean).sort(),
      wanted.sort(),
      filter,
    );

  t.equal(await docker(`exec ${client} wget -qO- web`), 'hello');
  for (const id of [web, client])
    t.match(await docker(`stats --no-stream --format {{.NetIO}} ${id}`), /^[1-9]\S+ \/ [1-9]/);

  await docker(`exec ${web} touch /data/a /anonymous/b`);
  const probe = `ls /data/a /anonymous/b /config /run/secrets/secret; grep ^nameserver /etc/resolv.conf
    grep ${web} /etc/hosts; for dir in data bound; do touch /$dir/c && echo $dir is writable; done; true`;
  const inherit = async (options: string) => {
    const id = await docker(`run -d ${options} ${IMAGE} sleep 1000`);
    return docker(`exec ${id} sh -c`, probe).finally(() => docker('kill', id));
  };
  t.equal(
    await inherit(`--network host --dns 127.0.0.5 --volumes-from ${web} --volumes-from ${client}`),
    '/anonymous/b\n/data/a\nnameserver 127.0.0.5\ndata is writable',
  );
  t.equal(
    await inherit(`--network mesh --volumes-from ${web}:ro`),
    '/anonymous/b\n/data/a\nnameserver 127.0.0.11',
  );

  const sandbox = engine.docker('ps', '-qf', 'label=com.docker.shoal.service=web');
  t.match(sandbox, /^\w{12}$/, 'on the bare engine, the sandbox names its service');
  t.equal(engine.docker('ps', '-qf', 'label=com.docker.swarm.service.name=web'), web);
  t.equal((await call(socket, 'GET', `/containers/${sandbox}/json`)).status, 404);
  t.match(await docker('service logs web'), /\| is up$/);
}

async function checkAttached(t: Test, { docker }: Node) {
  const command = `--network mesh ${IMAGE} wget -qO- web`;
  t.equal(await docker(`run --rm ${command}`), 'hello');
  await docker(`run -d --name holder --network mesh -p 8090:80 ${IMAGE}`);
  await t.rejects(docker(`run --name again -p 8090:80 ${command}`), /port is already allocated/);
  await docker('kill holder');
  await docker('rm -f holder');
  for (const when of ['after a failed start', 'after an exit'])
    t.equal(await docker('start -a again'), 'hello', when);
}

async function checkBridges(t: Test, { docker, onNode, startTask, web, client }: Node) {
  const fetches = async (from: string, to: string) =>
    t.equal(await docker(`exec ${from} wget -qO- ${to}`), 'hello', `${from} reaches ${to}`);
  const checkService = async () => {
    await fetches(web, client);
    await fetches(client, 'web');
    for (const port of [8080, 8081])
      t.equal(
        await must([...onNode, 'busybox', 'wget', '-Y', 'off', '-qO-', `127.0.0.1:${port}`]),
        'hello',
      );
  };
  t.equal(
    await docker(`run --rm --network container:${web} ${IMAGE} wget -qO- ${client}`),
    'hello',
  );
  await docker('network create project');
  await docker(`run -d --name near --network project ${IMAGE}`);
  const alone = await startTask('alone', '--dns 127.0.0.5');
  // A second connect must undo what the disconnect has done.
  for (const task of [web, alone, client, client, alone]) {
    const readSettings = () => docker(`exec ${task} sh -c`, 'ip route; cat /etc/resolv.conf');
    const settings = await readSettings();
    await docker(`network connect project ${task}`);
    t.match(await docker('ps -qf network=project'), task);
    t.match(
      await docker('inspect -f {{.NetworkSettings.Networks.project.IPAddress}}', task),
      /^\d+\./,
    );
    await fetches(task, 'near');
    await fetches('near', task);
    if (task !== alone) await checkService();
    await docker(`network disconnect project ${task}`);
    t.equal(await readSettings(), settings);
    await checkService();
  }
  await t.rejects(docker(`network connect mesh ${alone}`), /--network-add mesh/);
  const restricted = await startTask('restricted', '--label shoal.reach=none');
  await t.rejects(docker(`network connect project ${restricted}`), /bypass the task's shoal.reach/);
}

async function checkSocketDirectory(
  t: Test,
  { engine, socket, docker, startAgent, startTask }: Node,
) {
  // This is the test engine's private /run.
  const mount = '--mount type=bind,src=/var/run,dst=/var/run,ro';
  const has = (task: string, path: string) =>
    engine.docker('exec', task, 'sh', '-c', 'stat -c %d:%i /var/run/docker.sock; true') ===
    identityOf(path);
  const monitor = await startTask('monitor', mount);
  t.ok(has(monitor, socket), "cAdvisor's mount leads to the agent");
  t.ok(has(await startTask('bare', `${mount} -l shoal.docker-socket=engine`), engine.socket));
  const before = identityOf(socket);
  startAgent('--replace');
  await until(
    'the new socket is mounted',
    TIMEOUT_MS,
    () => identityOf(socket) !== before && has(monitor, socket),
  );
  t.equal(await docker('ps -qf name=monitor'), monitor);
}

function identityOf(path: string): string {
  const stats = statSync(path, { bigint: true, throwIfNoEntry: false });
  return `${stats?.dev}:${stats?.ino}`;
}

async function checkEvents(t: Test, { docker, web }: Node) {
  await docker('service scale -d web=0');
  const events = (format: string, ...filters: string[]) =>
    docker('events --since 1h --until 0s --format', format, ...filters);
  await until('the event stop', TIMEOUT_MS, async () =>
    /^stop$/m.test(await events('{{.Action}}', '-f', `container=${web}`)),
  );
  const times = (await events('{{.TimeNano}} {{.Scope}}')).split('\n');
  const scopes = (lines: readonly string[]) => lines.map((line) => line.split(' ')[1]).join();
  t.match(scopes(times), /local,swarm.*local/, "the swarm's events are among the engine's");
}

t.test("a task's container looks like Docker's", { skip: skipUnless('engine') }, async (t) => {
  const node = await openNode(t, 'docker');
  await checkView(t, node);
  t.match(await node.docker('service logs --details web'), /\| BUILD=7,TIER=a,b is up$/);
  t.equal(await node.docker('ps -qf expose=99'), `${node.client}\n${node.web}`, "the image's port");
  await checkAttached(t, node);
  await checkBridges(t, node);
  await checkEvents(t, node);
  await checkSocketDirectory(t, node);
});

t.test('the same on podman', { skip: skipUnless('engine', 'podman') }, async (t) => {
  const node = await openNode(t, 'podman');
  await checkView(t, node);
  await checkAttached(t, node);
  await t.rejects(node.docker(`network connect podman ${node.web}`), /attachable overlay/);
});
