import t from 'tap';
import type { ItemStatus } from '../../../src/features/backup/core/status.ts';
import {
  leftVolumes,
  unnamedVolumes,
  waitingReplicas,
} from '../../../src/features/volumes/core/volume-rules.ts';
import type { RuleContext } from '../../../src/health/problems/core/rule.ts';
import { DEFAULT_SETTINGS } from '../../../src/model/backup/settings.ts';
import type { DataWait } from '../../../src/model/data-identity.ts';
import type { TaskObject } from '../../../src/model/service-model.ts';
import { classifyError } from '../../../src/model/task-causes.ts';
import { writeObstacle, writeReason } from '../../../src/model/task-reasons.ts';
import type { SwarmVolumes } from '../../../src/model/volumes.ts';
import { makeContext } from '../../health/problems/context.ts';
import { ago, down, makeService, makeTask } from '../../health/problems/facts.ts';
import type { TaskOverrides } from '../../support/tasks.ts';
import { makeMark, makePin, makeVolume, makeVolumeNode } from './builders.ts';

const ON_NODE4 = { node: 'node4' };
const NODE_DOWN = writeReason('dataNodeDown', ON_NODE4);
const NODE_REMOVED = writeReason('dataNodeRemoved', ON_NODE4);
const REFUSED = writeReason('dataRefused', { ...ON_NODE4, why: 'it is wrong' });
const MISSING: DataWait = { reason: 'missing', volume: 'data' };
const MOVE = "'shoal volume move web.1 NODE' takes the data to another node";

const unfit = (obstacle: 'resources' | 'constraints') =>
  writeReason('dataNodeUnfit', { ...ON_NODE4, obstacles: writeObstacle(obstacle)(1) });

/** The scheduler has not assigned the task. */
const pending = (error: string, more: TaskOverrides = {}) =>
  makeTask('pending', 60, { error, ...more });

/** The task's node, node4, has refused to start it. */
const refused = (wait: DataWait, more: TaskOverrides = {}) =>
  makeTask('preparing', 60, {
    status: {
      state: 'preparing',
      atMs: ago(60),
      message: '',
      error: REFUSED,
      causes: classifyError(REFUSED),
      data: { wait },
    },
    ...more,
  });

type Nodes = Parameters<typeof makeContext>[1];
const find = (tasks: TaskObject[], more: Partial<RuleContext> = {}, nodes: Nodes = {}) =>
  waitingReplicas(makeContext({ services: [makeService(tasks)], ...more }, nodes))[0];

const backupsOf = (...items: ItemStatus[]): Partial<RuleContext> => ({
  backups: { run: 1, state: 'idle', items, mounts: [] },
});
const neverSaved = (item: string): ItemStatus => ({ item, run: 1, isOverdue: false });
const saved = (item: string): ItemStatus => ({
  ...neverSaved(item),
  success: { id: 'id', atMs: ago(100), method: 'files', bytes: 1 },
});

t.test('the lowest waiting slot is the subject, and the others are evidence', async (t) => {
  const tasks = [2, 1, 3].map((slot) => pending(NODE_DOWN, { slot }));
  const { remedy, ...problem } = find(tasks, { quote: (error) => `<${error}>` })!;
  t.strictSame(problem, {
    code: 'volume_waiting',
    object: { kind: 'service', name: 'web' },
    severity: 'failure',
    text: `web.1 <${NODE_DOWN}>`,
    evidence: [`web.2 <${NODE_DOWN}>`, `web.3 <${NODE_DOWN}>`],
    since: { ageMs: 60_000 },
    durationMsMin: 5_000,
    explains: ['service web'],
  });
  t.match(remedy, /'shoal volume pin web\.1 NODE'/);
});

t.test('only a task that should still run or complete waits for its data', async (t) => {
  for (const [desiredState, expected] of [
    ['ready', true],
    ['running', true],
    ['complete', true],
    ['shutdown', false],
    ['remove', false],
  ] as const)
    t.equal(find([pending(NODE_DOWN, { desiredState })]) !== undefined, expected, desiredState);
  t.equal(find([pending('no suitable node'), makeTask('running', 9)]), undefined, 'other reasons');
});

t.test('a waiting replica is only a warning while another task serves', async (t) => {
  const beside = (task: TaskObject) => find([pending(NODE_DOWN), task])?.severity;
  t.equal(beside(makeTask('running', 9, { slot: 2 })), 'warning');
  t.equal(beside(makeTask('starting', 9, { slot: 2 })), 'failure');
  t.equal(beside(makeTask('running', 9, { slot: 2, error: NODE_DOWN })), 'failure');
});

