import { setImmediate } from 'node:timers/promises';
import t from 'tap';
import { NodeReadiness } from '../../../src/agent/readiness/node-readiness.ts';
import { listProbedRoutes } from '../../../src/model/https/http-routes.ts';
import type { Predecessor, TaskServing } from '../../../src/model/readiness.ts';
import type { Evidence, ProbeAnswer, Witness } from '../../../src/model/readiness-evidence.ts';
import type { PortConfig } from '../../../src/model/service-model.ts';
import type { Labels } from '../../../src/model/swarm-model.ts';
import { findCauses } from '../../../src/model/task-reasons.ts';
import { type OverduePolicy, type Ruling, ruleOn } from '../../../src/model/updates/overdue.ts';
import { MESH, taskObject } from '../../support/tasks.ts';

interface Case {
  readonly labels?: Labels;
  /** Each listener, such as `80`, `53/udp` or `80/lo`, with the seconds at which it opens and closes. */
  readonly opens?: Readonly<Record<string, number | readonly [number, number]>>;
  readonly answer?: (seconds: number) => ProbeAnswer;
  readonly published?: number;
  readonly publishMode?: PortConfig['publishMode'];
  readonly exposed?: readonly number[];
  readonly predecessor?: Partial<Predecessor>;
  readonly isAdopted?: boolean;
  readonly standbyPorts?: readonly number[];
  readonly isHealthy?: boolean;
  readonly hasVolume?: boolean;
  /** The task is visibly working until this second. */
  readonly worksUntil?: number;
  /** The task logs each request of its clients. */
  readonly hasVisitors?: boolean;
  /** The leader rules with this rollback policy, is `absent`, or has left a `stale` ruling. The default is `none`. */
  readonly leader?: OverduePolicy['rollback'] | 'absent' | 'stale';
  /** The node has lost its managers during a switchover with this rollback policy. */
  readonly offline?: OverduePolicy['rollback'];
  readonly evidence?: (seconds: number) => Partial<Evidence> | 'silent';
}

/** A task that is neither ready nor failed after this time waits for ever. */
const END_MS = 900_000;

