import { join } from 'node:path';
import t from 'tap';
import { builtProgram } from '../../src/base/io/package-root.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { TestLab } from './support/lab.ts';
import { run } from './support/process.ts';

const skip = skipUnless('lab', 'docker', 'node', 'curl', 'caddy');
const server = join(builtProgram('test/chaos/programs'), 'http-server.js');
/** The service `remote` has a client on the kernel path, and `local` one that uses the proxy. */
const PORTS = { unused: 8080, remote: 8081, local: 8082 };
/** Only the first has a visitor at the frozen node's HTTP proxy. */
const SITES = ['visited', 'quiet'];

t.test('an update waits for a frozen agent only if its node has clients', { skip }, async (t) => {
  const lab = await TestLab.up(t, { nodes: 2 });
  const edge = lab.lab.node('node2');
  const docker = (...args: readonly string[]) => lab.dockerMust('node1', ...args);
  const format = '{{with .UpdateStatus}}{{.State}} {{.Message}}{{end}}';
  const statusOf = (name: string) => docker('service', 'inspect', '--format', format, name);
  const untilUpdated = (name: string) =>
    until(`${name} is updated`, 90_000, async () => /^completed/.test(await statusOf(name)));
  const isServed = async (from: string, port: number, site = 'none') => {
    const curl = ['curl', '-sfm', '15', '-H', `Host: ${site}.test`, `${edge.address}:${port}`];
    return (await run(lab.lab.commandIn(from, curl))).code === 0;
  };
  const areClientsServed = async () =>
    (await isServed('node1', PORTS.remote)) &&
    (await isServed('node2', PORTS.local)) &&
    isServed('node1', 80, 'visited');

  // The node must not be declared down, which would end every wait.
  await docker('node', 'update', '--label-add', 'shoal.restart-grace=10m', 'node2');
  for (const [name, port] of Object.entries(PORTS))
    await docker(
      ...['service', 'create', '--quiet', '--name', name, '--publish', `${port}:80`],
      ...['--constraint', 'node.hostname==node1', '--update-monitor', '200ms'],
      ...['--user=root', 'host', process.execPath, server],
    );
  await docker('network', 'create', '--driver', 'overlay', 'sites');
  for (const name of SITES.toReversed())
    await docker(
      ...['service', 'create', '--quiet', '--name', name, '--network', 'sites', '--replicas', '2'],
      ...['--label', `shoal.http.host=${name}.test`, '--label', 'shoal.http.certificate=none'],
      ...['--constraint', 'node.hostname==node1', '--update-monitor', '200ms'],
      ...['--update-order', 'start-first', '--user=root', 'host', process.execPath, server],
    );
  const countRunning = async (name: string) =>
    (await docker('service', 'ps', '--format', '{{.CurrentState}}', name)).match(/Running/g)
      ?.length;
  await until('both proxies run', 60_000, async () => (await countRunning('shoal-http')) === 2);
  await until('the clients are served', 30_000, areClientsServed);

  const pid = edge.agent?.pid ?? Number.NaN;
  process.kill(pid, 'SIGSTOP');
  try {
    await until('the managers notice the frozen agent', 60_000, async () =>
      /its host is up/.test(await docker('node', 'inspect', '-f', '{{.Status.Message}}', 'node2')),
    );
    for (const name of [...Object.keys(PORTS), ...SITES])
      await docker('service', 'update', '-d', '--force', name);
    for (const name of ['unused', 'quiet']) await untilUpdated(name);
    await until('one old task is left', 60_000, async () => (await countRunning('quiet')) === 3);
    for (const nth of [1, 2, 3]) t.ok(await isServed('node1', 80, 'quiet'), `late visitor ${nth}`);
    for (const name of ['remote', 'local', 'visited'])
      t.match(await statusOf(name), /node2/, `${name} waits`);
    t.ok(await areClientsServed());
  } finally {
    process.kill(pid, 'SIGCONT');
  }
  for (const name of ['remote', 'local', 'visited']) await untilUpdated(name);
  t.ok(await areClientsServed());
  t.ok(await isServed('node1', PORTS.unused), 'the node has caught up');
  await until('the reserve has stopped', 60_000, async () => (await countRunning('quiet')) === 2);
  t.ok(await isServed('node1', 80, 'quiet'));
});
