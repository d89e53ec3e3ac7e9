import t from 'tap';
import { Prng } from '../../../src/base/prng.ts';
import { FAILURES_TOLERATED, NodeLoads } from '../../../src/control/orchestrate/core/node-load.ts';
import { GroupScheduler } from '../../../src/control/orchestrate/core/scheduler.ts';
import type { Placement, ServiceObject, TaskObject } from '../../../src/model/service-model.ts';
import type { GenericResource, NetworkId, NodeObject } from '../../../src/model/swarm-model.ts';
import { nodeOf, type TaskOptions, taskOf } from './objects.ts';

/** Uses a private field, as the store's view does. */
class TestView {
  service(): undefined {
    return undefined;
  }

  readonly nodes = () => [];
  readonly tasksOfService = () => [];
  readonly pinsOf = () => undefined;
  readonly clusterLabels = {};
  readonly #foreign = 'weave';

  /** One service with 4,000 ports on every node. */
  services(): ServiceObject[] {
    const ports = Array.from({ length: 4_000 }, () => ({ publishMode: 'ingress' }));
    return [{ endpoint: { ports } } as unknown as ServiceObject];
  }

  networkDriver(id: NetworkId): string {
    return id.startsWith(this.#foreign) ? this.#foreign : 'overlay';
  }
}

/** Schedules equal tasks one after the other; `schedule` returns their nodes: `a b a`. */
class TestCluster {
  readonly loads = new NodeLoads();
  nowMs = 0;
  #count = 0;

  constructor(nodes: readonly NodeObject[]) {
    for (const node of nodes) this.loads.setNode(node.id, node);
  }

  put(nodeId: string, options: TaskOptions = {}): TaskObject {
    const task = assigned(taskOf(`t${this.#count++}`, options), nodeId);
    this.loads.change(undefined, task, this.nowMs);
    return task;
  }

  fail(nodeId: string, options: TaskOptions = {}): void {
    const task = this.put(nodeId, options);
    const status = { ...task.status, state: 'failed' as const };
    this.loads.change(task, { ...task, status }, this.nowMs);
  }

  schedule(count: number, options: TaskOptions = {}): string {
    const group = this.group(options);
    const nodes: string[] = [];
    for (let i = 0; i < count; i++) {
      const assignment = group.next();
      nodes.push(assignment?.nodeId ?? '-');
      if (assignment === undefined) continue;
      const task = assigned(taskOf(`t${this.#count++}`, options), assignment.nodeId);
      const { assignedResources } = assignment;
      this.loads.change(undefined, { ...task, assignedResources }, this.nowMs);
    }
    return nodes.join(' ');
  }