/** Watches one task on virtual time, until it costs nothing any more. */
async function watch({ labels = {}, opens = {}, answer = () => 200, ...one }: Case) {
  let nowMs = 0;
  const seen = { asked: new Set<string>(), message: '', announcedAt: -1, requests: 0 };
  const reports = new Set<object>();
  const outages: (string | undefined)[] = [];
  let ruling: Ruling | undefined =
    one.leader === 'stale' ? { decision: 'fail', ageMs: 1 } : undefined;
  let isWithdrawn = false;
  let serving: TaskServing | undefined;
  const ports: PortConfig[] = one.published
    ? [{ protocol: 'tcp', targetPort: one.published, publishMode: one.publishMode ?? 'ingress' }]
    : [];
  const readiness = new NodeReadiness({
    serviceOf: () => ({ labels, ports: ports.filter((port) => port.publishMode === 'ingress') }),
    routedPortsOf: (all, port) => listProbedRoutes({ ...all, 'shoal.http.task-ports': `${port}` }),
    isWorking: async () =>
      nowMs < (one.worksUntil ?? 0) * 1000 || (one.hasVisitors === true && !isWithdrawn),
    withoutClients(_task, measure) {
      isWithdrawn = true;
      return measure().finally(() => {
        isWithdrawn = false;
      });
    },
    hasManagers: () => one.offline === undefined,
    rulingOf: () => ruling,
    async requestEvidence(_id, withVipUsage) {
      seen.requests++;
      const answer = one.evidence?.(nowMs / 1000) ?? {};
      if (typeof answer === 'string') return answer;
      return { peers: [], ...answer, ...(!withVipUsage && { vipUsage: undefined }) };
    },
    listeningPorts: (_netns, protocol, withLoopback) =>
      new Set(
        Object.entries(opens).flatMap(([name, times]) => {
          const [from = 0, to = Infinity] = [times].flat();
          const [port, kind = 'tcp'] = name.split('/');
          const isSeen = kind === protocol || (kind === 'lo' && withLoopback);
          return isSeen && nowMs >= from * 1000 && nowMs < to * 1000 ? Number(port) : [];
        }),
      ),
    async ask({ kind, visitor, port, path }) {
      seen.asked.add(`${kind} ${visitor?.host ?? ''}:${port}${path}`);
      return kind === 'http' ? answer(nowMs / 1000) : 'accepted';
    },
    nowMs: () => nowMs,
    async pause(ms) {
      await setImmediate();
      nowMs += ms;
      if (nowMs > END_MS) throw new Error('waits');
    },
  });
  const predecessor = one.predecessor && { tcp: [], udp: [], ...one.predecessor };
  const task = taskObject({
    serviceName: 'web',
    networks: MESH,
    ports,
    ...(predecessor && { predecessor }),
  });
  const mounts = one.hasVolume
    ? [{ type: 'volume', source: 'data', target: '/data' } as const]
    : [];
  const switchover = one.offline && {
    ...({ from: task.id, nodeId: task.nodeId!, order: 'stop-first', stage: 'switch' } as const),
    monitorMs: 5000,
    ...(one.offline !== 'none' && { rollback: one.offline }),
  };
  const watched = readiness.watch({
    task: {
      ...task,
      ...(switchover && { switchover }),
      spec: { ...task.spec, container: { ...task.spec.container, mounts } },
    },
    ...(one.standbyPorts && { standbyPorts: one.standbyPorts }),
    isHealthy: one.isHealthy ?? false,
    netns: 'netns',
    isAdopted: one.isAdopted ?? false,
    signal: new AbortController().signal,
    exposedPorts: async () => one.exposed ?? [],
    report(report) {
      if ('serving' in report) serving = report.serving;
      else if ('outage' in report) outages.push(report.outage);
      else {
        seen.message = report.message;
        const { leader: rollback = 'none', hasVolume = false } = one;
        if (report.overdue) reports.add(report.overdue);
        if (report.overdue && rollback !== 'absent' && rollback !== 'stale')
          ruling = ruleOn(report.overdue, { hasVolume, rollback }, true);
      }
    },
    async announce() {
      seen.announcedAt = Math.floor(nowMs / 1000);
    },
  });
  const error = await watched.catch(({ message }: Error) => message);
  const seconds = Math.floor(nowMs / 1000);
  const outcome = error === 'waits' ? error : `${error ? 'fails' : 'ready'} at ${seconds}`;
  for (let turn = 0; turn < 80; turn++) await setImmediate();
  return {
    ...seen,
    asked: [...seen.asked],
    error,
    outcome,
    seconds,
    serving,
    outages,
    reports: reports.size,
    quietAt: nowMs / 1000,
  };
}

const SITE = { 'shoal.http.host': 'shop.test' };
const WELL = { answersWell: true } as const;

const EXPLICIT = { 'shoal.ready-timeout': '2m' };

/** Another task, which gives this answer for the host name and listens on these ports. */
const witness = (answer?: ProbeAnswer, tcp = [80], more: Partial<Witness> = {}): Witness => ({
  isRunning: true,
  isSameVersion: false,
  startupMs: 2000,
  sample: {
    ...{ tcp, udp: [], connected: [] },
    responses: answer ? [{ route: 'shop.test', answer, passes: Number(answer) < 500 }] : [],
  },
  ...more,
});
const STOPPED = { isRunning: false };

/** An update of a site, whose old task gives `before` now. */
const update = (before: ProbeAnswer, after: ProbeAnswer, more: Case = {}): Case => ({
  labels: SITE,
  opens: { 80: 0 },
  answer: () => after,
  predecessor: {},
  evidence: () => ({ previous: witness(before) }),
  ...more,
});

function testOutcomes(title: string, rows: readonly (readonly [string, Case, string])[]) {
  t.test(title, async (t) => {
    for (const [name, one, outcome] of rows) t.equal((await watch(one)).outcome, outcome, name);
  });
}

