/** A scenario passes only on evidence: from settled reads, from the right side, and from faults that the application felt. */
import { setTimeout as delay } from 'node:timers/promises';
import t from 'tap';
import { mergeParts } from '../../src/faults/core/listing.ts';
import { Schedule } from '../../src/faults/core/schedule.ts';
import { isOwnPacket, readDestination } from '../../src/faults/wire/packet.ts';
import { runCheck } from '../../src/gameday/commands/checks.ts';
import { auditWrites } from '../../src/gameday/commands/final-read.ts';
import { Reader } from '../../src/gameday/commands/reader.ts';
import { awaitRounds } from '../../src/gameday/commands/rounds.ts';
import { runSetup } from '../../src/gameday/commands/setup.ts';
import { confirmAcrossPartition, onItsSide } from '../../src/gameday/commands/sides.ts';
import { parseCheck, type UserCommand } from '../../src/gameday/commands/spec.ts';
import { SuppliedVariables } from '../../src/gameday/commands/variables.ts';
import { measureAssertion } from '../../src/gameday/core/assertions.ts';
import { exited } from '../../src/gameday/core/command-outcome.ts';
import {
  countOperations,
  effectOnApplication,
  explainUntested,
} from '../../src/gameday/core/exposure.ts';
import type { Absence } from '../../src/gameday/core/members.ts';
import { emptyRecording } from '../../src/gameday/core/recording.ts';
import { WriteLedger } from '../../src/gameday/core/write-ledger.ts';
import { summarizeRun } from '../../src/gameday/findings.ts';
import { pageMarkdown } from '../../src/gameday/markdown.ts';
import { reportPage } from '../../src/gameday/report.ts';
import { RunState } from '../../src/gameday/run-state.ts';
import { parseScenario } from '../../src/gameday/scenario.ts';
import type { ScenarioTask } from '../../src/gameday/tasks.ts';
import { describeEvidence } from '../../src/gameday/text-report.ts';
import { evaluateRun } from '../../src/gameday/verdicts.ts';
import { compactHistory } from '../../src/lab/core/history.ts';
import { faultOf, outcomeOf, recordingOf } from './recordings.ts';

const TASKS = [1, 2, 3].map(
  (slot) =>
    ({
      id: `${slot}`,
      name: `db.${slot}`,
      nodeId: `n${slot}`,
      terms: ['service:db', `task:db.${slot}`],
    }) as ScenarioTask,
);
const scenarioOf = (keys: object) => parseScenario({ steps: [{ wait: '1s' }], ...keys }, 'x', {});

/** Returns a command's output, or `false` if it fails. */
type Application = (task: string, seconds: number, command: string) => string | false;

/** Three replicas on a virtual clock. */
function simulate(application: Application) {
  let nowMs = 10;
  const state = new RunState(new AbortController().signal, () => {});
  state.now = () => nowMs;
  state.sleep = async (ms) => {
    // Real time never stands still, so a deadline always passes.
    nowMs += Math.max(1, ms);
  };
  const choose = ({ target }: UserCommand, turn: number) => {
    const tasks = TASKS.filter(({ name }) => target === 'db' || target.split(',').includes(name));
    return tasks[turn % tasks.length];
  };
  const run = async ({ text }: UserCommand, task: ScenarioTask | undefined) => {
    const stdout = task && application(task.name, nowMs / 1000, text);
    const code = stdout === undefined ? 127 : Number(stdout === false);
    return { ...exited(code, { stdout: stdout || '', stderr: '' }), place: `in ${task?.name}` };
  };
  return { state, runner: { choose, run } };
}

function startReader(read: object, application: Application, options: object = {}) {
  const context = simulate(application);
  const { writes, supplied } = scenarioOf({
    variables: { leader: { in: 'db', run: 'leader' } },
    writes: { in: 'db', run: 'add {value}', read: { run: 'list', ...read } },
  });
  const ledger = new WriteLedger(1);
  const variables = new SuppliedVariables(supplied, context);
  const reader = new Reader(context, {
    ...writes!,
    ...options,
    variables,
    ledger,
    clusterOf: () => ['db'],
  });
  /** Acknowledges the values 1 and 2, and ends the run. */
  const finish = async (members?: Parameters<typeof auditWrites>[4]) => {
    for (const value of [1, 2])
      ledger.addWrite({ value, place: 'in db.1', startMs: 0, endMs: 1, outcome: 'ok' });
    const audit = await auditWrites(context.state, writes!, reader, ledger, members);
    return { ...recordingOf('x'), audit, history: ledger.history };
  };
  return { ...context, reader, finish };
}