t.test('the loss of the node dates the problem, and replaces what it last reported', async (t) => {
  const tasks = [refused(MISSING)];
  t.match(find(tasks), { since: { ageMs: 60_000 }, durationMsMin: 5_000, remedy: /^run 'shoal/ });
  t.match(find(tasks, {}, { 4: down(30) }), {
    since: { ageMs: 30_000 },
    durationMsMin: 0,
    remedy: /^start or reconnect that node/,
  });
});

t.test("the remedy fits the node's reason for refusing the data", async (t) => {
  const accept = "'shoal volume pin web.1 node4' starts the replica with the data on node4";
  const share = (name: string) =>
    `stop the other writer; if both may write, run 'shoal service update --label-add shoal.volumes.shared-with=${name} web'`;
  const rows: [Omit<DataWait, 'volume'>, string | RegExp][] = [
    [{ reason: 'writer', sharer: 'old' }, share('old')],
    [{ reason: 'writer' }, share('NAME')],
    [{ reason: 'restoring' }, /^wait for the restore; .* repeat 'shoal backup restore SERVICE'$/],
    [{ reason: 'unmounted' }, `mount that disk on node4; if it is gone for good, ${accept}`],
    [{ reason: 'unknown' }, /^start the container engine of node4,/],
    [
      { reason: 'swapped', other: 'old' },
      "mount volume old again; 'shoal volume pin web.1 node4' starts the replica on volume data instead",
    ],
    [
      { reason: 'superseded', other: 'node5' },
      `run 'shoal volume pin web.1 node5' to continue with the newer copy; ${accept}`,
    ],
    [
      { reason: 'emptied' },
      `run 'shoal volume pin web.1 NODE' if another node has the data, or 'shoal volume import --replace data FILE' for a backup; ${accept}`,
    ],
  ];
  for (const [wait, expected] of rows) {
    const remedy = find([refused({ ...wait, volume: 'data' })])?.remedy;
    if (typeof expected === 'string') t.equal(remedy, expected, wait.reason);
    else t.match(remedy, expected, wait.reason);
  }
});

t.test("the remedy fits the scheduler's reason for not assigning the task", async (t) => {
  const activate = /^run 'shoal node update --availability active node4'; 'shoal volume move web/;
  const gone = /^if a node has the data, .* run 'shoal volume pin web\.1 NODE'; .*release web\.1/;
  for (const [error, remedy] of [
    [writeReason('dataNodeDrained', ON_NODE4), activate],
    [writeReason('dataNodePaused', ON_NODE4), activate],
    [unfit('constraints'), /^correct the service or the node; 'shoal volume move web\.1 NODE'/],
    [writeReason('dataUnplaced', { service: 'db' }), /^run 'shoal service ps SERVICE'/],
    [writeReason('dataSpread', { nodes: 'a, b' }), /^bring the volumes to one node .*pin web\.1/],
    [NODE_REMOVED, gone],
    [writeReason('dataNodeLeft', ON_NODE4), gone],
    [NODE_DOWN, /^start or reconnect that node; .*volume import.*pin web\.1.*release web\.1/],
  ] as const)
    t.match(find([pending(error)])?.remedy, remedy, error);
});

t.test('a command names a drained node only by a word that is safe in a shell', async (t) => {
  const drained = (node: string) =>
    find([pending(writeReason('dataNodeDrained', { node }))], {}, { 4: { name: 'a;b' } })?.remedy;
  t.match(drained('a;b'), /active n4';/);
  t.match(drained('unknown'), /active NODE';/);
});

t.test(
  "a restore is advised without a condition only if this replica's backup has succeeded",
  async (t) => {
    const backups = backupsOf(neverSaved('web.2'), saved('web.1'));
    const restore = "'shoal backup restore web.1'";
    t.equal(
      find([pending(NODE_DOWN)], backups)?.remedy,
      `start or reconnect that node; if it is permanently lost, ${restore} restores the latest backup on another node`,
    );
    t.equal(
      find([pending(NODE_REMOVED)], backups)?.remedy,
      `run 'shoal volume pin web.1 NODE' if a node has the data, or ${restore} for its latest backup`,
    );
    t.match(find([refused(MISSING)], backups)?.remedy, /or 'shoal backup restore web\.1' for a/);
    const others = backupsOf(neverSaved('web.1'), saved('web.2'));
    t.notMatch(find([pending(NODE_DOWN)], others)?.remedy, /backup restore/);
  },
);

t.test(
  'a restore is offered conditionally if backups are configured, but none is recorded',
  async (t) => {
    const settings = { ...DEFAULT_SETTINGS, repository: '/backups' };
    const advise = (task: TaskObject, item: ItemStatus) =>
      find([task], { backups: { run: 0, state: 'idle', settings, items: [item], mounts: [] } })
        ?.remedy;
    const hint =
      /; if 'shoal backup ls --all' lists web\.1, 'shoal backup restore web\.1' restores it$/;
    for (const task of [pending(NODE_DOWN), pending(NODE_REMOVED), refused(MISSING)]) {
      t.match(advise(task, neverSaved('web.1')), hint);
      t.notMatch(advise(task, saved('web.1')), hint);
    }
    t.notMatch(advise(pending(unfit('constraints')), neverSaved('web.1')), hint);
  },
);

t.test('a job is advised to change its own pin only if it has one', async (t) => {
  const pinned = { serviceLabels: { 'shoal.volumes': 'pinned' } };
  const advise = (more: TaskOverrides) => find([pending(NODE_DOWN, more)])?.remedy;
  t.match(advise({ jobIteration: 0 }), /'shoal volume pin REPLICA NODE'/);
  t.match(advise({ jobIteration: 0, ...pinned }), /'shoal volume pin web\.1 NODE'/);
});

t.test('a replica that lacks resources names the largest reservation on its node', async (t) => {
  type Reservations = { memoryBytes?: number; nanoCpus?: number };
  const reserving = (reservations: Reservations) => ({ spec: { resources: { reservations } } });
  const other = (serviceName: string, more: Parameters<typeof makeTask>[2]) =>
    makeService([makeTask('running', 9, { serviceName, ...more })], 1, {}, serviceName);
  const huge = reserving({ memoryBytes: 99, nanoCpus: 99 });
  const harmless = [
    other('plain', {}),
    other('limited', { spec: { resources: {} } }),
    other('elsewhere', { ...huge, node: 5 }),
    other('removed', { ...huge, node: 9 }),
    makeService([makeTask('failed', 9, { ...huge, serviceName: 'ended' })], 1, {}, 'ended'),
  ];
  const all = [
    ...harmless,
    other('small', reserving({ memoryBytes: 1, nanoCpus: 1 })),
    other('memory', reserving({ memoryBytes: 3, nanoCpus: 2 })),
    other('cpu', reserving({ memoryBytes: 2, nanoCpus: 3 })),
  ];
  const advise = (own: TaskOverrides, others = all, error = unfit('resources')) => {
    const task = pending(error, own);
    const sibling = makeTask('running', 9, { ...huge, slot: 2 });
    const service = { ...makeService([task, sibling]), id: task.serviceId };
    return find([], { services: [service, ...others] })?.remedy;
  };
  const memory = reserving({ memoryBytes: 5 });
  t.equal(
    advise(memory),
    `memory has the largest reservation on that node: move it, or run 'shoal service update --reserve-cpu 0 --reserve-memory 0 memory'; ${MOVE}`,
  );
  for (const own of [reserving({ nanoCpus: 5 }), { spec: { resources: {} } }, {}])
    t.match(advise(own), /^cpu has the largest/, 'without a memory reservation, CPUs count');
  const general = `correct the service or the node; ${MOVE}`;
  t.equal(advise(memory, harmless), general, 'no other service reserves anything there');
  t.equal(advise(memory, all, unfit('constraints')), general, 'another obstacle');
});

const usedAgo = (seconds: number) => ({ mark: makeMark({ usedAtMs: ago(seconds) }) });
const survey = (...nodes: SwarmVolumes['nodes']) => ({ volumes: { nodes, pins: [] } });
const MOUNTS = {
  container: {
    mounts: [
      { type: 'volume' as const, source: 'data', target: '/d' },
      { type: 'volume' as const, source: 'logs', target: '/l' },
      { type: 'bind' as const, source: '/srv', target: '/s' },
    ],
  },
};

t.test("the evidence lists the copies of all of the replica's volumes", async (t) => {
  const superseded = { generation: 3, hostname: 'a' };
  const volumes = survey(
    makeVolumeNode('a', [makeVolume('data', usedAgo(600)), makeVolume('other')]),
    makeVolumeNode('b', [
      makeVolume('data', { mark: makeMark({ superseded }) }),
      makeVolume('logs', { isEmpty: true, ...usedAgo(-5) }),
    ]),
    makeVolumeNode('c', [makeVolume('data')], { error: 'timeout' }),
  );
  const copies = [
    'logs on b is empty, last used 0 s ago',
    'data on a has data, last used 10 min ago',
    'data on b is an old copy',
    'data on c has data',
    'logs on c is unknown',
  ];
  t.strictSame(find([refused(MISSING, MOUNTS)], volumes)?.evidence, copies);
  t.strictSame(find([pending(NODE_DOWN, MOUNTS)], volumes)?.evidence, copies);
  const writer = refused({ reason: 'writer', volume: 'data' }, MOUNTS);
  t.strictSame(find([writer], volumes)?.evidence, [], 'copies do not explain another writer');
});

t.test('a volume is reported as lost only if a node has refused the data', async (t) => {
  const volumes = survey(makeVolumeNode('a', [makeVolume('logs'), makeVolume('old')]));
  const explain = (task: TaskObject) => find([task], volumes)?.evidence;
  const lost = 'no node has a volume data';
  const logs = 'logs on a has data';
  t.strictSame(explain(pending(NODE_DOWN, MOUNTS)), [logs]);
  t.strictSame(explain(refused(MISSING)), [lost], 'the volume of the wait need not be mounted');
  t.strictSame(explain(refused({ ...MISSING, other: 'old' }, MOUNTS)), [lost, logs]);
  const swapped = { reason: 'swapped', volume: 'data' } as const;
  t.strictSame(explain(refused(swapped, MOUNTS)), [lost, logs]);
  t.strictSame(
    explain(refused({ ...swapped, other: 'old' }, MOUNTS)),
    [lost, logs, 'old on a has data'],
    'the replaced volume is listed too',
  );
});

t.test('the evidence has at most eight lines about copies, and losses come first', async (t) => {
  const nodes = [...'abcdefgh'].map((id) => makeVolumeNode(id, [makeVolume('logs')]));
  t.strictSame(find([refused(MISSING, MOUNTS)], survey(...nodes))?.evidence, [
    'no node has a volume data',
    ...[...'abcdefg'].map((id) => `logs on ${id} has data`),
  ]);
});

t.test('a reader without a login learns no name of a volume or of another writer', async (t) => {
  const more = { isPublic: true, ...survey(makeVolumeNode('a', [makeVolume('secret')])) };
  for (const [reason, remedy] of [
    ['swapped', /^mount volume NAME again; .* on volume VOLUME instead$/],
    ['superseded', /^run 'shoal volume pin web\.1 NODE' to continue/],
    ['writer', /shared-with=NAME web'$/],
    ['missing', /--replace VOLUME FILE/],
  ] as const) {
    const wait = { reason, volume: 'secret', other: 'secret', sharer: 'secret' };
    const problem = find([refused(wait)], more);
    t.match(problem?.remedy, remedy, reason);
    t.notMatch(JSON.stringify(problem), /secret/, reason);
  }
  t.match(find([pending(NODE_DOWN)], more)?.remedy, /^start or reconnect/);
});

t.test('a volume that is stored without its name is reported, unlike other volumes', async (t) => {
  const volume = { labels: { 'com.docker.stack.namespace': 'shop' } };
  const find = (more: object) => {
    const mounts = [{ type: 'volume', source: '', target: '/data', ...more }];
    return unnamedVolumes(
      makeContext({
        services: [
          makeService([{ ...makeTask('running', 60), spec: { container: { mounts } } } as never]),
        ],
      }),
    )[0];
  };
  t.match(find({ volume })?.text, 'whose name was empty');
  t.strictSame([find({}), find({ volume, source: 'shop_data' })], [undefined, undefined]);
});

t.test('the data that a replica has left before it was pinned is named', async (t) => {
  const ran = { container: { ...MOUNTS.container, image: 'postgres' }, runningAtMs: ago(99) };
  const now = makeTask('running', 9, { ...ran, node: 5 });
  const before = makeTask('shutdown', 60, { ...ran, desiredState: 'shutdown' });
  const check = (tasks: TaskObject[], more: Partial<RuleContext> = {}) => {
    const services = [{ ...makeService(tasks), isAdopted: true }];
    const [found] = leftVolumes(makeContext({ services, ...more }));
    return found ? `${found.text}: ${found.remedy}` : '';
  };
  const listed = (old: Parameters<typeof makeVolume>[1], more = {}) =>
    survey(
      makeVolumeNode('n4', [makeVolume('data', old)], more),
      makeVolumeNode('n5', [makeVolume('data')]),
    );
  for (const [why, said] of Object.entries({
    'the node lists it': check([now, before], listed({})),
    'the history has expired': check([now], listed({})),
    'the node is down': check([now, before], listed({ name: 'other' }, { error: 'it is down' })),
    'the survey is late': check([now, before]),
  })) {
    t.match(said, /is in volume data on node4.*'shoal volume pin web\.1 node4'/, why);
    t.notMatch(said, /=pinned|node5/, why);
  }
  const pinned = { volumes: { ...listed({}).volumes, pins: [makePin(undefined, 'n4')] } };
  for (const [why, said] of Object.entries({
    'it has not moved': check([now]),
    'the copy was deleted': check([now, before], listed({ name: 'other' })),
    'the copy is empty': check([now, before], listed({ isEmpty: true })),
    'another task uses the copy': check([now, before], listed({ users: ['other.1'] })),
    'the copy was moved': check([now, before], listed({ mark: makeMark() })),
    'a pin holds the copy': check([now, before], pinned),
    'the copy is of another runtime': check([now], listed({ runtime: 'host' })),
    'another replica runs there': check([now, before, makeTask('running', 9, { ...ran, slot: 2 })]),
  }))
    t.equal(said, '', why);
  t.notMatch(check([now, before], { isPublic: true }), /volume data|volume logs/);
});