t.test('a task is ready', async (t) => {
  const warming = (seconds: number) => (seconds < 40 ? 503 : 200);
  const check = { ...SITE, 'shoal.check': 'http' };
  const rows: [string, Case, number][] = [
    ['at once without a condition', {}, 0],
    ['when its published port opens', { published: 80, opens: { 80: 2 } }, 2],
    ['after 5 s without that', { published: 80 }, 5],
    ['when its name is answered', { labels: SITE, opens: { 80: 30 } }, 30],
    ['with any status at first', { labels: SITE, opens: { 80: 0 }, answer: () => 500 }, 0],
    ['after a warm-up', { labels: SITE, opens: { 80: 0 }, answer: warming, predecessor: WELL }, 40],
    ['when its check passes', { labels: check, opens: { 80: 0 }, answer: warming }, 40],
    ['with the old ports', { opens: { 1: 3, '2/udp': 9 }, predecessor: { tcp: [1], udp: [2] } }, 9],
    [
      'late, with the label',
      { labels: { ...SITE, 'shoal.ready-timeout': '10m' }, opens: { 80: 300 } },
      300,
    ],
    ['after 5 s with off', { labels: { ...SITE, 'shoal.ready-timeout': 'off' } }, 5],
    ['at once if it was adopted', { labels: SITE, isAdopted: true }, 0],
  ];
  for (const [name, one, seconds] of rows) {
    const { error, seconds: readyAt } = await watch(one);
    t.strictSame([error, readyAt], [undefined, seconds], name);
  }
});

t.test('a task fails with what it lacks, what it has, and the remedy', async (t) => {
  const rows: [Case, RegExp][] = [
    [
      { labels: SITE, opens: { '80/lo': 0, 3000: 0 } },
      /^not ready after 120 s: port 80 is closed; it listens on 80 \(loopback only\), 3000: .*shoal.http.port/,
    ],
    [{ labels: SITE, opens: { 80: 0 }, answer: () => 'silent' }, /port 80 gives no HTTP answer/],
    [
      { labels: SITE, opens: { 80: 0 }, answer: () => 500, predecessor: WELL },
      /after 20 s: port 80 answers 500 for shop.test, but the previous task answers 200/,
    ],
    [
      { labels: { ...SITE, 'shoal.check': 'http' }, opens: { 80: 0 }, answer: () => 404 },
      /answers the check with 404.*shoal.check.path/,
    ],
    [
      { predecessor: { udp: [53] } },
      /53\/udp of the previous task is closed; it listens on no port: .*--continue-anyway/,
    ],
  ];
  for (const [one, expected] of rows) {
    const { error, message, serving, announcedAt } = await watch({
      ...one,
      labels: { ...one.labels, ...EXPLICIT },
      evidence: () => ({
        previous: witness(200),
        vipUsage: { ports: [{ protocol: 'udp', port: 53, isRecent: true }] },
      }),
    });
    t.match(message, /; shoal.ready-timeout allows 120 s$/);
    t.match(error, expected);
    t.strictSame([findCauses(error)[0], findCauses(message)[0]], ['notReady', 'awaitsReady']);
    t.strictSame([serving, announcedAt], [undefined, -1]);
  }
});

t.test('each routed port is asked in its protocol, unless the check does that', async (t) => {
  const labels = {
    'shoal.http.host': '*.shop.test,rpc.test',
    'shoal.http.path': '/api',
    'shoal.http.port-by-name': 'rpc.test=9000/h2c',
  };
  const opens = { 80: 0, 9000: 0 };
  const rpc = 'h2c rpc.test:9000/api';
  t.strictSame((await watch({ labels, opens })).asked, ['http shoal-check.shop.test:80/api', rpc]);
  const checked = { ...labels, 'shoal.check': 'http', 'shoal.check.path': '/up' };
  t.strictSame((await watch({ labels: checked, opens })).asked, [
    rpc,
    'http shoal-check.shop.test:80/up',
  ]);
});

