import { once } from 'node:events';
import t from 'tap';
import type { ListedFault } from '../../src/faults/wire/messages.ts';
import { perReplica, runCheck } from '../../src/gameday/commands/checks.ts';
import { CommandLoad } from '../../src/gameday/commands/command-load.ts';
import { auditWrites } from '../../src/gameday/commands/final-read.ts';
import { Reader } from '../../src/gameday/commands/reader.ts';
import { parseCheck, parseCommand, type UserCommand } from '../../src/gameday/commands/spec.ts';
import { extractValue, SuppliedVariables } from '../../src/gameday/commands/variables.ts';
import { measureUnderFaults } from '../../src/gameday/core/assertions.ts';
import {
  type CommandOutcome,
  exited,
  timedOut,
  withLastLine,
  withoutResult,
} from '../../src/gameday/core/command-outcome.ts';
import { WriteLedger } from '../../src/gameday/core/write-ledger.ts';
import { RunState } from '../../src/gameday/run-state.ts';
import { parseScenario } from '../../src/gameday/scenario.ts';
import { LogExcerpt } from '../../src/gameday/task-logs.ts';
import type { ScenarioTask } from '../../src/gameday/tasks.ts';
import { evaluateRun } from '../../src/gameday/verdicts.ts';
import { until } from '../support/until.ts';

const exit = (code: number, stdout = '') => exited(code, { stdout, stderr: '' });
const TIMEOUT = timedOut(1000, exit(0));
const STEP = {
  text: 'x',
  fromMs: 0,
  startMs: 0,
  toMs: 9,
  healedMs: 1,
  bands: [],
  rebooted: [],
  waits: [],
};
const scenarioOf = (keys: object) => parseScenario({ steps: [{ wait: '1s' }], ...keys }, 'x', {});

/** Each command takes a virtual second, and the last outcome repeats. */
function scripted(...outcomes: CommandOutcome[]) {
  let nowMs = 0;
  const state = new RunState(new AbortController().signal, () => {});
  state.now = () => nowMs;
  state.sleep = async (ms) => {
    nowMs += Math.max(0, ms);
  };
  const ran: string[] = [];
  const run = async ({ text }: UserCommand) => {
    nowMs += 1000;
    return { ...(outcomes[ran.push(text) - 1] ?? outcomes.at(-1)!), place: 'here' };
  };
  return { state, ran, runner: { choose: () => undefined, run } };
}

t.test('a check passes only on evidence from within its fault', async (t) => {
  for (const [must, within, outcomes, faultEndMs, verdict] of [
    ['succeed', undefined, [exit(0)], Infinity, 'passed'],
    ['succeed', undefined, [exit(1), exit(0)], Infinity, 'failed'],
    ['succeed', undefined, [TIMEOUT], Infinity, 'failed'],
    ['succeed', undefined, [exit(0)], 999, 'outlived'],
    ['succeed', '5s', [exit(127), exit(1), exit(0)], 4000, 'passed'],
    ['succeed', '3s', [exit(1), exit(1), exit(0)], 9000, 'failed'],
    ['succeed', '5s', [exit(1), exit(1), exit(0)], 3000, 'outlived'],
    ['fail', undefined, [exit(1)], 1001, 'passed'],
    ['fail', undefined, [TIMEOUT], 1001, 'passed'],
    ['fail', undefined, [TIMEOUT], 999, 'outlived'],
    ['fail', undefined, [exit(1)], -1, 'outlived'],
    ['fail', undefined, [exit(0)], Infinity, 'failed'],
    ['fail', undefined, [exit(137)], Infinity, 'not-run'],
    ['fail', undefined, [withoutResult('unknown', '')], Infinity, 'not-run'],
    ['fail', '5s', [exit(127)], Infinity, 'not-run'],
    ['fail', '5s', [exit(0), exit(1)], Infinity, 'passed'],
  ] as const) {
    const check = parseCheck({ run: 'x', must, within }, '');
    const record = await runCheck(scripted(...outcomes), check, faultEndMs);
    t.equal(
      record.verdict,
      verdict,
      `${record.requirement}: ${record.detail}, until ${faultEndMs}`,
    );
  }
});

t.test('a check that must fail does so on every replica', async (t) => {
  const { state, runner } = scripted();
  const choose = (_: unknown, turn: number) =>
    ({ id: `${turn % 3}`, name: `db.${(turn % 3) + 1}` }) as ScenarioTask;
  for (const [must, replicas, targets] of [
    ['fail', undefined, 'db.1 db.2 db.3'],
    ['fail', 'any', 'db'],
    ['succeed', undefined, 'db'],
    ['succeed', 'all', 'db.1 db.2 db.3'],
  ] as const) {
    const check = parseCheck({ run: 'x', in: 'db', must, replicas }, '');
    const checks = perReplica({ state, runner: { ...runner, choose } }, check);
    t.equal(checks.map(({ command }) => command.target).join(' '), targets);
    t.strictSame(perReplica({ state, runner }, check), [check], 'no task is not a pass');
  }
});

