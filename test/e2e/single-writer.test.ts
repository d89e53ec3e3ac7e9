import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { builtProgram } from '../../src/base/io/package-root.ts';
import { makeTempDir } from '../support/cleanup/index.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { TestLab } from './support/lab.ts';
import { run } from './support/process.ts';

const skip = skipUnless('lab', 'docker', 'node', 'curl', 'caddy', 'bindfs');
const server = [process.execPath, join(builtProgram('test/chaos/programs'), 'http-server.js')];

/** Returns a directory that the lab's nodes take for a GlusterFS mount. */
function mountShare(t: Test): string {
  const [source, target] = [makeTempDir('shoal-share-'), makeTempDir('shoal-share-')];
  execFileSync('bindfs', ['-o', 'subtype=glusterfs', source, target]);
  t.teardown(() => void execFileSync('umount', ['-l', target]));
  return target;
}

t.test(
  'a single writer stays, and is served, while only its agent is down',
  { skip },
  async (t) => {
    const share = mountShare(t);
    const lab = await TestLab.up(t, { nodes: 2 });
    const docker = (...args: readonly string[]) => lab.dockerMust('node1', ...args);
    const shoal = (...args: readonly string[]) => lab.shoal('node1', ...args);
    const listTasks = (name: string) =>
      docker('service', 'ps', '--format', '{{.Node}} {{.DesiredState}}', name);
    const untilMessage = (pattern: RegExp) =>
      until(`node2 has the message ${pattern}`, 60_000, async () =>
        pattern.test(await docker('node', 'inspect', '-f', '{{.Status.Message}}', 'node2')),
      );
    const curl = ['curl', '-sfm', '5'];
    const { address } = lab.lab.node('node1');
    let failures = '';
    const probe = async () => {
      const results = await Promise.all([
        run(lab.lab.commandIn('node1', [...curl, `${address}:8080`])),
        run(lab.lab.commandIn('node1', [...curl, '-H', 'Host: db.test', address])),
        shoal('service', 'exec', 'client', ...curl, 'db'),
        shoal('service', 'exec', 'client', ...curl, 'tasks.db'),
      ]);
      failures = results.map(({ code, stderr }) => `${code} ${stderr}`).join();
      return results.every(({ code }) => code === 0);
    };
    const create = (name: string, ...args: readonly string[]) =>
      docker('service', 'create', '--quiet', '--name', name, '--network', 'net', ...args);

    await docker('node', 'update', '--label-add', 'shoal.restart-grace=5s', 'node2');
    await docker('network', 'create', '--driver', 'overlay', 'net');
    await create('client', '--constraint', 'node.hostname==node1', 'host', 'sleep', '9999');
    await docker('node', 'update', '--availability', 'pause', 'node1');
    const labels = ['http.host=db.test', 'http.certificate=none'];
    await create(
      ...['db', '--publish', '8080:80', '--mount', `type=bind,source=${share},target=/mnt`],
      ...labels.flatMap((label) => ['--label', `shoal.${label}`]),
      ...['--user=root', 'host', ...server],
    );
    await create('web', '--label', 'shoal.replace-after=0', '--user=root', 'host', ...server);
    await docker('node', 'update', '--availability', 'active', 'node1');
    await until('all clients are served', { timeoutMs: 60_000, explain: () => failures }, probe);

    await lab.lab.stopAgent('node2', 'SIGKILL');
    await untilMessage(/no session, but its host is up/);
    await until('the stateless task is replaced', 30_000, async () =>
      /node1 Running/.test(await listTasks('web')),
    );
    // Longer than the grace period and the delay of a replacement together.
    await delay(12_000);
    t.equal(await listTasks('db'), 'node2 Running');
    t.ok(await probe(), `its published port, site, VIP and names work: ${failures}`);
    const status = (await shoal('status', '--brief')).stdout.replace(/\s+/g, ' ');
    t.match(status, /held on \S+ \(db\) .*--continue-anyway/);
    t.match((await shoal('status', '--all')).stdout, /held on node2 .*second writer.*: db/);
    t.match(status, / db 1\/1 running web 1\/1 running /, 'db and web');

    await lab.lab.startAgent('node2');
    await until('node2 is ready', 60_000, async () =>
      /ready/i.test((await lab.nodeStates()).get('node2') ?? ''),
    );
    t.ok(await probe());
    t.equal(await listTasks('db'), 'node2 Running', 'nothing has restarted');

    await lab.lab.stopAgent('node2');
    await untilMessage(/no session, but its host is up/);
    await lab.lab.stopAgent('node1');
    await lab.lab.startAgent('node1');
    await delay(20_000);
    t.equal(await listTasks('db'), 'node2 Running', 'a new manager holds it too');
    t.ok(await probe(), 'and still routes to it');

    await lab.lab.partition(['node1', 'node2']);
    await untilMessage(/^(?!.*host is up)/);
    // Longer than a stateless task waits.
    await delay(25_000);
    t.equal(await listTasks('db'), 'node2 Running', 'a node that is cut off may still write');
    const { stdout } = await shoal('status', '--brief');
    const drain = /'shoal (node update --availability drain node2)'/.exec(
      stdout.replace(/\s+/g, ' '),
    );
    t.ok(drain, 'the status names the way out', { stdout });
    await shoal(...(drain?.[1] ?? '').split(' '));
    await until('it fails over', 60_000, async () => /node1 Running/.test(await listTasks('db')));
    await until('all clients are served again', 30_000, probe);
  },
);