t.test('the HTTP port', async (t) => {
  const rows: [string, Case, number | undefined][] = [
    ['of the image', { exposed: [3000], opens: { 3000: 0 } }, 3000],
    [
      'of expose',
      { labels: { 'shoal.http.exposed': '81' }, exposed: [82], opens: { 81: 0, 82: 0 } },
      81,
    ],
    ['80, also a moment later', { exposed: [3000], opens: { 3000: 0, 80: 0.5 } }, 80],
    [
      'of the label',
      { labels: { 'shoal.http.port': '81' }, exposed: [80], opens: { 80: 0, 81: 9 } },
      81,
    ],
    ['none of two', { exposed: [81, 82], opens: { 81: 0, 82: 0 } }, undefined],
    ['none that is not exposed', { opens: { 9229: 0 } }, undefined],
    ['checked', { labels: { 'shoal.check': 'http' }, exposed: [3000], opens: { 3000: 0 } }, 3000],
  ];
  for (const [name, one, port] of rows) {
    const { serving, asked } = await watch({ ...one, labels: { ...SITE, ...one.labels } });
    t.equal(serving?.httpPort, port, name);
    t.match(asked, port ? [`:${port}/`] : { length: 0 });
  }
});

t.test('only ports that a successor can open in time are passed on', async (t) => {
  const { serving, quietAt } = await watch({
    labels: SITE,
    published: 50_051,
    opens: {
      ...{ 80: 0, 9090: 40, 50051: 0, 61616: 0, '53/udp': 0 },
      ...{ 9229: 100, 40000: 0, '81/lo': 0, 82: [0, 10], '5000/udp': [60, 70] },
    },
  });
  t.strictSame(serving, {
    tcp: [9090, 50_051, 61_616],
    udp: [53],
    ...WELL,
    httpStatus: 200,
    httpPort: 80,
    startupMs: 64_000,
  });
  t.ok(quietAt < 90, 'and then the task costs nothing');
});

t.test('a task gets flows before it is ready only while no other one serves', async (t) => {
  const member = { opens: { 2181: 20 }, predecessor: { tcp: [2181] } };
  const rows: [Case, number][] = [
    [{ ...member, predecessor: { tcp: [2181], isLast: true }, evidence: () => ({}) }, 5],
    [{ ...member, evidence: () => ({ peers: [witness()] }) }, -1],
    [update(200, 404, { evidence: () => ({ previous: witness(200, [80], STOPPED) }) }), 0],
    [update(200, 404), -1],
    [{ published: 80, opens: { 80: 1 }, predecessor: { tcp: [80, 9229], isLast: true } }, 1],
  ];
  for (const [one, seconds] of rows) t.equal((await watch(one)).announcedAt, seconds);
});

t.test('a good update asks no other node', async (t) => {
  t.has(await watch(update(200, 200, { opens: { 80: 3 } })), {
    outcome: 'ready at 3',
    requests: 0,
  });
});

const untilSecond = (end: number, status: number) => (seconds: number) =>
  seconds < end ? status : 200;
const outage = (end: number) => (seconds: number) => ({
  previous: witness(untilSecond(end, 500)(seconds)),
});
const FIRST = { labels: SITE, opens: { 80: 0 } };

