/** A fault lasts as long as its observed effect. */
import t from 'tap';
import type { FaultRequest, ListedFault } from '../../src/faults/wire/messages.ts';
import { parseFault } from '../../src/faults/wire/syntax.ts';
import type { UserCommand } from '../../src/gameday/commands/spec.ts';
import { exited } from '../../src/gameday/core/command-outcome.ts';
import { FaultEffect } from '../../src/gameday/core/effect.ts';
import { countOperations, explainUntested } from '../../src/gameday/core/exposure.ts';
import { emptyRecording, type FaultRecord } from '../../src/gameday/core/recording.ts';
import { EffectWatch } from '../../src/gameday/effect-watch.ts';
import { RunState } from '../../src/gameday/run-state.ts';
import { parseScenario } from '../../src/gameday/scenario.ts';
import { runChecks } from '../../src/gameday/step-checks.ts';
import type { ScenarioTask } from '../../src/gameday/tasks.ts';
import { faultOf } from './recordings.ts';

const listed = (request: FaultRequest, fields: Partial<ListedFault> = {}) =>
  faultOf(request.fault, 1, { ...parseFault({ for: '30s', ...request }), ...fields }).fault;

const taskOf = (id: string, pid = 1, nodeId = 'n1') =>
  ({
    id,
    pid,
    nodeId,
    name: 'db.1',
    serviceId: 'db',
    program: 'redis',
    hasProcess: true,
    services: ['db'],
    aliases: ['db.1', id],
    terms: ['service:db', 'task:db.1'],
  }) as ScenarioTask;

const otherTask = (service: string, program = 'redis') =>
  ({
    ...taskOf(service),
    name: `${service}.2`,
    serviceId: service,
    program,
    services: [service],
    aliases: [`${service}.2`],
    terms: [`task:${service}.2`],
  }) as ScenarioTask;

type Timeline = (seconds: number) => ScenarioTask[];

/** The first task is gone from the first time on, and the next one is there from the second. */
const replaced =
  (downAt: number, backAt: number, next = taskOf('new')): Timeline =>
  (seconds) => {
    if (seconds >= backAt) return [next];
    return seconds < downAt ? [taskOf('old')] : [];
  };

t.test('the window is the time for which the tasks were seen affected', async (t) => {
  const moved = replaced(3, 8, taskOf('new', 1, 'n2'));
  const cases: [string, ListedFault, Timeline, number[]][] = [
    ['restarted', listed({ fault: 'kill task:db.1' }), replaced(1, 6), [0, 5]],
    ['never restarted', listed({ fault: 'kill task:db.1' }), replaced(1, 99), [0, 30]],
    [
      'back in place',
      listed({ fault: 'kill task:db.1' }),
      replaced(0, 2, taskOf('old', 2)),
      [0, 1],
    ],
    ['flapping', listed({ fault: 'kill task:db.1', flap: '5s' }), replaced(1, 6), [0, 30]],
    ['back before it', listed({ fault: 'kill task:db.1', after: '9s' }), replaced(1, 6), [9, 39]],
    ['unhealthy', listed({ fault: 'pause service:db' }), replaced(12, 17), [0, 16]],
    ['only paused', listed({ fault: 'pause service:db' }), replaced(99, 99), [0, 30]],
    ['slow to stop', listed({ fault: 'stop task:db.1' }), replaced(10, 30), [10, 30]],
    ['never stopped', listed({ fault: 'stop task:db.1' }), replaced(99, 99), [30, 30]],
    ['released early', listed({ fault: 'crash task:db.1' }), replaced(1, 9), [1, 8]],
    ['followed', listed({ fault: 'partition task:db.1' }), moved, [0, 30]],
    ['escaped', listed({ fault: 'partition task:db.1' }, { warnings: ['n2'] }), moved, [0, 7]],
  ];
  for (const [name, fault, timeline, expected] of cases) {
    const effect = new FaultEffect(fault, 0, [taskOf('old')]);
    for (let seconds = 0; seconds < 60; seconds++)
      effect.observeTasks({ fromMs: seconds * 1000, toMs: seconds * 1000 }, timeline(seconds));
    const { fromMs, toMs } = effect.window();
    t.strictSame([fromMs / 1000, toMs / 1000], expected, name);
  }
});

t.test('a removed fault ends when it was last listed', async (t) => {
  const windowOf = (isListed: (atMs: number) => boolean) => {
    const effect = new FaultEffect(listed({ fault: 'partition a-b' }), 0, []);
    for (let atMs = 0; atMs < 60_000; atMs += 100)
      effect.observeFaults({ fromMs: atMs, toMs: atMs + 50 }, isListed(atMs) ? ['f'] : []);
    return [effect.window().toMs, effect.end?.reason];
  };
  t.strictSame(
    windowOf((atMs) => atMs <= 4000),
    [4000, 'it was removed'],
  );
  t.strictSame(
    windowOf((atMs) => atMs < 29_800),
    [30_000, undefined],
    'the nodes start earlier',
  );
  t.strictSame(
    windowOf(() => false),
    [30_000, undefined],
    'applied by the runner',
  );
});

