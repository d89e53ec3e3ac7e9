/** Simulates clients, counts their flows as the executors do, and asks the rules without any earlier question. */
import t from 'tap';
import { Prng } from '../../../src/base/prng.ts';
import { buildOverview, findProblems } from '../../../src/features/problems.ts';
import { OUTCOME_RULES } from '../../../src/health/problems/core/outcome-rules.ts';
import {
  type GuardedClient,
  listUnreachedServices,
  type NodeFacts,
  nodeReport,
  reportOutcomes,
  severityOf,
} from '../../../src/health/problems/index.ts';
import { findObstacle } from '../../../src/health/status/command.ts';
import {
  EXPECTED_MS,
  type FlowKind,
  type FlowOutcome,
  type LookupResult,
  OutcomeTable,
  type OutcomeTally,
  packPort,
} from '../../../src/model/outcomes.ts';
import { NAMESPACE_LABEL } from '../../../src/model/service-model.ts';
import { ago, makeFacts, makeReport, makeService, makeTask, reporting } from './facts.ts';

type Step = readonly [afterMs: number, apply: (tally: OutcomeTally, nowMs: number) => void];
type Flow = readonly Step[];

const add = (afterMs: number, outcome: FlowOutcome): Step => [
  afterMs,
  (tally, nowMs) => tally.add(outcome, nowMs),
];
const replace = (afterMs: number, first: FlowOutcome, then: FlowOutcome): Step => [
  afterMs,
  (tally, nowMs) => tally.replace(first, then, nowMs),
];
const UNREACHABLE: Flow = [add(0, 'unreachable')];
const IDLE: Flow = [...UNREACHABLE, replace(20, 'unreachable', 'connected')];
const SERVED: Flow = [...IDLE, add(50, 'answered')];
const SILENT: Flow = [...IDLE, add(1050, 'silent')];
const CLOSED: Flow = [...IDLE, add(50, 'closed')];
const RESET: Flow = [...IDLE, add(50, 'reset')];
const NO_TASK: Flow = [add(0, 'no_task')];
const DENIED: Flow = [add(0, 'denied')];
const slow = (seconds: number): Flow => [...SILENT, replace(1000 * seconds, 'silent', 'answered')];

/** Clients begin `rate` flows a second between two times, in seconds. The default port is the service's own. */
type Load = readonly [from: number, to: number, rate: number, flow: Flow, port?: number];

const findCause = () => undefined;

/** Returns the failures of the list at each poll up to `seconds`. */
function simulate(
  way: FlowKind,
  loads: readonly Load[],
  seconds: number,
  seed: number,
  pollsPerSecond = 1,
): string[] {
  const prng = new Prng(seed);
  const table = new OutcomeTable(way);
  const events = loads
    .flatMap(([from, to, rate, flow, port = way === 'port' ? 8080 : 80]) =>
      Array.from({ length: Math.floor((to - from) * rate) }, (_, i) => {
        const startMs = 1000 * (from + (i + prng.nextBelow(100) / 100) / rate);
        return flow.map(([afterMs, apply]) => ({ atMs: startMs + afterMs, apply, port }));
      }).flat(),
    )
    .sort((a, b) => b.atMs - a.atMs);
  const offsetMs = prng.nextBelow(2000);
  const services = [makeService([makeTask('running', 900)])];
  return Array.from({ length: seconds * pollsPerSecond + 1 }, (_, poll) => {
    const second = poll / pollsPerSecond;
    for (let next = events.at(-1); next && next.atMs <= 1000 * second; next = events.at(-1)) {
      next.apply(table.tally('web', packPort('tcp', next.port)), next.atMs + offsetMs);
      events.pop();
    }
    const outcomes = reportOutcomes(table.read(1000 * second + offsetMs));
    const facts = makeFacts({ 1: reporting({ outcomes }) }, { services }, 1);
    const context = {
      ...facts,
      nodeById: new Map(),
      offlineSites: [],
      isPublic: false,
      quote: String,
      findCause,
      dependenciesOf: () => [],
    };
    return Object.values(OUTCOME_RULES)
      .flatMap((rule) => rule(context))
      .flatMap((found) => (found?.durationMsMin === 0 ? `${severityOf(found)} ${found.code}` : []))
      .join();
  });
}