t.test('the final reads continue until the results have settled', async (t) => {
  const deposed: Application = (task, seconds, command) => {
    if (command === 'leader') return seconds < 20 ? 'db.1' : 'db.2';
    return task === 'db.1' && seconds < 20 ? '1 2' : '1';
  };
  // Lost writes, diverged replicas, seconds of reading, and warnings.
  const cases: [string, object, Application, (number | undefined)[]][] = [
    ['correct', {}, () => '1 2', [0, 0, 15, 0]],
    ['a shorter wait', { settle: '2s' }, () => '1 2', [0, 0, 2, 0]],
    ['a deposed primary', { in: '{leader}' }, deposed, [1, 0, 30, 0]],
    ['one client of it', { in: 'db.1' }, (_, s) => (s < 10 ? '1 2' : '1'), [1, undefined, 30, 0]],
    ['eventually consistent', {}, (_, s) => (s < 25 ? '1' : '1 2'), [0, 0, 30, 0]],
    ['a stuck replica', {}, (task) => (task === 'db.3' ? '1' : '1 2'), [0, 1, 30, 0]],
    ['an arbiter', {}, (task) => task !== 'db.1' && '1 2', [0, 0, 15, 0]],
    ['a replica dies', {}, (task, s) => (task !== 'db.1' || s < 3) && '1 2', [0, undefined, 30, 1]],
    [
      'in the last round',
      {},
      (task, s) => (s < 30 ? (task === 'db.3' ? '1' : '1 2') : task !== 'db.1' && '1 2'),
      [0, undefined, 32, 1],
    ],
    [
      'one failed read',
      {},
      (task, s) => (s < 30 ? '1' : (task !== 'db.1' || s > 31) && '1 2'),
      [0, 0, 31, 0],
    ],
    ['a single read', { rate: 0 }, () => '1 2', [0, undefined, 0, 0]],
  ];
  for (const [name, read, application, expected] of cases) {
    const { state, finish } = startReader(read, application);
    const recording = await finish();
    const diverged = measureAssertion(recording)['replicas.diverged'];
    t.strictSame(
      [recording.audit.lost.length, diverged, Math.floor(state.now() / 1000), state.warnings.size],
      expected,
      name,
    );
  }
});

t.test('a final read passes if its last command does, whatever it lacks', async (t) => {
  const finalRead = async (application: Application) => {
    const { state, finish } = startReader({ in: 'db.1' }, application);
    const { audit } = await finish();
    return [
      state.recording.checks[0]?.verdict,
      state.recording.checks[0]?.detail,
      !audit.inconclusive,
    ];
  };
  t.strictSame(await finalRead(() => '1 2'), ['passed', 'exit code 0', true]);
  t.strictSame(await finalRead(() => '2'), ['passed', 'exit code 0', true]);
  t.strictSame(await finalRead((_, s) => s < 1 && '1 2'), ['failed', 'exit code 1', false]);
});

t.test('a failover is no finding if only the leader can be read', async (t) => {
  // The deposed leader, which lacks a value, steps down before or during the final reads.
  for (const stepDownAt of [1, 3]) {
    const { state, reader, finish } = startReader({ in: '{leader}' }, (task, s, command) => {
      if (command === 'leader') return s < 1 ? 'db.1' : 'db.2';
      return task === 'db.1' ? s < stepDownAt && '1' : task === 'db.2' && s >= 1 && '1 2';
    });
    await reader.refreshVariables();
    await reader.findReadable();
    await state.sleep(1000);
    const { audit } = await finish();
    t.strictSame(
      [audit.unreadable, audit.finalPlaces, [...state.warnings]],
      [undefined, ['in db.2'], []],
    );
    t.notOk(audit.anomalies?.some(({ kind }) => kind === 'diverged'));
    t.equal(Math.floor(state.now() / 1000), stepDownAt + 15, 'it only waits to settle');
  }
});

