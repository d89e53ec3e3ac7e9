import t from 'tap';
import { planRebalance, type View } from '../../../src/control/orchestrate/index.ts';
import type { RebalancePlan, RebalanceRequest } from '../../../src/model/rebalance.ts';
import type { ServiceObject, TaskObject, TaskSpec } from '../../../src/model/service-model.ts';
import type { NodeId, NodeObject, ServiceId, TaskId } from '../../../src/model/swarm-model.ts';
import { fc } from '../../support/properties.ts';
import { statusOf } from '../support.ts';
import { nodeOf, taskOf } from './objects.ts';

interface Placed extends Partial<TaskSpec> {
  /** Each letter is the node of one task. */
  readonly on: string;
  readonly labels?: Record<string, string>;
  readonly more?: Partial<ServiceObject>;
  readonly ports?: TaskObject['ports'];
}

/** A swarm whose tasks all run. */
class Swarm {
  readonly services: ServiceObject[] = [];
  tasks: TaskObject[] = [];
  readonly nodes: readonly NodeObject[];

  constructor(nodes: string | readonly NodeObject[], services: Record<string, Placed>) {
    this.nodes = typeof nodes === 'string' ? [...nodes].map((id) => nodeOf(id)) : nodes;
    for (const [name, { on, labels = {}, more, ports = [], ...rest }] of Object.entries(services)) {
      const task = { container: { image: 'web' }, ...rest };
      const serviceId = name as ServiceId;
      const spec = { name, labels, task, mode: { kind: 'replicated', replicas: on.length } };
      const endpoint = { ports, virtualIps: [] };
      this.services.push({ id: serviceId, specVersion: 1, spec, endpoint, ...more } as never);
      for (const [i, node] of [...on].entries())
        this.tasks.push(
          taskOf(`${name}.${i + 1}`, {
            serviceId,
            serviceName: name,
            slot: i + 1,
            nodeId: node as NodeId,
            ports,
            spec: task,
            status: { state: 'running', atMs: 0, message: '' },
          }),
        );
    }
  }

  plan(request: Partial<RebalanceRequest> = {}): RebalancePlan {
    const view = {
      clusterLabels: {},
      node: (id) => this.nodes.find((node) => node.id === id),
      nodes: () => this.nodes,
      service: (id) => this.services.find((service) => service.id === id),
      services: () => this.services,
      tasks: () => this.tasks,
      tasksOfService: (id) => this.tasks.filter(({ serviceId }) => serviceId === id),
      networkDriver: () => undefined,
      pinsOf: () => undefined,
    } satisfies Partial<View>;
    const steps = planRebalance(view as unknown as View, { withVolumes: false, ...request }, 0);
    for (;;) {
      const step = steps.next();
      if (step.done) return step.value;
    }
  }

  moves(request?: Partial<RebalanceRequest>): string[] {
    return this.plan(request).moves.map(({ taskId, from, to }) => `${taskId} ${from.id}>${to.id}`);
  }

  /** @returns The number of moves. */
  rebalance(): number {
    const { moves } = this.plan();
    const targets = new Map(moves.map(({ taskId, to }) => [taskId, to.id as NodeId]));
    this.tasks = this.tasks.map((one) => ({
      ...one,
      nodeId: targets.get(one.id) ?? (one.nodeId as NodeId),
    }));
    return moves.length;
  }

  counts(service?: string): number[] {
    const own = this.tasks.filter(({ serviceId }) => serviceId === (service ?? serviceId));
    return this.nodes.map(({ id }) => own.filter(({ nodeId }) => nodeId === id).length);
  }
}

const zoned = (zones: Record<string, string>) =>
  Object.entries(zones).map(([id, zone]) => nodeOf(id, { labels: { zone } }));
const BY_ZONE = { spreadOver: ['node.labels.zone'] };
const spread = (counts: readonly number[]) => Math.max(...counts) - Math.min(...counts);
const sum = (counts: readonly number[]) => counts.reduce((a, b) => a + b, 0);

