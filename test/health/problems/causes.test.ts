/** Outages of a site with a database: which problem comes first, and which commands its remedy may name. */

import t from 'tap';
import { findProblems } from '../../../src/features/problems.ts';
import { reportDependencies } from '../../../src/health/problems/core/dependencies.ts';
import type {
  Facts,
  NodeFacts,
  NodeReport,
  Problem,
  ServiceFacts,
} from '../../../src/health/problems/index.ts';
import {
  type FlowKind,
  type FlowOutcome,
  OutcomeTable,
  packPort,
} from '../../../src/model/outcomes.ts';
import type { ServiceDependency } from '../../../src/model/releases.ts';
import {
  NAMESPACE_LABEL,
  type ServiceObject,
  type ServiceSpec,
  type TaskObject,
} from '../../../src/model/service-model.ts';
import type { NetworkId, NodeId } from '../../../src/model/swarm-model.ts';
import { writeObstacle } from '../../../src/model/task-reasons.ts';
import { statusOf } from '../../control/support.ts';
import { findCommands } from '../../support/remedies.ts';
import { ago, down, makeFacts, makeService, makeTask, reporting } from './facts.ts';

const RUNNING = makeTask('running', 900);
const BASE = (makeService([]).stored as ServiceObject).spec;
const specWith = (
  container: Partial<ServiceSpec['task']['container']>,
  task = {},
): ServiceSpec => ({
  ...BASE,
  task: { ...BASE.task, ...task, container: { ...BASE.task.container, ...container } },
});
const STATEFUL = specWith({ mounts: [{ type: 'volume', source: 'data', target: '/data' }] });
const ATTACHED = specWith({}, { networks: [{ target: 'net' as NetworkId, aliases: ['sql'] }] });
const service = (name: string, stored: Partial<ServiceObject> = {}, tasks = [RUNNING]) =>
  makeService(
    tasks.map((task) => ({ ...task, id: `${name}-${task.id}` }) as TaskObject),
    new Set(tasks.map(({ slot }) => slot)).size,
    stored,
    name,
  );
const [APP, DB] = [service('app'), service('db')];
const dependencies: ServiceDependency[] = [['app', 'db']];
const crashes = (error: string) => [
  makeTask('failed', 13, { error }),
  makeTask('failed', 7, { error }),
  makeTask('ready', 6),
];
const EXIT = 'task: non-zero exit (1)';
const LOGS = 'shoal service logs --tail 20 app';
const FORCE = 'shoal service update --force app';
const ROLLBACK = 'shoal service rollback app';

/** Returns the outcomes of a port that used to answer, and has had only `outcome` for 30 s. */
function fails(
  subject: string,
  outcome: FlowOutcome,
  way: FlowKind = 'name',
  port = way === 'vip' ? packPort('tcp', 80) : 0,
) {
  const table = new OutcomeTable(way);
  for (const one of ['connected', 'answered'] as const) table.tally(subject, port).add(one, 0);
  for (let at = 100; at <= 130; at++) table.tally(subject, port).add(outcome, 1000 * at);
  return table.read(131_000);
}
const ERRORS = fails('app', 'error');

const find = (
  services: ServiceFacts[],
  report: Partial<NodeReport> = {},
  more: Partial<Facts> = {},
) =>
  findProblems(
    makeFacts(
      { 4: reporting(report) },
      { services, labelled: [{ scope: 'network', id: 'net', name: 'back', labels: {} }], ...more },
    ),
  ).problems;
const brief = (problems: Problem[]) =>
  problems.map(
    ({ severity, code, object, causedBy }) =>
      `${severity} ${code} ${object.name}${causedBy ? ` <- ${causedBy.object.name}` : ''}`,
  );
const commands = (problems: Problem[]) => problems.map(({ remedy }) => findCommands(remedy));