t.test('a member without a task has no final read, unless it may be missing', async (t) => {
  const absent = [{ name: 'db.3', reason: 'is gone', isRunning: false, isFinal: true } as Absence];
  for (const toleratesLoss of [false, true]) {
    const { state, runner, reader, finish } = startReader({}, () => '1 2');
    await reader.findReadable();
    runner.choose = (_, turn) => TASKS[turn % 2];
    const recording = await finish({ absent, isExcused: () => toleratesLoss });
    t.strictSame(recording.audit.unreadable, toleratesLoss ? undefined : ['in db.3']);
    t.equal(measureAssertion(recording)['replicas.diverged'], toleratesLoss ? 0 : undefined);
    t.equal(Math.floor(state.now() / 1000), 15, 'nothing waits for it');
  }
});

t.test('replicas do not agree if one of them never recovers', async (t) => {
  const scenario = scenarioOf({
    writes: { in: 'db', run: '{value}', read: { run: 'list' } },
    expect: ['replicas.diverged == 0'],
  });
  for (const [name, isReadable, passed] of [
    ['broken by the first fault', (s: number) => s < 1, false],
    ['slow to recover', (s: number) => s < 1 || s > 25, true],
    ['an arbiter', () => false, true],
  ] as const) {
    const { state, reader, finish } = startReader(
      {},
      (task, s) => (task !== 'db.3' || isReadable(s)) && '1 2',
    );
    await reader.findReadable();
    await state.sleep(1000);
    const recording = await finish();
    const { verdicts } = evaluateRun({
      scenario,
      steps: [],
      recording,
      watchesTasks: false,
      isComplete: true,
    });
    const verdict = verdicts.find(({ assertion }) => assertion.startsWith('replicas'));
    t.equal(verdict?.passed, passed, name);
    for (const text of [verdict?.reason ?? '', summarizeRun([outcomeOf({ recording })], {}).text])
      t.equal(text.includes('no final read succeeded in db.3'), !passed, text);
  }
});

t.test('a total loss is blamed on the read only if that never printed a value', async (t) => {
  const scenario = scenarioOf({ writes: { run: '{value}', read: { run: 'list' } } });
  for (const lossSeconds of [0, 5]) {
    const recording = await startReader({}, (_, s) => (s < lossSeconds ? '1 2' : '')).finish();
    const { verdicts } = evaluateRun({
      scenario,
      steps: [],
      recording,
      watchesTasks: false,
      isComplete: true,
    });
    t.equal(verdicts.at(-1)?.reason?.includes('check that it prints'), lossSeconds === 0);
  }
});

t.test('reads run during the steps, whatever is asserted, unless their rate is 0', async (t) => {
  let reads = 0;
  const count = () => `${++reads}`;
  const atEnd = startReader({ rate: 0 }, () => '1 2');
  const usual = startReader({}, count);
  const stops = [atEnd.reader.start(), usual.reader.start()];
  for (let waitedMs = 0; reads === 0 && waitedMs < 10_000; waitedMs += 5) await delay(5);
  await Promise.all(stops.map((stop) => stop()));
  t.ok(reads > 0, 'with the default rate, and no assertion about reads');
  await atEnd.state.sleep(1000);
  const stepsEndMs = atEnd.state.now();
  const { history } = await atEnd.finish();
  t.notOk(history.some(({ kind, startMs }) => kind === 'read' && startMs < stepsEndMs));
});

t.test('a pass of reads.stale alone warns of dirty reads', async (t) => {
  const ledger = new WriteLedger(1);
  const at = (startMs: number) => ({ place: 'in db.1', startMs, endMs: startMs + 1 });
  ledger.addWrite({ ...at(0), value: 1, outcome: 'ok' });
  ledger.addWrite({ ...at(2), value: 2, outcome: 'failed' });
  ledger.addWrite({ ...at(4), value: 3, outcome: 'failed' });
  ledger.addRead({ ...at(10), outcome: 'ok' }, '1 2 3');
  ledger.addRead({ ...at(90_000), outcome: 'ok' }, '1 3');
  const { history } = ledger;
  const writes = [{ atMs: 0, tookMs: 1, node: '' }];
  const recording = { ...recordingOf('x'), audit: ledger.audit('in db.1', []), history, writes };
  for (const [metrics, failed, isWarned] of [
    [['reads.stale'], [], true],
    [['reads.stale', 'reads.dirty'], ['reads.dirty == 0'], false],
    [['writes.failed.stored'], ['writes.failed.stored == 0'], false],
  ] as const) {
    const scenario = scenarioOf({
      writes: { run: '{value}', read: { run: 'list' } },
      expect: metrics.map((metric) => `${metric} == 0`),
    });
    const run = { scenario, steps: [], recording, watchesTasks: false, isComplete: true };
    const { verdicts, warnings, measurements } = evaluateRun(run);
    t.has(measurements, { 'reads.dirty': 1, 'writes.failed.stored': 1, 'reads.stale': 0 });
    t.strictSame(
      verdicts.flatMap(({ passed, assertion }) => (passed ? [] : assertion)),
      failed,
    );
    t.equal(warnings.join().includes('not linearizable'), isWarned);
  }
  t.match(summarizeRun([outcomeOf({ recording })], {}).text, /no assertion covers 1 dirty read$/);
  t.equal(measureAssertion({ ...recording, history: history.slice(-1) })['reads.dirty'], undefined);
});