t.test('a mistyped variable in a check that must fail gives a warning', async (t) => {
  const context = scripted(exit(1));
  for (const run of ['ping {laeder}', "curl -w %{http_code} db | awk '{print}'"])
    await runCheck(context, parseCheck({ run, must: 'fail' }, ''), Infinity);
  t.match([...context.state.warnings].join('\n'), /^\{laeder\} is not a variable.*$/);
});

t.test('only a plain word becomes a value', async (t) => {
  for (const word of ['db-2', 'app_db.2', '192.0.2.1:80', '2001:db8::1', 'http://db/a'])
    t.equal(extractValue(` ${word}\r\n`, undefined), word);
  const unsafe = [...' \n\t;&|<>()$`\\"\'*?[]{}#~!=,\0'].map((char) => `a${char}b`);
  for (const match of [undefined, '^.*$'])
    t.strictSame(
      [...unsafe, '', '-f', 'a-service:b', 'a'.repeat(256)].filter(
        (text) => extractValue(text, match) === text,
      ),
      [],
    );
  t.equal(extractValue('a, false\r\nb, true\r\nc, true', '^(\\w+), true$'), 'b');
  t.equal(extractValue('port 80', '\\d+'), '80');
});

t.test('a variable is retried until it has a value, after those that it uses', async (t) => {
  const { supplied } = scenarioOf({ variables: { id: { run: 'id' }, host: { run: 'host {id}' } } });
  const context = scripted(exit(1, 'no'), exit(0), exit(0, '7'), exit(0, 'db7'), exit(0, 'a b'));
  const variables = new SuppliedVariables(supplied, context);
  await variables.refresh(['host', 'id', 'other']);
  t.strictSame(context.ran, ['id', 'id', 'id', 'host 7']);
  t.equal(variables.values.get('host'), 'db7');
  await t.rejects(variables.refresh(['id']), /\{id\} got no value within 30s \(here: .*a b\)/);
});

t.test('no lost write passes only with an acknowledged write and a read', async (t) => {
  const scenario = scenarioOf({ writes: { run: 'add {value}', read: { run: 'list' } } });
  for (const [acknowledged, reads, measured, reason] of [
    [[11, 12], [exit(0, '["k11",12]')], '0'],
    [[11], [exit(0, '11 21 22')], '0'],
    [[11, 12], [exit(1), exit(0, '11'), exit(0, '11\r\n12')], '0'],
    [[11, 12], [exit(0, '11 112 120')], '1', 'the final read lacks 1 of 2 acknowledged writes'],
    [[], [exit(0, '21')], 'not measured', 'no write was acknowledged'],
    [[11], [exit(1, '11')], 'not measured', 'the final read failed (exit code 1: 11)'],
  ] as const) {
    const [context, ledger] = [scripted(...reads), new WriteLedger(1)];
    const { recording } = context.state;
    const write = { atMs: 1, tookMs: 1, place: '', node: '', startMs: 1, endMs: 2 };
    ledger.addWrite({ ...write, value: 21, outcome: 'failed' });
    ledger.addWrite({ ...write, value: 22, outcome: 'unknown' });
    for (const value of acknowledged) {
      ledger.addWrite({ ...write, value, outcome: 'ok' });
      recording.writes.push(write);
    }
    const variables = new SuppliedVariables(new Map(), context);
    const reader = new Reader(context, {
      ...scenario.writes!,
      variables,
      ledger,
      clusterOf: () => [],
    });
    recording.audit = await auditWrites(context.state, scenario.writes!, reader, ledger);
    t.strictSame(
      evaluateRun({ scenario, steps: [], recording, watchesTasks: true, isComplete: true })
        .verdicts,
      [{ assertion: 'writes.lost == 0', measured, passed: !reason, ...(reason && { reason }) }],
    );
  }
});

t.test('successes outside a fault, and slow ones, do not hide an outage', async (t) => {
  const measure = (...times: [number, number][]) => {
    const { recording } = scripted().state;
    for (const [atMs, tookMs] of times)
      recording.writes.push({ atMs, tookMs, node: '', isCommand: true });
    const measured = measureUnderFaults(recording, { fromMs: 0, toMs: 9000 }, [
      { fromMs: 1000, toMs: 4000 },
    ]);
    return ['total', 'acknowledged', 'outage'].map((name) => measured[`writes.${name}`]);
  };
  t.strictSame(measure([500, 10], [1100, 3000], [4200, 10]), [1, 0, 3000], 'the only client hangs');
  t.strictSame(
    measure([1100, 3000], [1900, 10], [2700, 10], [3400, 10]),
    [4, 3, 0],
    'another one is served',
  );
  t.strictSame(measure([1100, 10], [3300, 10]), [2, 2, 0], 'a low rate is no outage');
});