t.test('the failing dependency comes first, and its symptoms point to it', async (t) => {
  const outcomes = [...fails('app', 'silent'), ...fails('db', 'silent', 'vip')];
  const linked = ['failure service_failing db', 'failure service_failing app <- db'];
  const unlinked = ['failure service_failing app', 'failure service_failing db'];
  const observed = find([APP, DB], { outcomes, dependencies });
  t.strictSame(brief(observed), linked);
  t.strictSame(commands(observed), [
    ['shoal service logs --tail 20 db', 'shoal service update --force db'],
    [LOGS],
  ]);
  t.strictSame(
    brief(find([APP, DB], { outcomes }, { dependsOn: dependencies })),
    linked,
    'declared',
  );
  t.strictSame(brief(find([APP, DB], { outcomes })), unlinked, 'unrelated services');
  t.strictSame(
    brief(find([APP, DB], { outcomes, dependencies }, { dependsOn: [['db', 'app']] })),
    unlinked,
    'a cycle',
  );
  const chain = find(
    [service('a'), APP, DB],
    { outcomes: [...outcomes, ...fails('a', 'error')], dependencies },
    { dependsOn: [['a', 'app']] },
  );
  t.strictSame(brief(chain), linked.toSpliced(1, 0, 'failure service_failing a <- db'), 'a chain');
});

t.test('a dependency is blamed only for what its outage can cause', async (t) => {
  const stopped = service('db', {}, []);
  const report = { outcomes: fails('db', 'no_task', 'vip'), dependencies };
  const causeOf = (...all: Parameters<typeof find>) =>
    find(...all)
      .filter(({ object }) => object.name === 'app')
      .map(({ causedBy }) => causedBy?.code);
  t.strictSame(causeOf([service('app', {}, crashes(EXIT)), stopped], report), ['service_failing']);
  t.strictSame(causeOf([service('app', {}, crashes('No such image: x')), stopped], report), [
    undefined,
  ]);
  const degraded = service('db', {}, [...crashes(EXIT), makeTask('running', 900, { slot: 2 })]);
  t.strictSame(causeOf([APP, degraded], { outcomes: ERRORS, dependencies }), [undefined]);
  const blocked = fails('db', 'blocked', 'port', packPort('tcp', 8080));
  t.strictSame(causeOf([APP, DB], { outcomes: [...ERRORS, ...blocked], dependencies }), [
    undefined,
  ]);
});

t.test('a node reports the services that tasks have recently looked up', async (t) => {
  const services = [{ ...APP, labels: { [NAMESPACE_LABEL]: 'shop' } }, DB, service('shop_db')];
  const lookups = ['app db', 'app none', 'gone db'].flatMap((one) =>
    fails(one, 'connected', 'lookup'),
  );
  t.strictSame(
    reportDependencies(services, lookups, [
      ['a', 'b'],
      ['a', 'b'],
    ]),
    [
      ['app', 'shop_db'],
      ['a', 'b'],
    ],
  );
});

t.test('a database that has left the network gets the command that brings it back', async (t) => {
  const services = [service('app', { spec: ATTACHED }), service('db', { previousSpec: ATTACHED })];
  const problems = find(services, {
    outcomes: [...ERRORS, ...fails('app db', 'unreachable', 'lookup')],
  });
  t.strictSame(brief(problems), [
    'failure names_failing app',
    'failure service_failing app <- app',
  ]);
  t.strictSame(commands(problems), [
    ['shoal service update --network-add name=back,alias=sql db'],
    [LOGS],
  ]);
});

t.test('OOM kills explain errors, unless they are rare and old', async (t) => {
  const kills = (name: string, count: number) =>
    brief(
      find([APP, DB], {
        outcomes: ERRORS,
        dependencies,
        oomKills: [{ task: `${name}-${RUNNING.id}`, count, withinMs: 500_000 }],
      }),
    );
  for (const name of ['app', 'db'])
    t.strictSame(kills(name, 20), [
      `failure processes_killed ${name}`,
      `failure service_failing app <- ${name}`,
    ]);
  t.strictSame(kills('app', 1), ['failure service_failing app', 'warning processes_killed app']);
});