const SEEDS = [1, 2, 3];

t.test('an outage is a failure within 30 s, and ends soon after its repair', async (t) => {
  const during = (rate: number, flow: Flow): Load => [30, 100, rate, flow];
  const outages: Record<string, [FlowKind, string, ...Load[]]> = {
    'tasks refuse': ['vip', 'service_failing', during(2, UNREACHABLE)],
    'no task is ready': ['port', 'port_failing', during(50, NO_TASK)],
    'tasks hang': ['vip', 'service_failing', during(0.4, SILENT)],
    'tasks hang beside a balancer that only connects': [
      'port',
      'port_failing',
      during(1, SILENT),
      during(5, IDLE),
    ],
    'tasks close': ['port', 'port_failing', during(2, CLOSED)],
    'tasks reset': ['vip', 'service_failing', during(2, RESET)],
    'two of three tasks hang': ['vip', 'service_failing', during(6, SILENT), during(3, SERVED)],
    'a limit is too low': [
      'port',
      'port_failing',
      during(9, [add(0, 'limited')]),
      during(1, SERVED),
    ],
    'allow-from admits no client': ['port', 'port_failing', during(2, DENIED)],
    'the firewall drops clients': ['port', 'port_failing', during(0.5, [add(0, 'blocked')])],
    'tasks answer 500': ['name', 'service_failing', during(2, [add(0, 'error')])],
    'the name server is dead': ['resolver', 'names_failing', during(0.5, [add(0, 'error')])],
    'the way out is closed': ['outside', 'egress_failing', during(0.5, UNREACHABLE)],
  };
  for (const [name, [way, code, ...loads]] of Object.entries(outages))
    for (const seed of SEEDS) {
      const all: Load[] = [[0, 30, 40, SERVED], ...loads, [100, 120, 1, SERVED]];
      const lists = simulate(way, all, 120, seed);
      const between = (from: number, to: number) => [...new Set(lists.slice(from, to + 1))];
      t.strictSame(
        [between(0, 45), between(60, 100), between(110, 120)],
        [[''], [`failure ${code}`], ['']],
        `${name}, seed ${seed}`,
      );
    }
});

t.test('once reported, an ongoing outage is reported whenever the list is read', async (t) => {
  for (const [name, flow] of Object.entries({ SILENT, RESET, UNREACHABLE }))
    for (const rate of [0.4, 1, 3])
      for (const seed of SEEDS) {
        const lists = simulate(
          'port',
          [
            [0, 10, 3, SERVED],
            [10, 45, rate, flow],
          ],
          45,
          seed,
          8,
        );
        t.strictSame(
          lists.filter((list, poll) => list !== lists[poll - 1]),
          ['', 'failure port_failing'],
          `${name}, ${rate} flows a second, seed ${seed}`,
        );
      }
});

/** Two requests a second stall between two times, and all of them get their response at the second one. */
const backlog = (from: number, to: number): Load[] => [
  [from, to - 1.5, 2, SILENT],
  [to, to + 0.25, 8 * (to - 1.5 - from), [replace(0, 'silent', 'answered')]],
];

t.test('an outage that ends with a burst of late responses clears like any other', async (t) => {
  const outages: Record<string, Load[]> = {
    'all tasks freeze': backlog(30, 100),
    'most tasks freeze': [...backlog(30, 100), [30, 100, 0.25, SERVED]],
    'they freeze a second time': [...backlog(30, 60), [60, 70, 2, SERVED], ...backlog(70, 100)],
  };
  for (const [name, loads] of Object.entries(outages))
    for (const seed of SEEDS) {
      const all: Load[] = [[0, 30, 2, SERVED], ...loads, [100, 130, 2, SERVED]];
      const lists = simulate('port', all, 130, seed);
      // The third served slice ends any streak, and it starts 2 to 4 s after the first response.
      t.strictSame(
        [[...new Set(lists.slice(98, 103))], [...new Set(lists.slice(107))]],
        [['failure port_failing'], ['']],
        `${name}, seed ${seed}`,
      );
    }
});