t.test('warns if the load reaches an isolated service through its published port', async (t) => {
  const scenario = scenarioOf({ compose: 'c', load: { service: 'web' } });
  for (const [sides, count] of [
    [[['service:app_web'], []], 1],
    [[['task:app_web.2'], []], 1],
    [[['service:app_db'], []], 0],
    [[['service:app_web'], ['service:app_db']], 0],
  ] as [string[][], number][]) {
    const { recording } = scripted().state;
    recording.requests.push({ atMs: 0, tookMs: 1, node: '' });
    recording.faults.push({
      step: 0,
      fromMs: 0,
      toMs: 1,
      fault: { text: '', effect: { kind: 'partition' }, between: { sides } } as ListedFault,
    });
    const { warnings } = evaluateRun({
      scenario,
      steps: [],
      recording,
      watchesTasks: true,
      isComplete: true,
    });
    t.equal(warnings.length, count, sides.join('|'));
  }
});

t.test('a summary quotes the line with the error', async (t) => {
  for (const output of ['a\nrefused\n\tIs it running?', ' 0 0\r 0 0\rrefused', ' refused'])
    t.equal(withLastLine('failed', output), 'failed: refused');
});

t.test('a fault without effect fails a compose scenario, and is otherwise a warning', async (t) => {
  for (const [keys, affected, results, warningCount] of [
    [{ compose: 'c' }, { count: 0 }, [false], 0],
    [{ compose: 'c' }, { count: 0, isPartial: true }, [false], 0],
    [{ compose: 'c' }, { count: 1, isPartial: true }, [], 0],
    [{ compose: 'c' }, undefined, [], 0],
    [{ compose: 'c', expect: ['faults.missed <= 1'] }, { count: 0 }, [true], 1],
    [{}, { count: 0 }, [], 1],
    [{ expect: ['faults.missed == 0'] }, { count: 0 }, [false], 1],
    [{ expect: ['faults.missed == 0'] }, undefined, [false], 0],
  ] as const) {
    const { recording } = scripted().state;
    recording.steps.push(STEP);
    recording.faults.push({
      step: 0,
      fromMs: 0,
      toMs: 1,
      fault: { effect: { kind: 'partition' }, affected } as ListedFault,
    });
    const { verdicts, warnings } = evaluateRun({
      scenario: scenarioOf(keys),
      steps: [],
      recording,
      watchesTasks: true,
      isComplete: true,
    });
    t.strictSame(
      [verdicts.map(({ passed }) => passed), warnings.length],
      [results, warningCount],
      JSON.stringify([keys, affected]),
    );
  }
});

t.test(
  'a hanging command is not started again, and its missed turns count as failures',
  async (t) => {
    const { state, ran } = scripted();
    const hang = new AbortController();
    let turns = 0;
    const run = async ({ text }: UserCommand) => {
      if (ran.push(text) > 1) await once(hang.signal, 'abort');
      return { ...(hang.signal.aborted ? TIMEOUT : exit(0)), place: '' };
    };
    const samples = state.recording.requests;
    const load = new CommandLoad(
      { state, runner: { choose: () => void turns++, run } },
      {
        command: parseCommand({ run: 'add {value}' }, ''),
        rate: 100,
        variables: new Map(),
        firstValue: 7,
        samples,
      },
    );
    state.start();
    const stop = load.start();
    await until('the second command hangs', 60_000, () => ran.length > 1);
    const seen = turns;
    await until('more turns pass', 60_000, () => turns > seen + 5);
    t.equal(load.problem, undefined);
    load.requireSuccess();
    hang.abort();
    await stop();
    t.strictSame(ran, ['add 7', 'add 8']);
    t.ok(samples.filter(({ error }) => error).length > 5);
    t.ok(load.problem, 'an earlier success does not show recovery');
  },
);

t.test('a log excerpt keeps both ends of the lines near a failure', async (t) => {
  const excerpt = new LogExcerpt([{ fromMs: 100_000, toMs: 300_000 }], 0);
  for (let second = 0; second < 400; second++) {
    excerpt.append(new Date(1000 * second).toISOString());
    excerpt.append(` ${second}${second === 96 ? 'x'.repeat(9999) : ''}\r\n\nno time\n`);
  }
  const { lines, omitted } = excerpt;
  t.strictSame(
    [lines[0], lines.at(-1)?.text, lines.length, omitted],
    [{ atMs: 95_000, text: '95' }, '305', 100, 111],
  );
  t.ok(lines[1]!.text.length <= 500);
});