t.test('a restart is suggested only for a hang that nothing else explains', async (t) => {
  const outcomes = fails('app', 'silent');
  t.strictSame(commands(find([APP], { outcomes })), [[LOGS, FORCE]]);
  t.strictSame(commands(find([APP], { outcomes: ERRORS })), [[LOGS]]);
  const waiting = find([APP, DB], { outcomes, dependencies });
  t.strictSame(commands(waiting), [[LOGS]]);
  t.match(waiting[0]?.remedy, 'app may be waiting for db');
});

t.test('a rollback is suggested only for a recent change of tasks without data', async (t) => {
  const previousSpec = specWith({ image: 'old' });
  const cases: Record<string, [Partial<ServiceObject>, boolean]> = {
    'a new image': [{}, true],
    'a day ago': [{ updatedAtMs: ago(86_400) }, false],
    'paused for a day': [{ updatedAtMs: ago(86_400), updateStatus: statusOf('paused') }, true],
    'a new label': [{ previousSpec: { ...BASE, labels: { a: 'b' } } }, false],
    'a forced restart': [{ previousSpec: specWith({}, { forceUpdate: 7 }) }, false],
    'a rollback': [{ updateStatus: statusOf('rollback_completed') }, false],
    "a stack's rollback": [{ isReturning: true }, false],
    'a writable volume': [{ spec: STATEFUL }, false],
  };
  for (const [name, [stored, isSuggested]] of Object.entries(cases))
    t.strictSame(
      commands(find([service('app', { previousSpec, ...stored })], { outcomes: ERRORS }))[0],
      isSuggested ? [LOGS, ROLLBACK] : [LOGS],
      name,
    );
  const withStore = [service('app', { previousSpec }), service('db', { spec: STATEFUL })];
  t.match(
    find(withStore, { outcomes: ERRORS, dependencies })[0]?.remedy,
    /only if it has not migrated the data in db$/,
  );
});

t.test('a client of a removed virtual IP is restarted only once the name resolves', async (t) => {
  const stale = (ageMs: number, ...others: ServiceFacts[]) =>
    commands(
      find([APP, ...others], {
        staleAddresses: [
          {
            task: `app-${RUNNING.id}`,
            server: 'db',
            network: 'net',
            address: '10.0.1.2',
            since: { ageMs },
          },
        ],
      }),
    );
  t.strictSame(stale(7_200_000, service('db', { spec: ATTACHED })), [[FORCE]]);
  t.strictSame(stale(60_000, DB), [[]], 'on another network');
  t.strictSame(stale(60_000), [[]], 'removed');
  t.strictSame(stale(7_200_000), [], 'removed on purpose');
});

t.test('a UDP target port that no task has bound', async (t) => {
  const udp = {
    protocol: 'udp',
    publishedPort: 8082,
    targetPort: 81,
    publishMode: 'ingress',
  } as const;
  const silent = fails('app', 'silent', 'port', packPort('udp', 8082)).map((one) => ({
    ...one,
    seen: [],
  }));
  const evaluate = (
    ports: ServiceFacts['ports'],
    listensOn: number[],
    outcomes: typeof silent = [],
  ) =>
    commands(
      find([{ ...APP, ports }], {
        outcomes,
        unboundUdpTasks: [{ service: 'app', listensOn, since: { ageMs: 60_000 } }],
      }),
    );
  const republish = [
    ['shoal service update --publish-rm 8082:81/udp --publish-add 8082:80/udp app'],
  ];
  t.strictSame(evaluate([udp], [80]), republish);
  t.strictSame(evaluate([udp, ...APP.ports], [80], silent), republish);
  t.strictSame(evaluate([udp, ...APP.ports], [80]), [], 'an optional port without clients');
  t.strictSame(evaluate([udp], [40_000]), [], "a client's socket");
  t.strictSame(evaluate([udp], [81], silent), [], 'a receiver that never replies');
});