testOutcomes('a response is compared with the current one of the previous task', [
  ['200 to 500', update(200, 500), 'fails at 21'],
  ['200 to 400', update(200, 400), 'fails at 61'],
  ['302 to 403', update(302, 403), 'fails at 61'],
  ['200 to a loop', update(200, 'loop'), 'fails at 61'],
  ['200 to 503', update(200, 503), 'fails at 124'],
  ['404 to 500', update(404, 500), 'fails at 21'],
  ['200 to a login prompt', update(200, 401), 'ready at 0'],
  ['401 to 403', update(401, 403), 'ready at 0'],
  ['401 to 500', update(401, 500), 'fails at 21'],
  ['200 to a login page', update(200, 302), 'ready at 0'],
  ['an API without a home page', update(404, 404), 'ready at 0'],
  ['an API whose home page has always failed', update(500, 500), 'ready at 0'],
  ['a migration has broken the old version', update(500, 200, { predecessor: WELL }), 'ready at 0'],
  ['a hung API is repaired', update('silent', 404, { predecessor: WELL }), 'ready at 0'],
  [
    '404 while an application is unpacked',
    update(200, 404, { answer: untilSecond(45, 404) }),
    'ready at 45',
  ],
  [
    'a maintenance page',
    update(200, 503, { labels: { ...SITE, 'shoal.ready-timeout': 'off' } }),
    'ready at 0',
  ],
  ['an outage holds the update', update(500, 500, { predecessor: WELL }), 'waits'],
  [
    'which goes on after it',
    update(500, 500, { predecessor: WELL, evidence: outage(300), answer: untilSecond(330, 500) }),
    'ready at 330',
  ],
  [
    'a rollback to a version that fails now',
    { ...FIRST, answer: () => 500, evidence: outage(0) },
    'fails at 21',
  ],
  [
    'a rollback to a version without a home page',
    { ...FIRST, answer: () => 404, evidence: outage(0) },
    'ready at 0',
  ],
  ['a first task warms up', { ...FIRST, answer: untilSecond(20, 502) }, 'ready at 20'],
  ['but does not wait for ever', { ...FIRST, answer: () => 502 }, 'ready at 30'],
  [
    'unless another replica does better',
    {
      ...FIRST,
      answer: untilSecond(90, 502),
      evidence: () => ({ peers: [witness(502), witness(200)] }),
    },
    'ready at 90',
  ],
  [
    'a node without a manager restarts a task',
    { ...FIRST, answer: () => 500, evidence: () => 'silent' },
    'ready at 5',
  ],
  [
    'a lost request lets no bad version pass',
    update(200, 400, { evidence: (seconds) => (seconds < 10 ? 'silent' : outage(0)(seconds)) }),
    'fails at 61',
  ],
]);

const deaf = (more: Case = {}) => update(200, 200, { opens: {}, ...more });
const afterStop = () => ({ previous: witness(200, [80], STOPPED) });

testOutcomes('the default timeout fails a task only if the previous one can take over', [
  ['it can', deaf(), 'fails at 124'],
  ['it has stopped', deaf({ evidence: afterStop, opens: { 80: 400 } }), 'ready at 400'],
  ['it has stopped, and the task gives errors', update(200, 500, { evidence: afterStop }), 'waits'],
  [
    'but the user has asked for a rollback',
    update(200, 500, { evidence: afterStop, leader: 'explicit' }),
    'fails at 21',
  ],
  [
    'which also applies to an idle task that does not listen',
    deaf({ evidence: afterStop, leader: 'explicit' }),
    'fails at 124',
  ],
  [
    'but does not interrupt a slow start',
    deaf({ evidence: afterStop, leader: 'explicit', worksUntil: Infinity }),
    'waits',
  ],
  ['there is none', { labels: SITE }, 'waits'],
  ['it fails too', deaf({ evidence: () => ({ previous: witness(undefined, []) }) }), 'waits'],
  [
    'its node does not respond',
    deaf({ evidence: () => ({ previous: witness(200, [], { sample: undefined }) }) }),
    'waits',
  ],
  [
    'the evidence is stale',
    deaf({ evidence: (seconds) => (seconds < 60 ? outage(0)(seconds) : 'silent') }),
    'waits',
  ],
  ['the task may be migrating', deaf({ hasVolume: true }), 'waits'],
  ['and responds with 500 meanwhile', update(200, 500, { hasVolume: true }), 'waits'],
  ['the task is working', deaf({ worksUntil: 300, opens: { 80: 300 } }), 'ready at 300'],
  ['and then gets stuck', deaf({ worksUntil: 200 }), 'fails at 214'],
  ['or spins for ever', deaf({ worksUntil: Infinity }), 'fails at 604'],
  [
    'an explicit timeout always applies',
    deaf({
      labels: { ...SITE, ...EXPLICIT },
      evidence: afterStop,
      hasVolume: true,
      worksUntil: 999,
    }),
    'fails at 120',
  ],
  [
    'an invalid one is not explicit',
    { labels: { ...SITE, 'shoal.ready-timeout': 'soon' } },
    'waits',
  ],
]);

const blog = (status: ProbeAnswer, more: Case = {}) =>
  update(200, status, { evidence: afterStop, hasVolume: true, leader: 'default', ...more });
const unsampled = () => ({ previous: witness(200, [], { ...STOPPED, sample: undefined }) });