t.test('what is normal is no failure at any moment', async (t) => {
  const always = (rate: number, flow: Flow, port?: number): Load =>
    port === undefined ? [0, 120, rate, flow] : [0, 120, rate, flow, port];
  const scan = Array.from({ length: 40 }, (_, i) => always(0.5, UNREACHABLE, 100 + i));
  const normal: Record<string, [FlowKind, ...Load[]]> = {
    'syslog over TCP': ['vip', always(2, SILENT), always(2, CLOSED)],
    'syslog over UDP': ['port', always(5, [[0, (tally, nowMs) => tally.addDatagramFlow(nowMs)]])],
    'idle connections': ['vip', [0, 1, 1, SERVED], always(5, IDLE)],
    'slow answers': ['vip', always(2, slow(8))],
    'long polls': ['port', always(1, slow(40))],
    'long polls that one event ends': ['port', ...backlog(0, 40), [40, 41, 80, slow(40)]],
    'repeated short stalls': ['vip', ...[0, 18, 36, 54].flatMap((at) => backlog(at, at + 18))],
    'one of three tasks fails': ['vip', always(3, RESET), always(6, SERVED)],
    'a stray client': ['port', [0, 1, 1, [add(0, 'admitted'), ...SERVED]], [2, 120, 50, DENIED]],
    'a scan beside clients': ['vip', [0, 1, 1, SERVED], always(1, UNREACHABLE, 22)],
    'a scan of a service without a port': ['vip', ...scan],
    'a burst of failures': ['port', [0, 1, 1, SERVED], [10, 12, 500, UNREACHABLE]],
    'stop-first updates whose clients retry at once': [
      'port',
      ...[0, 30, 60, 90].flatMap((at): Load[] => [
        [at, at + 14, 2, SERVED],
        [at + 14, at + 30, 100, NO_TASK],
      ]),
    ],
  };
  for (const [name, [way, ...loads]] of Object.entries(normal))
    for (const seed of SEEDS)
      t.strictSame([...new Set(simulate(way, loads, 150, seed))], [''], `${name}, seed ${seed}`);
});

/** Returns the outcomes of a published port or a VIP whose flows have all ended in this way for `seconds`. */
function failFor(seconds: number, outcome: FlowOutcome, way: FlowKind = 'port') {
  const table = new OutcomeTable(way);
  const port = packPort('tcp', way === 'port' ? 8080 : 80);
  for (let at = 0; at <= seconds; at++) table.tally('web', port).add(outcome, 1000 * at);
  return reportOutcomes(table.read(1000 * seconds + 5000));
}

const list = (...facts: Parameters<typeof makeFacts>) =>
  findProblems(makeFacts(...facts)).problems.map(
    ({ severity, code, effects }) => `${severity} ${[code, ...effects].join(' < ')}`,
  );
const OLD = { services: [makeService([makeTask('running', 900)])] };
const PORT_FAILS = ['failure port_failing'];

t.test('the state of the service decides which failures count', async (t) => {
  const evaluate = (seconds: number, ...service: Parameters<typeof makeService>) =>
    list(
      { 2: reporting({ outcomes: failFor(seconds, 'no_task') }) },
      { services: [makeService(...service)] },
    );
  t.strictSame(evaluate(40, [makeTask('preparing', 50)]), [], 'a first start');
  t.strictSame(evaluate(50, [makeTask('preparing', 60)]), PORT_FAILS, 'that takes too long');
  t.strictSame(evaluate(25, [], 0), PORT_FAILS, 'clients of a service that is scaled to zero');
  const before = makeTask('running', 900, { slot: 2 });
  t.strictSame(
    evaluate(25, [makeTask('running', 9), before], 2),
    PORT_FAILS,
    'a new task that fails',
  );
  t.strictSame(
    evaluate(25, [makeTask('running', 2), before], 2),
    [],
    'a new task since the failures',
  );
  t.strictSame(
    evaluate(25, [before], 1, { updatedAtMs: ago(2) }),
    [],
    'an update since the failures',
  );
});