t.test('a standby need not listen while another replica does', async (t) => {
  const services = [service('app', {}, [RUNNING, makeTask('running', 900, { slot: 2, node: 5 })])];
  const report = { deafTasks: [{ service: 'app', listensOn: [9100], since: { ageMs: 900_000 } }] };
  t.strictSame(find(services, report), []);
  const both = makeFacts({ 4: reporting(report), 5: reporting(report) }, { services });
  t.strictSame(brief(findProblems(both).problems), ['failure wrong_target_port tcp/8080']);
});

t.test('a worker that exits with 0 is healthy between its runs', async (t) => {
  const worker = (runSeconds: number, delaySeconds: number, waitedSeconds: number) => {
    const spec = { restart: { condition: 'any', delayMs: 1000 * delaySeconds } } as const;
    const run = (ended: number) =>
      makeTask('complete', ended + runSeconds, { spec, endedAtMs: ago(ended) });
    const next = makeTask('ready', waitedSeconds, {
      spec,
      desiredState: 'ready',
      startsAtMs: ago(waitedSeconds - delaySeconds),
    });
    const tasks = [run(waitedSeconds + runSeconds + delaySeconds), run(waitedSeconds), next];
    return find([{ ...service('app', {}, tasks), ports: [] }]);
  };
  t.strictSame(worker(15, 5, 3), []);
  t.strictSame(worker(0.1, 3600, 3000), [], 'an hourly script');
  t.strictSame(brief(worker(15, 5, 60)), ['failure tasks_missing app'], 'the next run is overdue');
  t.strictSame(brief(worker(0.1, 5, 3)), ['warning tasks_crashing app'], 'it may have forked');
  t.notMatch(worker(0.1, 5, 3)[0]?.remedy, 'on-failure');
});

t.test("an overdue task is listed with its node's whole remedy", async (t) => {
  const fix = 'wait and '.repeat(50);
  const remedy = `${fix}; to continue anyway, run 'shoal service update --continue-anyway app'; to go back, run '${ROLLBACK}'`;
  const report = {
    symptom: 'starting',
    previous: 'none',
    ageMs: 130_000,
    erringMs: 0,
    lack: 'port 80 is closed',
    ports: 'no port',
    fix,
  } as const;
  const overdue = makeTask('starting', 130, {
    serviceName: 'app',
    status: { state: 'starting', atMs: ago(10), message: 'starting', overdue: report },
    ruling: { decision: 'alone', canRollBack: true },
  });
  const list = (...tasks: TaskObject[]) =>
    find([service('app', {}, tasks)]).map((one) => [one.severity, one.code, one.remedy]);
  t.strictSame(list(overdue), [['failure', 'tasks_missing', remedy]]);
  t.strictSame(list(overdue, { ...RUNNING, specVersion: 0 }), [
    ['warning', 'update_paused', remedy],
  ]);
  t.strictSame(list(makeTask('starting', 130), RUNNING), []);
});

t.test('an update that waits for an agent is not to be rolled back', async (t) => {
  const updateStatus = statusOf('paused', { awaitedNodes: ['n5'] });
  const problems = find([service('app', { updateStatus, previousSpec: STATEFUL })]);
  t.strictSame(
    problems.map(({ summary }) => summary),
    ['the update of app waits for the agent on node5'],
  );
  t.notMatch(problems[0]?.remedy, 'rollback');
});

t.test('a standby may fail its check while another replica passes', async (t) => {
  const serving = { tcp: [], udp: [], standbyPorts: [80] };
  const standby = makeTask('running', 900, { slot: 2, status: { ...RUNNING.status, serving } });
  const evaluate = (...tasks: TaskObject[]) =>
    brief(find([service('app', {}, tasks)], { failingTasks: [`app-${standby.id}`] }));
  t.strictSame(
    [evaluate(RUNNING, standby), evaluate(standby)],
    [[], ['failure tasks_unhealthy app']],
  );
});