testOutcomes('the node carries out the ruling of the leader', [
  ['idle', blog(500), 'fails at 21'],
  ['with visitors', blog(500, { hasVisitors: true }), 'fails at 21'],
  [
    'the old task was too slow for its last probe',
    blog(500, { evidence: unsampled, predecessor: WELL }),
    'fails at 21',
  ],
  ['working', blog(500, { worksUntil: Infinity }), 'waits'],
  ['working for a while', blog(500, { worksUntil: 40 }), 'fails at 52'],
  ['recovers during the measurement', blog(500, { answer: untilSecond(21, 500) }), 'ready at 21'],
  [
    'an agent restart has lost the reference',
    blog(404, { evidence: unsampled, predecessor: { httpStatus: 200 } }),
    'waits',
  ],
  [
    'which was no better',
    blog(404, { evidence: unsampled, predecessor: { httpStatus: 404 } }),
    'ready at 0',
  ],
  [
    'a repair without a home page',
    blog(404, { predecessor: { ...WELL, isBroken: true } }),
    'ready at 0',
  ],
  ['a repair that fails', blog(500, { predecessor: { ...WELL, isBroken: true } }), 'fails at 21'],
  ['warming up', blog(503), 'waits'],
  [
    'with an explicit rollback',
    blog(503, { leader: 'explicit', hasVisitors: true }),
    'fails at 124',
  ],
  ['no leader', deaf({ leader: 'absent' }), 'waits'],
  ['a ruling on an earlier report', deaf({ leader: 'stale' }), 'waits'],
  [
    'an explicit timeout needs no leader',
    deaf({ leader: 'absent', labels: { ...SITE, ...EXPLICIT } }),
    'fails at 120',
  ],
]);

const alone = (offline: OverduePolicy['rollback'], more: Case = {}): Case => ({
  ...{ leader: 'absent', evidence: () => 'silent', predecessor: { ...WELL, tcp: [80] } },
  ...{ offline, ...more },
});

testOutcomes('without a manager, the node rules on a switchover as the leader would', [
  ['an idle task fails its requests', blog(500, alone('default')), 'fails at 20'],
  ['it may be migrating', blog(500, alone('default', { worksUntil: Infinity })), 'waits'],
  ['it is warming up', blog(503, alone('default')), 'waits'],
  ['the user has asked for a rollback', deaf(alone('explicit')), 'fails at 120'],
  ['the user wants no rollback', blog(500, alone('none')), 'waits'],
  ['it works', blog(200, alone('explicit')), 'ready at 0'],
]);

t.test('a held task is reported once', async (t) => {
  t.match(await watch(blog(503)), {
    reports: 1,
    message: /'shoal service update --continue-anyway web'/,
  });
  t.equal((await watch(blog(200, { opens: { 80: 100 } }))).reports, 0);
});

t.test('a ready task that does not serve says so until it does', async (t) => {
  const rows: [Case, (string | undefined)[]][] = [
    [FIRST, []],
    [{}, []],
    [{ ...FIRST, answer: () => 404 }, []],
    [{ published: 80 }, ['closed']],
    [{ published: 80, opens: { 80: 400 } }, ['closed', undefined]],
    [{ ...FIRST, answer: untilSecond(400, 500) }, ['errors', undefined]],
    [{ labels: { ...SITE, 'shoal.ready-timeout': 'off' } }, ['closed']],
    [{ ...FIRST, isAdopted: true }, [undefined]],
  ];
  for (const [one, outages] of rows) t.strictSame((await watch(one)).outages, outages);
});

t.test('an overdue task names the commands that can help', async (t) => {
  const proceed = "to continue anyway, run 'shoal service update --continue-anyway web'";
  const { message } = await watch(deaf({ evidence: afterStop, hasVolume: true }));
  t.equal(
    message,
    `not ready yet: port 80 is closed; it listens on no port; it keeps running because it may be migrating its data: see 'shoal service logs web'; ${proceed}; to go back once no migration is running, run 'shoal service rollback web'`,
  );
  t.equal(findCauses(message)[0], 'overdue');
  t.equal(
    (await watch(update(500, 500, { predecessor: WELL }))).message,
    `not ready yet: port 80 answers 500 for shop.test, and the previous task answers 500; it listens on 80; it keeps running because the previous task does no better: check the services that web depends on; ${proceed}`,
  );
});