t.test('a cancelled read is recorded only if a fault had blocked it', async (t) => {
  for (const faults of [[], [faultOf('x', 1)]]) {
    let stopped: Promise<unknown> | undefined;
    const { state, reader, finish } = startReader({ in: 'db.1', rate: 100 }, () => {
      if (stopped) return '1 2';
      stopped = stop();
      return false;
    });
    state.recording.faults.push(...faults);
    const stop = reader.start();
    while (stopped === undefined) await delay(5);
    await stopped;
    t.equal(
      (await finish()).history.filter(({ outcome }) => outcome !== 'ok').length,
      faults.length,
    );
  }
});

t.test('a checked fault lasts until each replica has been written, and then read', async (t) => {
  const operations = compactHistory(
    (
      [
        ['write', 'b', 0],
        ['write', 'a', 100],
        ['read', 'a', 200],
        ['read', 'b', 200],
        ['write', 'b', 1000],
        ['read', 'a', 1500],
        ['read', 'b', 2000],
      ] as const
    ).map(([kind, place, startMs], value) => ({
      kind,
      place,
      startMs,
      endMs: startMs + 1,
      outcome: 'ok',
      value,
      values: [],
    })),
  );
  for (const [name, metric, read, faultEndMs, endMs] of [
    ['stale reads', 'reads.stale', 2, 60_000, 2010],
    ['the template', 'faults.untested', 2, 60_000, 2010],
    ['no reads', 'faults.untested', 0, 60_000, 1010],
    ['a blocked replica', 'reads.stale', 3, 60_000, 5010],
    ['the upper bound', 'reads.stale', 2, 500, 500],
    ['only lost writes', 'writes.lost', 2, 60_000, 2010],
  ] as const) {
    const { state } = simulate(() => '');
    const scenario = scenarioOf({
      writes: { run: '{value}', read: { run: 'list' } },
      expect: [`${metric} == 0`],
    });
    const ledger = {
      get history() {
        return operations.filter((one) => one.endMs <= state.now());
      },
    };
    await awaitRounds(state, scenario, ledger, { write: 2, read }, faultEndMs);
    t.equal(state.now(), endMs, name);
  }
});

t.test('a read that drains a queue runs only at the end', async (t) => {
  for (const [outputs, isRepeatable] of [
    [['7', '', '8', '9'], false],
    [['7', '7'], true],
    [['7', '', '7 8'], true],
    [['', '', '', '7'], true],
    [[false, false, false, false], true],
    [['7', false, false, false], true],
  ] as [(string | false)[], boolean][]) {
    const name = outputs.join();
    const { reader, finish } = startReader({}, () => outputs.shift() ?? '1 2');
    await reader.prepare();
    t.equal(reader.isRepeatable, isRepeatable, name);
    t.strictSame((await finish()).audit.anomalies, []);
  }
});

t.test('a report proves each anomaly, and a pass names those that nobody asserted', async (t) => {
  const recording = await startReader({}, (task, s) =>
    task === 'db.2' && s < 3 ? '1' : '1 2',
  ).finish();
  const outcome = outcomeOf({ recording });
  t.has(outcome.measurements, {
    'reads.stale': 3,
    'reads.staleness': 2009,
    'writes.duplicated': 0,
  });
  t.equal(measureAssertion(recording, recording.steps[0])['reads.stale'], 1);
  t.equal(measureAssertion({ ...recording, history: [] })['reads.stale'], undefined);
  t.match(summarizeRun([outcome], {}).text, /, but no assertion covers 3 stale reads$/);
  t.match(
    describeEvidence(outcome).join(),
    /3 stale reads .* acknowledged 2\n.* lacks 2 after 2.01s/,
  );
  t.match(
    pageMarkdown(reportPage([outcome], [], '')),
    '| 2.0 | proof: read in db.2 | lacks 2 after',
  );
});