/** The fewest moves that level the counts: the fullest keep the remainder. */
function fewestMoves(counts: readonly number[]): number {
  const [share, rest] = [Math.floor(sum(counts) / counts.length), sum(counts) % counts.length];
  const sorted = counts.toSorted((a, b) => b - a);
  return sum(sorted.map((count, i) => Math.max(0, count - share - Number(i < rest))));
}

const placement = (maxLength: number) =>
  fc.array(fc.constantFrom(...'aaabbcd'), { minLength: 1, maxLength }).map((on) => on.join(''));

t.test('one service is levelled with the fewest moves', async () => {
  await fc.assert(
    fc.property(placement(20), (on) => {
      const swarm = new Swarm('abcde', { web: { on } });
      const fewest = fewestMoves(swarm.counts());
      return swarm.rebalance() === fewest && spread(swarm.counts()) <= 1;
    }),
  );
});

t.test('services of one replica level the nodes with the fewest moves', async () => {
  await fc.assert(
    fc.property(placement(20), (all) => {
      const swarm = new Swarm(
        'abcde',
        Object.fromEntries([...all].map((on, i) => [`s${i}`, { on }])),
      );
      const fewest = fewestMoves(swarm.counts());
      return swarm.rebalance() === fewest && spread(swarm.counts()) <= 1;
    }),
  );
});

t.test('several services and the nodes end level, and a second run moves nothing', async () => {
  await fc.assert(
    fc.property(fc.array(placement(7), { minLength: 1, maxLength: 6 }), (all) => {
      const swarm = new Swarm('abcde', Object.fromEntries(all.map((on, i) => [`s${i}`, { on }])));
      swarm.rebalance();
      const counts = [swarm.counts(), ...all.map((_, i) => swarm.counts(`s${i}`))];
      return counts.every((one) => spread(one) <= 1) && swarm.rebalance() === 0;
    }),
  );
});

t.test('with a preference, no level placement is nearer than the planned one', async () => {
  const nodes = zoned({ a: 'x', b: 'x', c: 'y', d: 'y', e: 'z' });
  const isLevel = ([a = 0, b = 0, c = 0, d = 0, e = 0]: readonly number[]) =>
    [
      [a, b],
      [c, d],
      [a + b, c + d, e],
    ].every((counts) => spread(counts) <= 1);
  const level = Array.from({ length: 4 ** 5 }, (_, n) =>
    [0, 2, 4, 6, 8].map((at) => (n >> at) & 3),
  ).filter(isLevel);
  await fc.assert(
    fc.property(placement(9), (on) => {
      const swarm = new Swarm(nodes, { web: { on, placement: BY_ZONE } });
      const before = swarm.counts();
      const distances = level
        .filter((counts) => sum(counts) === on.length)
        .map((counts) => sum(counts.map((count, i) => Math.max(0, count - (before[i] ?? 0)))));
      return swarm.rebalance() === Math.min(...distances) && isLevel(swarm.counts());
    }),
  );
});

t.test('a move that a service needs also counts for the totals of the nodes', async (t) => {
  t.strictSame(new Swarm('ab', { one: { on: 'a' }, two: { on: 'aa' } }).moves(), ['two.2 a>b']);
});

t.test("the scheduler's filters hold", async (t) => {
  const nodes = zoned({ a: 'x', b: 'y', c: 'x' });
  const moves = (web: Placed, others = {}) =>
    new Swarm(nodes, { web, ...others }).moves({ serviceIds: ['web'] });
  const constrained = (text: string) => ({ placement: { constraints: [text] } });
  t.strictSame(moves({ on: 'aaa', ...constrained('node.labels.zone==x') }), ['web.3 a>c']);
  t.strictSame(moves({ on: 'ab', ...constrained('node.labels.zone==~x') }), ['web.2 b>c']);
  const half = { resources: { reservations: { nanoCpus: 2e9 } } };
  t.strictSame(moves({ on: 'aa', ...half }, { big: { on: 'bb', ...half }, small: { on: 'ccc' } }), [
    'web.2 a>c',
  ]);
  const ports = [
    { protocol: 'tcp', publishMode: 'host', publishedPort: 80, targetPort: 80 },
  ] as const;
  const crowd = { crowd: { on: 'aaaa' } };
  t.strictSame(moves({ on: 'a', ports }, { ...crowd, proxy: { on: 'bc', ports } }), []);
  t.strictSame(moves({ on: 'a', ports }, { ...crowd, proxy: { on: 'b', ports } }), ['web.1 a>c']);
  const limited = { on: 'aacc', placement: { ...BY_ZONE, maxReplicas: 2 } };
  t.strictSame(moves(limited), ['web.2 a>b', 'web.4 c>b']);
  t.strictSame(moves({ on: 'abc', placement: { maxReplicas: 1 } }, crowd), []);
});

