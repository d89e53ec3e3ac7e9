import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { ALL_REACHABLE, MANAGERS, managersUp, untilManagers } from './support/managers.ts';
import { lostOf, sentOf } from './support/netns.ts';
import { EVENT_TIMEOUT_MS } from './support/process.ts';
import { checkedService, ServiceProbe, untilReached } from './support/service-probe.ts';

const skip = skipUnless('lab', 'ping', 'docker', 'dig', 'curl');
const WORKERS = ['node4', 'node5', 'node6'] as const;

t.test(
  'workers keep the overlay, ports and names working without managers',
  { skip },
  async (t) => {
    const lab = await managersUp(t);
    // Traffic between workers only: killing an agent also stops its data path.
    await lab.lab.up({ nodes: 6 });
    await lab.createNetwork('mesh');
    const { netns: a } = await lab.addEndpoint(t, 'node4', 'mesh', { name: 'alpha' });
    const { address: beta } = await lab.addEndpoint(t, 'node5', 'mesh', { name: 'beta' });
    await until('they reach each other', EVENT_TIMEOUT_MS, async () => (await a.ping(beta)) === 1);
    await lab.dockerMust('node2', 'config', 'create', 'kept', '/etc/hostname');
    const configs = await lab.dockerMust('node3', 'config', 'ls', '-q');
    const options = [
      ...['--network', 'mesh', '--publish', '8080:80', '--constraint', 'node.role==worker'],
    ];
    // Restarts slowly enough for the probes to detect the exit.
    await lab.dockerMust('node1', ...checkedService('web', ...options, '--restart-delay', '6s'));
    const probe = new ServiceProbe(lab, a);
    const probes = (at: readonly string[] = WORKERS) => ({
      ...Object.fromEntries(at.map((node) => [`port at ${node}`, probe.byPort(node, 8080, 3)])),
      VIP: probe.byVip('web', 3),
      'tasks.web': probe.byName('tasks.web', 'web'),
    });
    await untilReached('123', probes);
    const format = '{{.Node}} {{.Name}}';
    const placed = await lab.dockerMust('node1', 'service', 'ps', '--format', format, 'web');
    const slotOn = (node: string) =>
      new RegExp(`^${node} web\\.(\\d)$`, 'm').exec(placed)?.[1] ?? '';
    const without = (node: string) => '123'.replace(slotOn(node), '');

    const pings = a.start(t, a.pingArgv(beta, { count: 8000, intervalMs: 20 }));
    for (const node of MANAGERS) await lab.lab.signalAgent(node, 'SIGKILL');
    await until('the workers detect the loss', 2 * EVENT_TIMEOUT_MS, async () => {
      const views = await Promise.all(WORKERS.map((node) => lab.status(node)));
      return views.every(({ managerReachable }) => !managerReachable);
    });

    await t.test('names resolve, ports and VIPs respond', async (t) => {
      t.strictSame(await probe.dig('beta'), [beta]);
      t.equal(await a.ping(beta, { count: 5, intervalMs: 50 }), 5);
      await untilReached('123', probes);
    });

    await t.test('an unhealthy task is excluded until it recovers', async (t) => {
      const task = `web.${slotOn('node5')}`;
      await probe.request(task, '/fail');
      t.pass(`excluded after ${await untilReached(without('node5'), probes)} ms`);
      await probe.request(task, '/recover');
      t.pass(`included after ${await untilReached('123', probes)} ms`);
    });

    await t.test('an exited task is excluded and restarted', async (t) => {
      const task = `web.${slotOn('node4')}`;
      const run = await probe.request(task, '/');
      await probe.request(task, '/exit');
      t.pass(`excluded after ${await untilReached(without('node4'), probes)} ms`);
      t.pass(`included after ${await untilReached('123', probes)} ms`);
      const now = await probe.request(task, '/');
      t.equal(now.split(' ')[0], slotOn('node4'));
      t.not(now, run, 'a new process');
    });

    await t.test('tasks of a lost node are excluded until it returns', async (t) => {
      // The host is lost too: a task whose agent alone is away still answers through its VIP.
      await lab.lab.partition(['node6']);
      await lab.lab.signalAgent('node6', 'SIGKILL');
      const remaining = () => probes(['node4', 'node5']);
      t.pass(`excluded after ${await untilReached(without('node6'), remaining)} ms`);
      await lab.lab.heal();
      await lab.lab.startAgent('node6');
      t.pass(`included after ${await untilReached('123', probes)} ms`);
    });

    for (const node of MANAGERS) await lab.lab.startAgent(node);
    await untilManagers(lab, 'node1', ['', '', '', ...ALL_REACHABLE]);
    t.equal(await lab.dockerMust('node1', 'config', 'ls', '-q'), configs, 'no data is lost');
    for (const node of WORKERS)
      await until(
        `${node} reaches a manager`,
        EVENT_TIMEOUT_MS,
        async () => (await lab.status(node)).managerReachable,
      );
    const { stdout } = await pings.stop('SIGINT');
    t.same(lostOf(stdout), [], `none of ${sentOf(stdout)} pings is lost`);
    await untilReached('123', probes);
  },
);