t.test('status --wait goes on while a change fails its first clients', async (t) => {
  const wait = (outcome: FlowOutcome, updatedSeconds: number) => {
    const services = [
      makeService([makeTask('running', 900)], 1, { updatedAtMs: ago(updatedSeconds) }),
    ];
    const facts = makeFacts({ 2: reporting({ outcomes: failFor(4, outcome) }) }, { services });
    const { problems, pending } = findProblems(facts);
    return findObstacle(buildOverview(facts, problems, pending), false);
  };
  t.equal(wait('denied', 10), 'service web: most of its clients fail');
  t.equal(wait('connected', 10), undefined);
  t.equal(wait('denied', 100), undefined, 'a burst long after the change');
});

t.test('tasks that keep asking in vain for a service are a failure', async (t) => {
  const OLD_S = 9000;
  const service = (name: string, updated = OLD_S, created = OLD_S) =>
    makeService(
      [makeTask('running', 900)],
      1,
      { updatedAtMs: ago(updated), createdAtMs: ago(created) },
      name,
    );
  /** The tasks of `web` ask for `db` for 25 s. It has last resolved `resolvedMs` before. */
  const ask = (
    result: LookupResult,
    resolvedMs: number | undefined,
    ...services: ReturnType<typeof service>[]
  ) => {
    const table = new OutcomeTable('lookup');
    const tally = table.tally('web db');
    if (resolvedMs !== undefined) tally.addLookup('connected', EXPECTED_MS - resolvedMs);
    for (let at = 0; at <= 25; at++) tally.addLookup(result, EXPECTED_MS + 1000 * at);
    const outcomes = reportOutcomes(table.read(EXPECTED_MS + 26_000));
    return list({ 2: reporting({ outcomes }) }, { services }).join();
  };
  const [web, db, FAILS] = [service('web'), service('db'), 'failure names_failing'];
  const ofStack = { ...service('web', 60), labels: { [NAMESPACE_LABEL]: 'shop' } };
  t.equal(ask('unknown', 5000, web), FAILS, 'a removed service');
  t.equal(ask('unknown', 5000, web, db), FAILS, 'one that has left the network');
  t.equal(ask('unknown', undefined, service('web', 60), db), FAILS, 'a client that has left it');
  t.equal(ask('unknown', undefined, ofStack, service('shop_db')), FAILS, 'in a stack');
  t.equal(ask('no_task', undefined, web, db), FAILS, 'a service without an address');
  t.equal(ask('connected', 5000, web, db), '');
  t.equal(ask('unknown', EXPECTED_MS, web), '', 'a service that was removed long ago');
  t.equal(ask('unknown', undefined, service('web', 60)), '', 'a name of no service');
  t.equal(
    ask('unknown', undefined, service('web', 60), service('shop_db')),
    '',
    'of another stack',
  );
  t.equal(ask('unknown', undefined, web, db), '', 'services that have long been apart');
  t.equal(ask('no_task', undefined, web, service('db', 30, 30)), '', 'a service that starts');
  t.equal(ask('unknown', 5000, db), '', 'a removed client');
});

t.test('nodes share what they know of a port', async (t) => {
  const silent = reporting({ outcomes: failFor(25, 'silent', 'vip') });
  const answered = reporting({ outcomes: failFor(9, 'answered') });
  t.strictSame(list({ 2: silent }, OLD), []);
  t.strictSame(list({ 2: silent, 3: answered }, OLD), ['failure service_failing']);
  const denied = reporting({ outcomes: failFor(25, 'denied') });
  t.strictSame(list({ 2: denied }, OLD), PORT_FAILS);
  t.strictSame(list({ 2: denied, 3: reporting({ outcomes: failFor(0, 'admitted') }) }, OLD), []);
  const both = [...failFor(25, 'reset'), ...failFor(25, 'reset', 'vip')];
  t.strictSame(list({ 2: reporting({ outcomes: both }) }, OLD), [
    'failure port_failing < service_failing',
  ]);
});