t.test("the last step's assertions cover the final reads", async (t) => {
  const recording = await startReader({}, (_, s) => (s > 12 ? '1 2 2' : '1 2')).finish();
  t.strictSame(
    recording.steps.map((step) => measureAssertion(recording, step)['writes.duplicated']),
    [0, 1],
  );
});

t.test('a crash before the first acknowledged write is flagged', async (t) => {
  const recording = await startReader({}, () => '1 2').finish();
  const counts = { write: 1, read: 0, request: 0, command: 0 };
  const kill = {
    ...faultOf('x', 1, { effect: { kind: 'kill' } }),
    operations: { first: counts, other: counts },
  };
  t.match(explainUntested(recording, { ...kill, fromMs: 0 }), /nothing to lose/);
  t.equal(explainUntested(recording, kill), undefined);
});

const between = (...sides: string[][]) => ({
  fault: faultOf('x', 1, { between: { sides, isOneWay: false } }).fault,
  nodeIds: [],
});
const ISOLATED = between(['task:db.1'], []);
const checkOf = (keys: object) =>
  parseCheck({ run: 'x', in: 'db', must: 'succeed', within: '9s', ...keys }, '');

t.test('a check can name a side', async (t) => {
  const context = simulate(() => false);
  const ofNode = { fault: faultOf('x', 1).fault, nodeIds: ['n2'] };
  const loss = {
    fault: faultOf('x', 1, { effect: { kind: 'loss', share: 1 } }).fault,
    nodeIds: ['n3'],
  };
  for (const [side, faults, target] of [
    ['first', [ISOLATED], 'db.1'],
    ['other', [ISOLATED, loss], 'db.2,db.3'],
    ['other', [ISOLATED, ofNode], 'db.3'],
    ['first', [loss], 'db.3'],
    [undefined, [ISOLATED], 'db'],
  ] as const)
    t.equal(onItsSide(context, checkOf({ side }), faults).command.target, target);
  const nowhere = onItsSide(context, checkOf({ side: 'other', must: 'fail' }), [
    between(['service:db'], []),
  ]);
  t.equal((await runCheck(context, nowhere, Infinity)).verdict, 'not-run');
});

t.test('an isolated replica does not end its own partition', async (t) => {
  for (const [keys, fault, failoverSeconds, expected] of [
    [{}, ISOLATED, 5, ['in db.2', 5, 0]],
    [{}, between(['task:db.2', 'task:db.3'], ['task:db.1']), 5, ['in db.2', 5, 0]],
    [{}, ISOLATED, Infinity, ['in db.1', 9, 1]],
    [{}, between(['task:db.3'], []), 5, ['in db.1', 0, 0]],
    [{ in: 'db.1' }, ISOLATED, 5, ['in db.1', 0, 0]],
    [{ side: 'first' }, ISOLATED, 5, ['in db.1', 0, 0]],
  ] as const) {
    const context = simulate((task, s) => (task === 'db.1' || s > failoverSeconds) && '');
    const { state } = context;
    const check = checkOf(keys);
    const first = await runCheck(context, check, Infinity);
    const { verdict, place } = await confirmAcrossPartition(
      context,
      check,
      first,
      [fault],
      Infinity,
    );
    t.strictSame(
      [verdict, place, Math.floor(state.now() / 1000), state.warnings.size],
      ['passed', ...expected],
    );
  }
});

t.test('setup commands run in order, each until it succeeds', async (t) => {
  const done: string[] = [];
  const context = simulate(
    (task, s, command) => s > 1 && command !== 'c' && `${done.push(`${command} ${task}`)}`,
  );
  const { setup } = scenarioOf({
    setup: [
      { run: 'a', in: 'db.2' },
      { run: 'b', in: ['db.1', 'db.3'], replicas: 'all' },
      { run: 'c', in: 'db' },
      { run: 'd', in: 'db' },
    ],
  });
  await t.rejects(
    runSetup(context, setup, new SuppliedVariables(new Map(), context)),
    /setup command 'c' did not succeed/,
  );
  t.strictSame(done, ['a db.2', 'b db.1', 'b db.3']);
});