  group(options: TaskOptions = {}): GroupScheduler {
    return new GroupScheduler(taskOf('one', options), {
      loads: this.loads,
      view: new TestView(),
      prng: new Prng(7),
      nowMs: this.nowMs,
    });
  }
}

function assigned(task: TaskObject, nodeId: string): TaskObject {
  const status = { ...task.status, state: 'assigned' as const };
  return { ...task, nodeId: nodeId as NodeObject['id'], status };
}

const placement = (options: Placement) => ({ taskSpec: { placement: options } });
const reserve = (options: object) => ({ taskSpec: { resources: { reservations: options } } });
const strategy = (name: string) => ({ serviceLabels: { 'shoal.strategy': name } });

t.test('spread: fewest tasks of the service, then fewest tasks overall', async (t) => {
  const cluster = new TestCluster([nodeOf('a'), nodeOf('b'), nodeOf('c')]);
  t.equal(cluster.schedule(4), 'a b c a');
  cluster.put('a', { serviceId: 'db' as TaskObject['serviceId'] });
  cluster.put('b', { serviceId: 'db' as TaskObject['serviceId'] });
  cluster.put('b', { serviceId: 'db' as TaskObject['serviceId'] });
  t.equal(cluster.schedule(2), 'c b', 'tasks of the service count first');
});

t.test('spread: small and large groups take the suitable nodes in the same order', async (t) => {
  const turns = Array.from({ length: 20 }, (_, i) => 'acd'[i % 3]);
  for (let count = 1; count <= turns.length; count++) {
    const drained = nodeOf('b', { availability: 'drain' });
    const cluster = new TestCluster([nodeOf('a'), drained, nodeOf('c'), nodeOf('d')]);
    t.equal(cluster.schedule(count), turns.slice(0, count).join(' '));
  }
});

t.test('binpack: the fullest node with free resources', async (t) => {
  const cluster = new TestCluster([nodeOf('a'), nodeOf('b', { memoryBytes: 3e9 }), nodeOf('c')]);
  cluster.put('b', reserve({ memoryBytes: 1e9 }));
  t.equal(
    cluster.schedule(5, { ...reserve({ memoryBytes: 1e9 }), ...strategy('binpack') }),
    'b b a a a',
  );
});

t.test('random: any suitable node, reproducible by seed', async (t) => {
  const nodes = () =>
    new TestCluster([nodeOf('a'), nodeOf('b'), nodeOf('c')]).schedule(60, strategy('random'));
  t.equal(nodes(), nodes());
  for (const id of 'abc') t.ok(nodes().split(id).length > 10, id);
});

t.test('placement preferences fill each branch evenly, regardless of its node count', async (t) => {
  const nodes = [
    nodeOf('a1', { labels: { zone: 'a', rack: '1' } }),
    nodeOf('a2', { labels: { zone: 'a', rack: '2' } }),
    nodeOf('a3', { labels: { zone: 'a', rack: '2' } }),
    nodeOf('b1', { labels: { zone: 'b', rack: '1' } }),
  ];
  const spreadOver = ['node.labels.zone', 'node.labels.rack'];
  t.equal(new TestCluster(nodes).schedule(8, placement({ spreadOver })), 'a1 b1 a2 b1 a1 b1 a3 b1');
  const full = { spreadOver, maxReplicas: 1 };
  t.equal(
    new TestCluster(nodes).schedule(5, placement(full)),
    'a1 b1 a2 a3 -',
    'a full branch is skipped',
  );
  const unlabelled = [...nodes, nodeOf('x')];
  t.equal(new TestCluster(unlabelled).schedule(3, placement({ spreadOver })), 'a1 b1 x');
});

t.test('each filter explains why no node is suitable', async (t) => {
  const ports = [
    { protocol: 'tcp', targetPort: 80, publishedPort: 80, publishMode: 'host' },
  ] as const;
  const named = (value: string): GenericResource => ({ kind: 'named', name: 'gpu', value });
  const nodes = [
    nodeOf('a', { labels: { zone: 'a' }, genericResources: [named('g1'), named('g2')] }),
    nodeOf('b', { architecture: 'aarch64', availability: 'pause' }),
    nodeOf('c', { state: 'down' }),
  ];
  const cases: readonly (readonly [string, TaskOptions, string])[] = [
    ['cpu', reserve({ nanoCpus: 5e9 }), 'insufficient resources on 1 node'],
    ['memory', reserve({ memoryBytes: 9e9 }), 'insufficient resources on 1 node'],
    [
      'generic',
      reserve({ generic: [{ kind: 'discrete', name: 'gpu', value: 3 }] }),
      'insufficient resources on 1 node',
    ],
    [
      'constraint',
      placement({ constraints: ['node.labels.zone==b'] }),
      'scheduling constraints not satisfied on 1 node',
    ],
    [
      'platform',
      placement({ platforms: [{ os: 'linux', architecture: 'arm64' }] }),
      'unsupported platform on 1 node',
    ],
    [
      'network plugin',
      { taskSpec: { networks: [{ target: 'weave1' as NetworkId }] } },
      'missing plugin on 1 node',
    ],
    [
      'volume plugin',
      {
        taskSpec: {
          container: {
            image: 'web',
            mounts: [{ type: 'volume', target: '/d', volume: { driver: { name: 'nfs' } } }],
          },
        },
      },
      'missing plugin on 1 node',
    ],
  ];
  for (const [name, options, why] of cases) {
    const cluster = new TestCluster(nodes);
    t.equal(cluster.schedule(1, options), '-', name);
    t.equal(cluster.group(options).explain(), `2 nodes not available for new tasks; ${why}`, name);
  }
  const cluster = new TestCluster(nodes);
  t.equal(cluster.schedule(2, { ports }), 'a -');
  t.equal(
    cluster.group({ ports }).explain(),
    '2 nodes not available for new tasks; host-mode port already in use on 1 node',
  );
  const runtimes = new TestCluster([nodeOf('h', { plugins: [{ type: 'Runtime', name: 'host' }] })]);
  t.equal(runtimes.schedule(1), '-');
  t.equal(runtimes.group().explain(), 'no container engine on 1 node');
  const command = { taskSpec: { container: { image: 'host:latest' } } };
  t.equal(runtimes.schedule(1, command), 'h');
  const one = placement({ maxReplicas: 1 });
  const limited = new TestCluster([nodes[0] as NodeObject]);
  t.equal(limited.schedule(2, one), 'a -');
  t.equal(limited.group(one).explain(), 'max replicas per node limit exceed');
});

t.test('assigns named resources individually and discrete ones by count', async (t) => {
  const generic: readonly GenericResource[] = [{ kind: 'discrete', name: 'gpu', value: 2 }];
  const named = ['g1', 'g2', 'g3'].map((value) => ({ kind: 'named', name: 'gpu', value }) as const);
  const counted = [{ kind: 'discrete', name: 'gpu', value: 5 }] as const;
  t.equal(
    new TestCluster([nodeOf('a', { genericResources: named })]).schedule(2, reserve({ generic })),
    'a -',
  );
  t.equal(
    new TestCluster([nodeOf('a', { genericResources: counted })]).schedule(3, reserve({ generic })),
    'a a -',
  );
  const cluster = new TestCluster([nodeOf('a', { genericResources: named })]);
  t.strictSame(cluster.group(reserve({ generic })).next()?.assignedResources, named.slice(0, 2));
});

t.test('follows soft constraints while suitable nodes have resources', async (t) => {
  const nodes = [
    nodeOf('a', { labels: { disk: 'ssd' }, memoryBytes: 2e9 }),
    nodeOf('b'),
    nodeOf('c'),
  ];
  const options = {
    taskSpec: {
      placement: { constraints: ['node.labels.disk==~ssd', 'node.hostname!=c'] },
      resources: { reservations: { memoryBytes: 1e9 } },
    },
  };
  t.equal(new TestCluster(nodes).schedule(4, options), 'a a b b');
});

t.test('chooses nodes with repeated failures of the service last, for five minutes', async (t) => {
  const cluster = new TestCluster([nodeOf('a'), nodeOf('b')]);
  cluster.put('b');
  cluster.put('b');
  for (let i = 1; i < FAILURES_TOLERATED; i++) cluster.fail('a');
  t.equal(cluster.schedule(1), 'a', 'a few failures are tolerated');
  cluster.fail('a');
  t.equal(cluster.schedule(2), 'b b');
  t.equal(cluster.schedule(1, { specVersion: 2 }), 'a', 'failures count per spec version');
  cluster.nowMs = 5 * 60_000 + 1;
  t.equal(cluster.schedule(1), 'a', 'failures expire after five minutes');
});

t.test('host-mode ports go to a node that can still open them', async (t) => {
  const publishing = (first: number) => ({
    ports: Array.from({ length: 96 }, (_, i) => ({
      protocol: 'tcp' as const,
      publishMode: 'host' as const,
      targetPort: 80,
      publishedPort: first + i,
    })),
  });
  const cluster = new TestCluster([nodeOf('a'), nodeOf('b')]);
  cluster.put('a', publishing(1_000));
  t.equal(cluster.schedule(1, publishing(2_000)), 'b');
  t.equal(cluster.schedule(1, publishing(3_000)), '-');
  t.equal(
    cluster.group(publishing(3_000)).explain(undefined),
    'more than 4096 published ports on 2 nodes',
  );
});

t.test('spreads over as many preferences as a stored spec can have', async (t) => {
  const cluster = new TestCluster([nodeOf('a'), nodeOf('b')]);
  const spreadOver = Array.from({ length: 4_096 }, (_, i) => `node.labels.l${i}`);
  t.equal(cluster.schedule(4, placement({ spreadOver })), 'a b a b');
});

t.test("a site's task is matched against that site's nodes only", async (t) => {
  const at = (name: string, site: string, state: NodeObject['state'] = 'ready'): NodeObject => {
    const node = nodeOf(name);
    return { ...node, state, spec: { ...node.spec, labels: { site } } };
  };
  const cluster = new TestCluster([at('a', 'Berlin', 'down'), at('b', 'paris'), at('c', 'lyon')]);
  const groupAt = (site: string, constraints = [`node.labels.site==${site}`]) => {
    const task = taskOf('one');
    const spec = { ...task.spec, placement: { constraints } };
    const scope = { loads: cluster.loads, view: new TestView(), prng: new Prng(7), nowMs: 0 };
    return new GroupScheduler(
      { ...task, spec, serviceLabels: { 'shoal.site': `site=${site}` } },
      scope,
    );
  };
  t.equal(groupAt('berlin').explain(), '1 node not available for new tasks');
  t.match(
    groupAt('rome').explain(),
    /constraints not satisfied on 2 nodes/,
    'a site without nodes',
  );
  t.equal(groupAt('berlin', []).next()?.nodeId, 'b', 'a task from before the constraint');
  const moved = at('c', 'berlin');
  cluster.loads.setNode(moved.id, moved);
  t.equal(groupAt('berlin').next()?.nodeId, 'c');
});