t.test('the remedy of a task without a node names its obstacle', async (t) => {
  const advise = (...obstacles: string[]) => {
    const error = `no suitable node (${obstacles.join('; ')})`;
    return find([service('app', {}, [makeTask('pending', 60, { error })])])[0]?.remedy;
  };
  const share = writeObstacle('share', { name: '/srv/data' })(1);
  const constraints = writeObstacle('constraints')(2);
  t.match(advise(share), /^mount the share /);
  t.match(advise(constraints, share), /^mount the share /);
  t.match(advise(constraints), /--constraint-rm/);
  t.match(advise(writeObstacle('plugin')(3)), /^install and enable the plugin/);
  t.match(advise(writeObstacle('platform')(3)), /^use an image that is built for/);
  t.match(advise(writeObstacle('sharedVolumes')(3)), /shoal service scale app=N/);
  t.match(advise(writeObstacle('hostPort')(3)), /app=N', or publish another port/);
  const error = `no suitable node (${writeObstacle('resources')(3)})`;
  const app = service('app', {}, [makeTask('pending', 60, { error })]);
  t.match(find([app])[0]?.remedy, /--reserve-cpu 0/);
  const generic = [{ kind: 'discrete', name: 'ssd', value: 1 }];
  const stored = structuredClone(app.stored);
  Object.assign(stored?.spec.task ?? {}, { resources: { reservations: { generic } } });
  t.match(find([{ ...app, ...(stored && { stored }) }])[0]?.remedy, /generic resources/);
  t.match(advise(writeObstacle('unavailable')(3)), /^add a node, or make one available/);
});

t.test('a single writer is no longer listed as held once the hold is overridden', async (t) => {
  const isListed = (db: ServiceFacts) => {
    const node = { ...down(90), isForwarding: true, keptServices: ['db'] };
    const { problems } = findProblems(makeFacts({ 4: node }, { services: [db] }));
    return problems.some(({ evidence }) =>
      evidence.some((line) => line.startsWith('held on node4')),
    );
  };
  const stopping = makeTask('running', 900, { desiredState: 'shutdown' });
  t.ok(isListed(DB));
  t.notOk(isListed(service('db', {}, [stopping, makeTask('running', 5, { node: 5 })])));
  t.ok(isListed({ ...DB, stored: undefined, tasks: [] }), 'a worker knows only the entry');
});

t.test('an override stays in the remedy when its problem is the effect of another', async (t) => {
  const advise = (node: Partial<NodeFacts>, services: ServiceFacts[]) => {
    const { problems } = findProblems(makeFacts({ 4: node }, { services }));
    return problems.map(({ code, remedy }) => `${code}: ${remedy}`).join('\n');
  };
  const agentless = { ...down(90), isForwarding: true, keptServices: ['db'] };
  const cutOff = { since: { ageMs: 90_000 }, error: 'ETIMEDOUT' };
  const blocked = { ...agentless, isGossiping: true, ...reporting({ cutOff }) };
  t.match(
    advise(blocked, [DB]),
    /^no_manager: .*held on node4 \(db\).*--continue-anyway SERVICE'$/,
  );
  t.notMatch(advise({ ...blocked, keptServices: [] }, [DB]), /--continue-anyway/);
  t.equal(advise(agentless, [DB]).split('--continue-anyway').length, 2, 'it is not repeated');

  const waiting = (name: string, spec = BASE) => {
    const verdict = { state: 'held' } as const;
    const awaitedNodes = ['n4' as NodeId];
    const updateStatus = { state: 'paused', message: '', verdict, awaitedNodes } as const;
    return service(name, { spec, updateStatus }, [makeTask('running', 900, { node: 5 })]);
  };
  t.match(
    advise(agentless, [waiting('app')]),
    /^agent_down: .*app is urgent, run 'shoal service update --continue-anyway app'[^\n]*$/,
  );
  t.match(
    advise(agentless, [waiting('app', STATEFUL)]),
    /stop its tasks on node4, if any, and run/,
  );
  const many = Array.from({ length: 50 }, (_, i) => waiting(`app${i}`));
  t.equal(advise(agentless, many).split('is urgent').length, 4, 'only three are named');
});