t.test('requests that wait in the proxy for a hung service are a failure', async (t) => {
  const counts = { '2xx': 0, '3xx': 0, '4xx': 0, '5xx': 0, unanswered: 0 };
  const stall = (stalled: number) =>
    list(
      { 2: reporting({ requests: [{ service: 'web', counts, denied: 0, stalled, latency: [] }] }) },
      OLD,
    );
  t.strictSame([stall(1), stall(3)], [[], ['failure service_failing']]);
});

t.test('a report is valid, and a failing port names its service', async (t) => {
  const outcomes = failFor(100, 'unreachable');
  const ports = [{ key: 'tcp/8080', serviceId: 'web', serviceName: 'web' }];
  t.strictSame([...listUnreachedServices(outcomes, ports)], ['web']);
  t.ok(nodeReport.safeParse(makeReport({ outcomes })).success);
  t.strictSame([...listUnreachedServices(failFor(100, 'denied'), ports)], []);
});

t.test('a policy is a failure if it cuts off most clients', async (t) => {
  const since = { ageMs: 20_000 };
  const flow = { service: 'web', peer: 'a', isOutside: false, text: '', count: 9, since };
  const refusedFlows = [{ ...flow, verdict: 'denied', lastAgeMs: 0 } as const];
  let receiver: Partial<NodeFacts> = reporting({ guardedClients: [] });
  /** Each client is `peer state [seconds since its last flow]`. */
  const evaluate = (accept: string, ...clients: string[]) => {
    const guardedClients = clients.map((text): GuardedClient => {
      const [peer = '', state = '', seconds = 0] = text.split(' ');
      return { service: 'web', peer, port: '80/tcp', state, lastAgeMs: 1000 * Number(seconds) };
    });
    const services = OLD.services.map((one) => ({ ...one, labels: { 'shoal.accept': accept } }));
    return list(
      { 2: reporting({ refusedFlows, guardedClients }), 4: receiver },
      { services },
    )[0]?.split(' ')[0];
  };
  t.equal(evaluate('b', 'a denied', 'a revoked'), 'failure', 'the only client');
  t.equal(evaluate('none', 'a denied', 'a revoked'), 'failure', 'also by none');
  t.equal(evaluate('b', 'a denied', 'a revoked', 'b admitted 900'), 'failure', 'beside a rare one');
  t.equal(evaluate('a:81', 'a denied'), 'failure', 'from the start');
  t.equal(evaluate('none', 'a denied'), 'note', 'a service that wants no clients');
  t.equal(evaluate('b', 'a denied', 'b admitted 3000'), 'note', 'a stranger');
  t.equal(evaluate('b', 'a denied', 'a revoked', 'b admitted'), 'note', 'one of two');
  t.equal(evaluate('b', 'a revoked'), 'note', 'a client that has stopped trying');
  receiver = reporting({});
  t.equal(evaluate('b', 'a denied'), 'note', "the task's node reports no clients");
  receiver = { report: undefined };
  t.equal(evaluate('b', 'a denied'), 'note', "the task's agent is away");
});

t.test('a table is bounded, and keeps the ports that answer', async (t) => {
  const table = new OutcomeTable('vip');
  for (let port = 1; port < 2000; port++) table.tally('web', port).add('unreachable', 0);
  table.tally('web', 80).add('answered', 0);
  for (let port = 2000; port < 4000; port++) table.tally('web', port).add('unreachable', 9);
  t.equal(table.read(9).length, 16);
  t.ok(table.read(9).some(({ port }) => port === 80));
  for (let i = 0; i < 2000; i++) table.tally(`s${i}`).add('connected', 10 + i);
  t.equal(table.read(9).length, 1024);
});
