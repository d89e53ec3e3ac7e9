import t, { type Test } from 'tap';
import { recordFigure } from '../support/figures.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { type Endpoint, shared, shoalArgv, type TestLab } from './support/lab.ts';
import { allReach, meshUp, NODES, type NodeName } from './support/mesh.ts';
import { Netns } from './support/netns.ts';
import { run } from './support/process.ts';

// The 3 s limit on recovery is checked on virtual time, in scenarios/gossip/partition-heal.txt and
// sim/records-convergence.test.ts, and in real time by `npm run bench -- targets`.
const skip = skipUnless('lab');

class Cluster {
  readonly lab: TestLab;
  readonly endpoints: Endpoint[];

  constructor(lab: TestLab, endpoints: readonly Endpoint[]) {
    this.lab = lab;
    this.endpoints = [...endpoints];
  }

  /** `undefined` while nodes have different records or tables. */
  async agreement(): Promise<string | undefined> {
    const all = await Promise.all(NODES.map((node) => this.lab.network(node, 'mesh')));
    const digests = new Set(all.map((n) => `${n.recordsDigest} ${n.tablesDigest} ${n.endpoints}`));
    return digests.size === 1 ? [...digests][0] : undefined;
  }

  async stateOf(of: NodeName, seenBy: NodeName): Promise<string | undefined> {
    return (await this.lab.member(seenBy, of))?.state;
  }

  /** Heals the partition, and measures the time until everything works. */
  async heal(t: Test): Promise<void> {
    await this.lab.lab.heal();
    const startMs = performance.now();
    const elapsed = () => Math.round(performance.now() - startMs);
    const reached = until('all pairs reach each other', 15_000, () =>
      allReach(this.endpoints),
    ).then(elapsed);
    const agreed = until('all tables agree', 15_000, () => this.agreement()).then(elapsed);
    const [pingsMs, tablesMs] = await Promise.all([reached, agreed]);
    recordFigure(t, 'connectivity after a partition, ms', pingsMs);
    recordFigure(t, 'equal tables after a partition, ms', tablesMs);
    const all = await Promise.all(NODES.map((node) => this.lab.network(node, 'mesh')));
    for (const { endpoints } of all) t.equal(endpoints, this.endpoints.length, 'all endpoints');
  }
}

const sharedCluster = shared(async () => {
  const { lab, endpoints } = await meshUp(t);
  return new Cluster(
    lab,
    NODES.map((node) => endpoints[node]),
  );
});

const PING_INTERVAL_MS = 20;

t.test('recovers from a short partition', { skip }, async (t) => {
  const cluster = await sharedCluster();
  const [one, two, three] = cluster.endpoints as [Endpoint, Endpoint, Endpoint];
  const pings = one.netns.startPinging(t, two.address, { intervalMs: PING_INTERVAL_MS });
  await cluster.lab.lab.partition(['node3']);
  await until(
    'node3 is isolated',
    2_000,
    async () => (await one.netns.ping(three.address, { timeoutMs: 100 })) === 0,
  );
  await until(
    'node3 is suspected',
    10_000,
    async () => (await cluster.stateOf('node3', 'node1')) !== 'alive',
  );
  await cluster.heal(t);
  t.strictSame(pings.lost, [], `no ping from node1 to node2 is lost: ${pings.received} replies`);
});

t.test('recovers from a partition after members are declared dead', { skip }, async (t) => {
  const cluster = await sharedCluster();
  const { lab } = cluster;
  const [one, two, three] = cluster.endpoints as [Endpoint, Endpoint, Endpoint];
  const pings = one.netns.startPinging(t, two.address, { intervalMs: PING_INTERVAL_MS });
  await lab.lab.partition(['node3']);
  const partitionedMs = performance.now();
  await until(
    'node3 is dead',
    20_000,
    async () => (await cluster.stateOf('node3', 'node1')) === 'dead',
  );
  t.comment(`dead after ${Math.round(performance.now() - partitionedMs)} ms`);
  await until(
    'the manager lists node3 as down',
    20_000,
    async () => (await lab.nodeStates()).get('node3') === 'down',
  );
  t.comment(`down after ${Math.round(performance.now() - partitionedMs)} ms`);
  await until(
    'the other nodes are dead for node3',
    20_000,
    async () =>
      (await cluster.stateOf('node1', 'node3')) === 'dead' &&
      (await cluster.stateOf('node2', 'node3')) === 'dead',
  );
  const alone = await Netns.make(t);
  await t.rejects(
    lab.attach('node3', 'mesh', alone, { name: 'alone' }),
    /no manager can be reached from this node: manager 10\.213\.0\.11:2377/,
    'no addresses are allocated without a manager',
  );

  const late = await lab.addEndpoint(t, 'node1', 'mesh', { name: 'late' });
  cluster.endpoints.push(late);
  t.teardown(() => cluster.endpoints.pop());
  await until(
    'node2 reaches the new endpoint',
    5_000,
    async () => (await two.netns.ping(late.address)) === 1,
  );
  await until('25 s have passed', 30_000, () => performance.now() - partitionedMs >= 25_000);
  await cluster.heal(t);
  t.equal(await three.netns.ping(late.address), 1, 'node3 reaches it too');
  t.strictSame(pings.lost, [], `no ping from node1 to node2 is lost: ${pings.received} replies`);
  await until('the manager lists all nodes as ready', 10_000, async () =>
    [...(await lab.nodeStates()).values()].every((state) => state === 'ready'),
  );
  await until('all members are alive on all nodes', 10_000, async () => {
    const states = await Promise.all(
      NODES.flatMap((by) => NODES.map((of) => cluster.stateOf(of, by))),
    );
    return states.every((state) => state === 'alive');
  });
});

t.test('shoal lab partition and heal', { skip }, async (t) => {
  const cluster = await sharedCluster();
  const lab = (...args: string[]) => run([...shoalArgv, 'lab', ...args, '--dir', cluster.lab.dir]);
  t.equal(
    (await lab('partition', 'node1', 'node2')).stdout,
    'partitioned: node1 | node2 | node3\n',
  );
  const [one, two] = cluster.endpoints as [Endpoint, Endpoint];
  t.equal(await one.netns.ping(two.address, { timeoutMs: 200 }), 0);
  t.equal((await lab('heal')).code, 0);
  await until('all pairs reach each other', 5_000, () => allReach(cluster.endpoints));
});
