import { createHash } from 'node:crypto';
import t from 'tap';
import { planReplicas } from '../../../src/features/backup/core/replicas.ts';
import type { ItemState } from '../../../src/model/backup/state.ts';
import type { Pin } from '../../../src/model/pins.ts';
import type { Mount, ServiceObject, TaskObject } from '../../../src/model/service-model.ts';
import type { Labels, NodeId } from '../../../src/model/swarm-model.ts';
import { serviceSpec } from '../../control/store/core/commands.ts';
import { taskObject } from '../../support/tasks.ts';
import { makeClaim, makePin } from '../volumes/builders.ts';

const DUMP = { 'shoal.backup.dump': 'pg_dump' };
const { claims: _, ...UNCLAIMED } = makePin();

const mount = (source: string, target: string): Mount => ({
  type: source.startsWith('/') ? 'bind' : 'volume',
  source,
  target,
});

interface Replica {
  /** Without mounts the service was removed. */
  readonly mounts?: Mount[];
  readonly labels?: Labels;
  readonly pin?: Pin;
  readonly tasks?: TaskObject[];
  readonly items?: ItemState[];
}

/** Returns the plan for db.1, which is pinned to node a. */
function plan({ mounts, labels = {}, pin = UNCLAIMED, tasks = [], items = [] }: Replica) {
  const spec =
    mounts && serviceSpec('db', { labels, task: { container: { image: 'pg', mounts } } });
  const state = {
    pins: () => [{ service: 'db', pins: [pin] }],
    services: () => (spec ? [{ spec } as ServiceObject] : []),
    tasksOfService: () => tasks,
    isUpToDate: () => true,
    node: () => undefined,
    isAllowed: () => true,
    nodes: () => [],
  };
  return planReplicas(state, items)[0];
}

t.test("each source has a file name that no other source's name can equal", async (t) => {
  const hash = (path: string) => createHash('sha256').update(path).digest('hex').slice(0, 8);
  const long = `/${'x'.repeat(300)}`;
  for (const [source, name] of [
    ['data', 'data'],
    ['dump', '_dump'],
    ['/srv/my db.v-1', `_srv_my_db.v-1-${hash('/srv/my db.v-1')}`],
    ['/srv/my/db.v-1', `_srv_my_db.v-1-${hash('/srv/my/db.v-1')}`],
    [long, `_${'x'.repeat(199)}-${hash(long)}`],
  ] as const)
    t.equal(plan({ mounts: [mount(source, '/d')] })?.replica.sources[0]?.name, name);
});

t.test('the volume on which the replica last ran at a target is the one saved', async (t) => {
  const claims = [
    makeClaim('data'),
    makeClaim('logs', { target: '/l' }),
    makeClaim('dropped', { target: '/gone' }),
  ];
  const mounts = [mount('next', '/d'), mount('logs', '/l'), mount('new', '/n')];
  const planned = plan({ mounts, pin: makePin(claims) });
  t.strictSame(
    planned?.replica.sources.map(({ source, target }) => `${source} ${target}`),
    ['data /d', 'logs /l', 'new /n'],
  );
  t.strictSame(planned?.claims, claims.slice(0, 2), 'only their claims are checked');
});

t.test("only the claims of the replica's runtime are checked", async (t) => {
  const ofHost = makeClaim('data', { runtime: 'host' });
  const unknown = { name: 'data', generation: 1 };
  const { claims } = plan({ mounts: [mount('data', '/d')], pin: makePin([ofHost, unknown]) })!;
  t.strictSame(claims, [{ ...unknown, runtime: 'engine' }]);
});

t.test('a volume is copied beside a dump if the label selects any of its mounts', async (t) => {
  const mounts = [mount('data', '/d'), mount('media', '/uploads/a'), mount('media', '/m')];
  const labels = { ...DUMP, 'shoal.backup.files': '/uploads' };
  t.strictSame(plan({ mounts, labels })?.replica.sources, [
    { name: 'data', source: 'data', target: '/d', isCopied: false },
    { name: 'media', source: 'media', target: '/m', isCopied: true },
  ]);
});

const running = (id: string, slot = 1, node = 'a') =>
  taskObject({
    slot,
    nodeId: node as NodeId,
    status: { state: 'running', atMs: 0, message: '', container: { id, pid: 1 } },
  });

t.test("a dump runs only in the replica's own task on the pin's node", async (t) => {
  const mounts = [mount('data', '/d')];
  const dumpIn = (...tasks: TaskObject[]) => plan({ mounts, labels: DUMP, tasks })?.dump;
  const others = [running('sibling', 2), running('stray', 1, 'b')];
  t.strictSame(dumpIn(...others, running('own')), {
    containerId: 'own',
    command: 'pg_dump',
    taskId: running('own').id,
  });
  t.equal(dumpIn(...others), undefined);
  const status = { state: 'running', atMs: 0, message: '' } as const;
  t.equal(dumpIn({ ...running('own'), status }), undefined, 'its container is unknown');
  t.equal(plan({ mounts, tasks: [running('own')] })?.dump, undefined, 'there is no command');
});

t.test('a replica whose mounts are all excluded is still dumped', async (t) => {
  const replica = {
    mounts: [mount('data', '/d')],
    labels: { ...DUMP, 'shoal.backup.exclude': '/' },
  };
  t.equal(plan({ ...replica, tasks: [running('own')] })?.dump?.containerId, 'own');
  t.equal(plan(replica), undefined, 'unless it is not running');
});

t.test('a removed service keeps the sources of its last backup that it still has', async (t) => {
  const items: ItemState[] = [
    {
      item: 'db.1',
      run: 1,
      success: { id: 'b', atMs: 0, method: 'files', bytes: 1, sources: ['data', 'old', 'nfs'] },
    },
  ];
  const claims = [
    makeClaim('cache', { runtime: 'host', target: '/c' }),
    makeClaim('data', { runtime: 'host' }),
  ];
  t.strictSame(plan({ items, pin: makePin(claims, 'a', { data: ['cache', 'data', 'nfs'] }) }), {
    item: 'db.1',
    nodeId: 'a',
    hostname: 'a',
    dump: undefined,
    claims: [claims[1]],
    replica: {
      service: 'db',
      slot: 1,
      runtime: 'host',
      sources: [
        { name: 'data', source: 'data', target: '/d' },
        { name: 'nfs', source: 'nfs', target: undefined },
      ],
    },
  });
  const old = plan({ items });
  t.strictSame([old?.replica.runtime, old?.claims], ['engine', []], 'a pin without claims');
  t.equal(plan({ items: [{ item: 'db.1', run: 1 }] }), undefined, 'it was never backed up');
});