/** Runs one check on a virtual clock. The manager is asked whenever time passes. */
async function check(
  fault: string,
  keys: object,
  timeline: Timeline,
  worksAt: (s: number) => boolean,
  others = [otherTask('db')],
  isStrict = false,
) {
  const steps = [{ fault, for: '30s', checks: [{ run: 'x', within: '25s', ...keys }] }];
  const step = parseScenario({ steps }, 'x', {}).steps[0]!;
  let nowMs = 0;
  const state = new RunState(new AbortController().signal, () => {});
  state.now = () => nowMs;
  const running = [taskOf('old'), ...others];
  const sources = { tasks: async () => timeline(nowMs / 1000), faultIds: async () => ['f'] };
  const watch = new EffectWatch(
    state,
    sources,
    [{ fault: listed({ fault }), nodeIds: [] }],
    running,
  );
  state.sleep = async (ms) => {
    nowMs += Math.max(1, ms);
    await watch.observeTasks();
  };
  const runner = {
    closeIdleShells() {},
    choose: ({ place }: UserCommand) => (place === 'host' ? undefined : timeline(nowMs / 1000)[0]),
    run: async () => ({
      ...exited(Number(!worksAt(nowMs / 1000)), { stdout: '', stderr: '' }),
      place: 'here',
    }),
  };
  await runChecks({ state, runner, isStrict }, { step, startMs: 0, watch, running });
  return { ...state.recording.checks[0]!, seconds: nowMs / 1000, warnings: [...state.warnings] };
}

t.test('a check does not pass because the task has returned', async (t) => {
  const [kill, returns] = ['kill task:db.1', replaced(0, 5)];
  const late = await check(kill, {}, returns, (s) => s >= 5);
  t.match(late, {
    verdict: 'outlived',
    detail: /when db.1 was restarted/,
    remedy: /'crash task:db.1' or 'stop task:db.1'/,
  });
  const cases: [string, string, object, Timeline, (s: number) => boolean, string][] = [
    ['a real failover', kill, {}, returns, (s) => s >= 2, 'passed'],
    ['serving before the manager knows', kill, {}, returns, (s) => s >= 4.7, 'outlived'],
    ['any replica of the service', kill, { in: 'db' }, returns, (s) => s >= 5, 'outlived'],
    ['a check of its return', kill, { in: 'db.1' }, returns, (s) => s >= 7, 'passed'],
    [
      'the same by side',
      kill,
      { in: 'db', side: 'first' },
      replaced(0.1, 5),
      (s) => s >= 7,
      'passed',
    ],
    ['a late failure', kill, { must: 'fail', after: '9s' }, returns, () => false, 'outlived'],
    ['a replaced paused task', 'pause task:db.1', {}, replaced(9, 14), (s) => s >= 14, 'outlived'],
    ['a slow failover', 'stop task:db.1', {}, replaced(1, 30), (s) => s >= 20, 'passed'],
    [
      'served while stopping',
      'stop task:db.1',
      { within: '9s' },
      replaced(8, 30),
      (s) => s < 8,
      'failed',
    ],
    ['never stopped', 'stop task:db.1', {}, replaced(99, 99), () => true, 'outlived'],
  ];
  for (const [name, fault, keys, timeline, worksAt, verdict] of cases)
    t.equal((await check(fault, keys, timeline, worksAt)).verdict, verdict, name);
  const hopeless = await check(kill, {}, returns, () => false);
  t.ok(hopeless.seconds < 7, 'is not repeated after the return');
});

t.test('a check tests the recovery if no replica could take over', async (t) => {
  const client = otherTask('client');
  const cases: [string, string, ScenarioTask[], boolean, string, number][] = [
    ['in the only replica', 'db', [client], true, 'passed', 0],
    ['in a client', 'client', [client, otherTask('web', 'nginx')], false, 'passed', 1],
    ['the same with safe', 'client', [client], true, 'outlived', 0],
    ['a second replica', 'client', [client, otherTask('db')], false, 'outlived', 0],
    ['a second server', 'client', [client, otherTask('standby')], false, 'outlived', 0],
  ];
  for (const [name, place, others, isStrict, ...expected] of cases) {
    const { verdict, warnings } = await check(
      'kill task:db.1',
      { in: place },
      replaced(0, 5),
      (s) => s >= 7,
      others,
      isStrict,
    );
    t.strictSame([verdict, warnings.length], expected, name);
  }
});

t.test('operations count within the window, but a brief crash is still a test', async (t) => {
  const recording = emptyRecording();
  recording.requests.push({ atMs: 9000, tookMs: 1, node: '' });
  const explain = (fault: string, fields: Partial<FaultRecord>) => {
    const record = { step: 0, fault: listed({ fault }), fromMs: 0, toMs: 1000, ...fields };
    const operations = countOperations(recording, record);
    t.equal(operations.other.request, 0);
    return explainUntested(recording, { ...record, operations });
  };
  t.equal(explain('kill task:db.1', { plannedToMs: 10_000 }), undefined);
  t.match(explain('kill task:db.1', { plannedToMs: 5000 }), /no operation ran/);
  t.match(explain('pause task:db.1', { plannedToMs: 10_000 }), /no operation ran/);
  t.match(explain('stop task:db.1', { fromMs: 1000 }), /not seen down/);
});