t.test('a fault that misses the application is flagged, with the form that hits it', async (t) => {
  const { affected, ...ofAgent } = faultOf('x', 9).fault;
  for (const [fields, tasks, reason] of [
    [{ effect: { kind: 'kill' } }, ['db.1'], /agent.*use 'kill task:db.1'/],
    [{ effect: { kind: 'pause' } }, ['db.1', 'db.2'], /use 'pause task:db.1,task:db.2'/],
    [{ effect: { kind: 'clock', ms: 1 } }, ['db.1'], /no fault changes a task's clock/],
    [{ effect: { kind: 'reboot' } }, [], /no task was running there/],
    [{ effect: { kind: 'reboot' } }, ['db.1'], undefined],
    [{ affected: { ...affected!, applicationCount: 0 } }, [], /only Shoal's own packets/],
    [{ affected: { ...affected!, applicationCount: 1 } }, [], undefined],
  ] as const) {
    const fault = { ...ofAgent, ...fields };
    const record = {
      ...faultOf('x', 0),
      fault,
      tasks,
      application: effectOnApplication(fault, tasks.length),
    };
    const recording = { ...recordingOf('x'), faults: [record] };
    record.operations = countOperations(recording, record);
    const outcome = outcomeOf({ recording });
    t.match(explainUntested(recording, record) ?? '', reason ?? /^$/);
    t.equal(outcome.measurements['faults.untested'], reason ? 1 : 0);
    t.equal(summarizeRun([outcome], {}).text.includes('DID NOT TOUCH'), Boolean(reason));
    t.equal(
      describeEvidence(outcome).join().includes('unsynced writes survive'),
      fault.effect.kind === 'reboot',
    );
  }
});

t.test('operations are counted for each side, and a fault without any is flagged', async (t) => {
  for (const [place, startMs, endMs, expected] of [
    ['in db.1', 2200, 2300, [1, 0, false]],
    ['in db.2', 3400, 3600, [0, 1, false]],
    ['in db.1', 2000, 3600, [1, 0, false]],
    ['in db.1', 2000, 2200, [0, 0, true]],
    ['in db.1', 3500, 3600, [0, 0, true]],
  ] as const) {
    const history = compactHistory([
      { kind: 'write', value: 1, outcome: 'ok', place, startMs, endMs },
    ]);
    const fault = { ...faultOf('x', 1), firstSide: ['in db.1'] };
    const recording = { ...emptyRecording(), history, faults: [fault] };
    fault.operations = countOperations(recording, fault);
    const { first, other } = fault.operations;
    t.strictSame(
      [
        first.write,
        other.write,
        summarizeRun([outcomeOf({ recording })], {}).text.includes('NO LOAD'),
      ],
      expected,
    );
  }
});

t.test("Shoal's own packets are counted separately", async (t) => {
  const { fault } = faultOf('x', 0);
  const schedule = new Schedule();
  schedule.prepare([{ fault, isSubject: false, targets: [] }], 0);
  schedule.step({ op: 'start', ids: [fault.id] }, 0);
  for (const [name, protocol, sourcePort, port, firstByte, isOwn] of [
    ['VXLAN', 17, 50_000, 4789, 0x08, false],
    ['encrypted VXLAN', 17, 50_000, 4789, 0x53, false],
    ['a task on the host', 6, 50_000, 5432, 0, false],
    ['a path probe', 17, 4789, 4789, 0x50, true],
    ['a reply of a manager', 6, 2377, 50_000, 0, true],
    ['an ICMP error', 1, 771, 1, 0, true],
  ] as const)
    for (const [version, protocolAt, headerBytes] of [
      [0x45, 9, 20],
      [0x60, 6, 40],
    ] as const) {
      const packet = Buffer.alloc(80);
      packet[0] = version;
      packet[protocolAt] = protocol;
      packet.writeUInt16BE(sourcePort, headerBytes);
      packet.writeUInt16BE(port, headerBytes + 2);
      packet[headerBytes + 8] = firstByte;
      t.equal(
        isOwnPacket(packet, 0, readDestination(packet, 0)!, { data: 4789, agent: [2377] }),
        isOwn,
        name,
      );
      schedule.count(fault.id, 1, isOwn);
    }
  const active = schedule.parts(1);
  schedule.step({ op: 'end', ids: [fault.id] }, 2);
  for (const parts of [active, schedule.ended])
    t.has(mergeParts([['a', parts]])[0]?.affected, { count: 12, applicationCount: 6 });
});
