import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { scratch, shoalArgv, TestLab } from './support/lab.ts';
import { EVENT_TIMEOUT_MS, run, start } from './support/process.ts';
import { SWARM_CLI } from './support/swarm-cli.ts';

const skip = skipUnless('lab');

t.test(
  'the API over TLS requires a client certificate of the swarm',
  { skip: skipUnless('lab', 'docker'), timeout: 120_000 },
  async (t) => {
    const lab = await TestLab.up(t, {
      nodes: 2,
      managers: 1,
      extraFlags: ['--tls-address', '0.0.0.0:2376'],
    });
    const folder = join(scratch(t), 'certs');
    const issue = ['certificate', '--out', folder];
    t.match(await lab.shoal('node1', ...issue), { code: 2, stderr: /--role/ }, 'no default role');
    const made = await lab.shoal('node1', ...issue, '--role', 'admin');
    t.equal(made.code, 0, made.stderr);
    const { address } = lab.lab.node('node1');
    const ca = ['--tlsverify', '--tlscacert', join(folder, 'ca.pem')];
    const tls = [
      ...ca,
      ...['--tlscert', join(folder, 'cert.pem'), '--tlskey', join(folder, 'key.pem')],
    ];
    const from = (host: string, ...flags: readonly string[]) =>
      lab.docker('node2', ...flags, '-H', `tcp://${host}:2376`, 'node', 'ls');
    const seen = await from(address, ...tls);
    t.equal(seen.code, 0, seen.stderr);
    t.match(seen.stdout, /node1 +Ready/);
    t.not((await from(address, ...ca)).code, 0, 'no client certificate');
    t.not((await from(address)).code, 0, 'plain HTTP');
    t.not((await from(lab.lab.node('node2').address, ...tls)).code, 0, 'on a worker');
  },
);

const STACK = `
services:
  web:
    image: host
    user: root
    command: [sh, -c, 'while echo tick; do sleep 1; done']
    stop_grace_period: 1s`;

t.test('a revoked certificate fails on all managers', { skip, timeout: 480_000 }, async (t) => {
  const extraFlags = ['--tls-address', '0.0.0.0:2376'];
  const lab = await TestLab.up(t, { nodes: 3, managers: 3, extraFlags });
  const folder = scratch(t);
  const admin = async (line: string) => {
    const { code, stdout, stderr } = await lab.shoal('node1', ...line.split(' '));
    if (code !== 0) throw new Error(`${line}: ${stderr}`);
    return stdout;
  };
  /** Returns the arguments of `run` for a client on that node, which uses its TLS port. */
  const holding = (name: string, node: string, line: string) => {
    const [program = '', ...words] = line.split(' ');
    const argv = [...(program === 'shoal' ? shoalArgv : [program]), ...words];
    const tls = { DOCKER_TLS_VERIFY: '1', DOCKER_CERT_PATH: join(folder, name) };
    const env = { ...tls, DOCKER_HOST: 'tcp://127.0.0.1:2376', SHOAL_SOCKET: '', HOME: folder };
    return [lab.lab.commandIn(node, argv), { env }] as const;
  };
  await admin(`certificate --out ${folder}/ci --name ci --role deployer --stack shop --grant host`);
  await admin(`certificate --out ${folder}/eye --name eye --role viewer`);
  t.match(await admin('access ls'), / ci +certificate +deployer .* shop +host\n.* eye /);
  writeFileSync(join(folder, 'stack.yml'), STACK);
  const deploy = `shoal stack deploy -c ${folder}/stack.yml --wait shop`;
  t.match(await run(...holding('ci', 'node2', deploy)), { code: 0 });
  t.match(
    await run(...holding('ci', 'node3', `shoal certificate --role admin --out ${folder}/more`)),
    {
      code: 1,
      stderr: /deployer.*admin/,
    },
  );

  const streams = [
    // `shoal` has no command for events.
    SWARM_CLI === 'docker'
      ? (['node1', 'docker events', /config create/] as const)
      : (['node1', 'shoal service logs -f shop_web', /tick/] as const),
    ['node2', `${SWARM_CLI} service logs -f shop_web`, /tick/],
    ['node3', 'shoal service exec shop_web tail -n +1 -f /etc/passwd', /root/],
  ] as const;
  const running = streams.map(([node, line]) => start(t, ...holding('ci', node, line)));
  let events = 0;
  for (const [at, [, line, pattern]] of streams.entries())
    await until(line, 3 * EVENT_TIMEOUT_MS, async () => {
      const { child, output } = running[at]!;
      if (child.exitCode !== null) throw new Error(`${line}: ${output()}`);
      if (pattern.test(output())) return true;
      const config = { Name: `event${events++}`, Data: 'eA==' };
      if (at === 0) await lab.call('node1', 'POST', '/configs/create', config);
      return false;
    });
  await admin(`snapshot save ${folder}/before`);
  t.ok(running.every(({ child }) => child.exitCode === null));
  const startMs = performance.now();
  await lab.call('node1', 'DELETE', '/shoal/v1/credentials/ci');
  await Promise.all(running.map(({ finished }) => finished));
  t.comment(`all clients ended ${Math.round(performance.now() - startMs)} ms after the request`);
  const listNodes = (name: string, node: string) =>
    run(...holding(name, node, `${SWARM_CLI} node ls`));
  for (const [node] of streams)
    t.match(await listNodes('ci', node), { code: 1, stderr: /is revoked/ }, node);
  t.match(await listNodes('eye', 'node3'), { code: 0 });
  const history = await admin('history --all');
  t.match(history, /service_create by ci \(deployer, certificate, /);
  t.match(history, /is revoked/);

  for (const node of ['node2', 'node3']) await lab.lab.stopAgent(node);
  t.match(await listNodes('eye', 'node1'), { code: 1, stderr: /a manager with a quorum/ });
  await admin(`snapshot restore --force ${folder}/before`);
  t.notMatch(await admin('access ls'), / ci /, 'a snapshot does not undo the revocation');
  t.match(await listNodes('eye', 'node1'), { code: 0 });
});