t.test('a move waits for the one that makes room for it', async (t) => {
  const cpus = (count: number) => ({ resources: { reservations: { nanoCpus: count * 1e9 } } });
  const nodes = zoned({ a: 'x', b: 'x', c: 'y' });
  const first = { on: 'aa', ...cpus(2), placement: { constraints: ['node.labels.zone==x'] } };
  t.strictSame(new Swarm(nodes, { first, second: { on: 'bb', ...cpus(2) } }).moves(), [
    'second.2 b>c',
    'first.2 a>b',
  ]);
});

t.test('paused and drained nodes get no task, and a paused one keeps its own', async (t) => {
  const nodes = [
    nodeOf('a', { availability: 'pause' }),
    nodeOf('b'),
    nodeOf('c', { availability: 'drain' }),
    nodeOf('d'),
  ];
  t.strictSame(new Swarm(nodes, { web: { on: 'aaabb' } }).moves(), ['web.5 b>d']);
});

t.test('services that must not move are named with the reason', async (t) => {
  const mounting = (type: 'volume' | 'bind' | 'tmpfs', readOnly = false) => ({
    on: 'aa',
    container: { image: 'web', mounts: [{ type, target: '/data', readOnly }] },
  });
  const swarm = new Swarm('ab', {
    volume: mounting('volume', true),
    bind: mounting('bind'),
    readable: mounting('bind', true),
    memory: mounting('tmpfs'),
    packed: { on: 'aa', labels: { 'shoal.strategy': 'binpack' } },
    paused: { on: 'aa', more: { updateStatus: statusOf('paused', { startedAtMs: 0 }) } },
  });
  const moved = (plan: RebalancePlan) => [...new Set(plan.moves.map(({ service }) => service))];
  t.strictSame(moved(swarm.plan()), ['memory', 'readable']);
  t.strictSame(
    swarm.plan().skipped.map(({ service, reason }) => `${service} ${reason}`),
    ['bind volumes', 'packed strategy', 'paused updating', 'volume volumes'],
  );
  t.strictSame(moved(swarm.plan({ withVolumes: true })), ['bind', 'memory', 'readable', 'volume']);
});

t.test('the move of a single writer on shared storage is marked', async (t) => {
  const mounting = (source: string, type: string) => ({
    on: 'aa',
    container: {
      image: 'db',
      mounts: [
        {
          type: 'volume' as const,
          source,
          target: '/d',
          volume: { driver: { options: { type } } },
        },
      ],
    },
  });
  const swarm = new Swarm('ab', {
    common: mounting('uploads', 'nfs'),
    local: mounting('db-{{.Task.Slot}}', 'ext4'),
    own: mounting('db-{{.Task.Slot}}', 'nfs'),
  });
  const { moves } = swarm.plan({ withVolumes: true });
  t.strictSame(moves.map((one) => `${one.service} ${one.overlapsWriter}`).sort(), [
    'common undefined',
    'local undefined',
    'own true',
  ]);
});

t.test('a move in progress counts as done', async (t) => {
  const swarm = new Swarm('ab', { web: { on: 'aa' } });
  const [, original] = swarm.tasks as [TaskObject, TaskObject];
  swarm.tasks.push({
    ...original,
    id: 'new' as TaskId,
    nodeId: 'b' as NodeId,
    movedFrom: original.id,
  });
  t.strictSame(swarm.plan(), { moves: [], skipped: [], moving: ['web.2'] });
});