/** The new version listens on 80, but not on 9000. */
const dropped = (evidence: Partial<Evidence>, more: Case = {}): Case => ({
  opens: { 80: 0 },
  predecessor: { tcp: [80, 9000], startupMs: 2000 },
  evidence: () => ({ previous: witness(undefined, [80, 9000]), ...evidence }),
  ...more,
});
const used = (isRecent: boolean, protocol = 'tcp') => ({
  vipUsage: { ports: [{ protocol, port: 9000, isRecent }] },
});
const connected = witness(undefined, [], {
  sample: { tcp: [9000], udp: [], connected: [9000], responses: [] },
});

testOutcomes('only a port that is declared or in use blocks an update', [
  ['unused', dropped({}), 'ready at 8'],
  [
    'unused, of a slow program',
    dropped({}, { predecessor: { tcp: [9000], startupMs: 32_000 }, opens: { 9000: 40 } }),
    'ready at 40',
  ],
  ['used by peers, without the VIP', dropped({ previous: connected }), 'ready at 8'],
  ['no longer used', dropped(used(false)), 'ready at 8'],
  ['used in the other protocol', dropped(used(true, 'udp')), 'ready at 8'],
  ['used', dropped(used(true)), 'fails at 124'],
  ['used by a connection pool', dropped({ ...used(false), previous: connected }), 'fails at 124'],
  ['used seldom, and nothing listens', dropped(used(false), { opens: {} }), 'fails at 124'],
  ['published', dropped({}, { published: 9000 }), 'fails at 124'],
  ['published in host mode', dropped({}, { published: 9000, publishMode: 'host' }), 'fails at 124'],
  ['used, but the health check passes', dropped(used(true), { isHealthy: true }), 'ready at 0'],
]);

t.test('a missing port is a warning until it opens', async (t) => {
  t.equal(
    (await watch(dropped({}))).serving?.warning,
    'port 9000/tcp of the previous task is closed',
  );
  t.equal((await watch(dropped({}, { opens: { 80: 0, 9000: 30 } }))).serving?.warning, undefined);
});

const active = witness(200, [80], { isSameVersion: true });
const beside = (...peers: Witness[]) => ({ labels: SITE, evidence: () => ({ peers }) });
const PAIR = { predecessor: { standbyPorts: [80] } };

testOutcomes('a standby is told from a broken task', [
  ['in a first deployment', beside(active), 'ready at 8'],
  ['with another standby', beside(active, witness(undefined, [])), 'ready at 8'],
  ['in an update of a pair', { ...beside(witness(200)), ...PAIR }, 'ready at 8'],
  [
    'behind a published port',
    {
      ...beside(witness()),
      labels: {},
      published: 80,
      predecessor: { tcp: [80], standbyPorts: [80] },
    },
    'ready at 8',
  ],
  ['not if nobody has taken over', { ...beside(witness(undefined, [])), ...PAIR }, 'waits'],
  ['not if two replicas serve', beside(active, active), 'waits'],
  ['not beside another version', beside(witness(200)), 'waits'],
  ['not in an update of two working replicas', { ...beside(active), predecessor: {} }, 'waits'],
]);

t.test('the next agent goes on watching a standby', async (t) => {
  const adopted = { labels: SITE, isAdopted: true, standbyPorts: [80] };
  t.strictSame((await watch(adopted)).serving?.standbyPorts, [80]);
  const { serving } = await watch({ ...adopted, opens: { 80: 400 } });
  t.strictSame([serving?.httpPort, serving?.standbyPorts], [80, undefined]);
});

t.test('a standby says so until it takes over', async (t) => {
  t.strictSame((await watch(beside(active))).serving, {
    tcp: [],
    udp: [],
    startupMs: 0,
    standbyPorts: [80],
    warning: 'only another replica serves port 80',
  });
  t.strictSame((await watch({ ...beside(active), opens: { 80: 400 } })).serving, {
    tcp: [],
    udp: [],
    ...WELL,
    httpStatus: 200,
    httpPort: 80,
    startupMs: 0,
  });
});
