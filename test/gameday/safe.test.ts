/** `expect: safe`, and the members that a scenario requires without it. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { planCompose } from '../../src/gameday/compose-plan.ts';
import {
  classifyWrite,
  exited,
  RejectionTally,
  timedOut,
  withoutResult,
} from '../../src/gameday/core/command-outcome.ts';
import { emptyRecording, type Recording } from '../../src/gameday/core/recording.ts';
import { WriteLedger } from '../../src/gameday/core/write-ledger.ts';
import { allowsMissing, parseScenario } from '../../src/gameday/scenario.ts';
import { evaluateRun } from '../../src/gameday/verdicts.ts';
import { scratch } from '../e2e/support/lab.ts';
import { checkOf, faultOf, recordingOf } from './recordings.ts';

const WRITES = { in: 'db', run: 'add {value}', read: { run: 'list' } };
const scenarioOf = (keys: object) =>
  parseScenario({ steps: [{ wait: '1s' }], expect: 'safe', ...keys }, 'x', {});

function judge(keys: object, fields: Partial<Recording>, isComplete = true) {
  const recording = { ...emptyRecording(), members: [{ name: 'db.1', downtime: [] }], ...fields };
  const scenario = scenarioOf({ compose: 'c', ...keys });
  const { verdicts } = evaluateRun({
    scenario,
    steps: [],
    recording,
    watchesTasks: true,
    isComplete,
  });
  return {
    asserted: verdicts.map(({ assertion }) => assertion.split(' ')[0]),
    failed: verdicts.flatMap(({ assertion, passed, reason }) =>
      passed ? [] : `${assertion}: ${reason}`,
    ),
  };
}

t.test('safe asserts what the scenario can observe', async (t) => {
  const metricsOf = (keys: object) =>
    scenarioOf(keys)
      .expect.map(({ metric }) => metric)
      .join(' ');
  const ofMembers = 'members.missing exits.unexplained';
  const ofValues = 'writes.duplicated reads.unexpected';
  const cases: [object, string][] = [
    [{ compose: 'c' }, `${ofMembers} faults.untested`],
    [{}, `writes.lost ${ofMembers} faults.missed`],
    [
      { writes: WRITES },
      `writes.lost reads.dirty ${ofValues} ${ofMembers} replicas.diverged faults.untested`,
    ],
    [
      { writes: { ...WRITES, in: undefined, rejected: 22 } },
      `writes.lost reads.dirty writes.failed.stored ${ofValues} ${ofMembers} faults.untested`,
    ],
    [
      { writes: { ...WRITES, read: { run: 'pop', rate: 0 } } },
      `writes.lost ${ofValues} ${ofMembers} faults.untested`,
    ],
  ];
  for (const [keys, metrics] of cases) {
    t.equal(metricsOf(keys), metrics);
    t.equal(metricsOf({ ...keys, expect: ['safe', 'safe'] }), metrics);
  }
  t.strictSame(
    scenarioOf({ compose: 'c', expect: ['exits.unexplained <= 1', 'safe'] }).expect.map(
      ({ text }) => text,
    ),
    ['members.missing == 0', 'faults.untested == 0', 'exits.unexplained <= 1'],
    'an own limit replaces its part',
  );
  for (const expect of ['safe', ['members.missing == 0']])
    t.throws(() => scenarioOf({ steps: [{ wait: '1s', expect }] }), /is about the whole run/);
  t.throws(() => scenarioOf({ expect: 'save' }), /write for example 'safe'/);
});

t.test('safe accepts what a correct application shows', async (t) => {
  /** Value 1 is acknowledged and 2 fails. Each replica is read during the steps, and at the end. */
  const run = (reads: Record<string, [early: string, final: string]>, writes: object = WRITES) => {
    const ledger = new WriteLedger(1);
    for (const [value, outcome] of [
      [1, 'ok'],
      [2, 'failed'],
    ] as const)
      ledger.addWrite({
        value,
        outcome,
        place: 'a',
        startMs: 2000,
        endMs: value === 1 ? 2001 : 4000,
      });
    for (const [place, listings] of Object.entries(reads))
      for (const [i, listing] of listings.entries())
        ledger.addRead(
          { place, startMs: 3000 + i * 9000, endMs: 3001 + i * 9000, outcome: 'ok' },
          listing,
        );
    const { steps } = recordingOf('x');
    const samples = [{ atMs: 2000, tookMs: 1, node: '' }];
    const { failed } = judge(
      { writes },
      { steps, writes: samples, audit: ledger.audit('a', []), history: ledger.history },
    );
    return failed.map((text) => text.split(' ')[0]);
  };
  t.strictSame(run({ a: ['1', '1'] }), [], 'one readable replica');
  t.strictSame(run({ a: ['1', '1'], b: ['', '1'] }), [], 'a lagging replica');
  t.strictSame(run({ a: ['1', '1 2'] }), [], "a write that outlived its client's timeout");
  t.strictSame(run({ a: ['1', '1 2'] }, { ...WRITES, rejected: 1 }), ['writes.failed.stored']);
  t.strictSame(run({ a: ['1', ''] }), ['writes.lost']);
  t.strictSame(run({ a: ['1 2', '1'] }), ['reads.dirty']);
  t.strictSame(run({ a: ['1', '1 1'] }), ['writes.duplicated']);
  t.strictSame(run({ a: ['1', '1 7'] }), ['reads.unexpected']);
  t.strictSame(run({ a: ['1', '1'], b: ['', ''] }), ['replicas.diverged']);
  t.strictSame(
    judge({ writes: WRITES }, { audit: new WriteLedger(1).inconclusive('no read') }).failed,
    ['writes.lost == 0: no read'],
    'without evidence it fails, and says so once',
  );
  t.strictSame(judge({}, {}), { asserted: ['members.missing', 'exits.unexplained'], failed: [] });
});

t.test('a member that died fails a scenario, unless it says otherwise', async (t) => {
  const members = [
    { name: 'db.3', downtime: [], missing: 'is not restarted' },
    { name: 'db.1', downtime: [] },
  ];
  const exit = { atMs: 1, task: 'db.3', exitCode: 134, log: ['starting', 'panic: bad log'] };
  const writes = [{ atMs: 0, tookMs: 1, node: '', task: 'db.1' }];
  const died = { members, writes, exits: [exit, exit] };
  const killed = { members, exits: [{ ...exit, cause: 'kill task:db.3' }] };
  const missing = 'members.missing == 0: db.3 is not restarted';
  const crashed = 'exits.unexplained == 0: db.3 ended (exit code 134): panic: bad log';
  t.strictSame(judge({ expect: [] }, died).failed, [missing]);
  t.strictSame(judge({ expect: [] }, killed).asserted, [], 'on purpose');
  t.strictSame(
    judge({ expect: [] }, { exits: [exit] }).asserted,
    [],
    'a crash alone is only reported',
  );
  const fails = (fields: Partial<Recording>) =>
    judge({ expect: [] }, { ...died, ...fields }).failed.length > 0;
  const checks = [{ ...checkOf('./failover.sh', 'passed'), fromMs: 0, toMs: 9 }];
  for (const exitCode of [0, 130, 143])
    t.notOk(fails({ exits: [{ ...exit, exitCode }] }), 'it was asked to stop');
  const exits = [{ ...exit, exitCode: 137 }];
  t.strictSame(
    [fails({ exits }), fails({ exits, checks }), fails({ checks })],
    [true, false, true],
    'a script may have killed it',
  );
  t.notOk(fails({ writes: [] }), 'a helper that the scenario never touched');
  t.strictSame(judge({ expect: ['members.missing <= 1'] }, died).failed, []);
  t.strictSame(judge({}, died).failed, [missing, crashed]);
  t.strictSame(judge({}, died, false).failed, [missing, crashed], 'also if the run stopped');
  t.strictSame(judge({}, killed).failed, [missing]);
  t.strictSame(judge({ expect: ['safe', 'members.missing == 1'] }, killed).failed, []);
  t.match(judge({ expect: 'members.missing == 0' }, { members: [] }).failed, [
    /no service is watched/,
  ]);
  for (const [limit, isAllowed] of [
    ['== 0', false],
    ['< 1', false],
    ['<= 1', true],
    ['== 2', true],
    ['< 2', true],
    ['> 0', true],
  ] as const)
    t.equal(allowsMissing(scenarioOf({ expect: `members.missing ${limit}` })), isAllowed, limit);
});

t.test('only the failures that the scenario names are rejections', async (t) => {
  const classify = (rejected: unknown, code: number, stderr = '') =>
    classifyWrite(
      exited(code, { stdout: '', stderr }),
      scenarioOf({ writes: { ...WRITES, rejected } }).writes?.rejected,
    );
  t.equal(classify(undefined, 28), 'failed');
  t.strictSame(
    [0, 7, 22, 28].map((code) => classify([7, '22'], code)),
    ['ok', 'failed', 'failed', 'unknown'],
  );
  t.strictSame(
    [22, 28].map((code) => classify('22', code)),
    ['failed', 'unknown'],
  );
  t.equal(classify('^(x)?READONLY|OOM', 1, 'warning\nREADONLY replica'), 'failed');
  t.equal(classify('READONLY', 1, 'timed out'), 'unknown');
  t.equal(classify('READONLY', 0, 'READONLY'), 'ok');
  t.equal(classifyWrite(timedOut(1, { stdout: 'READONLY', stderr: '' }), 'READONLY'), 'unknown');
  t.equal(classifyWrite(withoutResult('not-started', 'no task'), 'READONLY'), 'failed');
  t.equal(classify('7, 22', 22), 'failed', 'a list without brackets');
  const warn = (rejection: string | undefined, ...outputs: string[]) => {
    const tally = new RejectionTally(rejection);
    tally.classify(withoutResult('not-started', 'no task'));
    for (const stdout of outputs) tally.classify(exited(1, { stdout, stderr: '' }));
    return tally.warnings.join();
  };
  t.match(warn('full', 'FULL', 'FULL'), /none of the 2 failed writes.*exit code 1: FULL/);
  t.strictSame([warn('full'), warn('full', 'x', 'full'), warn(undefined, 'x')], ['', '', '']);
  for (const rejected of [0, 256, -1, '', ['READONLY'], '(?=x)', 'a)(b', [], true])
    t.throws(() => classify(rejected, 1), /writes\.rejected/, JSON.stringify(rejected));
});

t.test('no part of safe is refused, whatever the compose file has', async (t) => {
  const path = join(scratch(t), 'compose.yml');
  const plan = (replicas: number, keys: object) => {
    writeFileSync(path, JSON.stringify({ services: { db: { image: 'x', deploy: { replicas } } } }));
    const scenario = scenarioOf({ compose: path, ...keys });
    return planCompose(scenario, scenario.compose!, () => {});
  };
  for (const replicas of [1, 3])
    for (const place of [undefined, 'db', 'db.1'])
      for (const read of [{}, { rate: 0 }, { in: 'db.1' }, { 'network-of': 'db' }])
        for (const rejected of [undefined, 1]) {
          const writes = { ...WRITES, in: place, rejected, read: { run: 'list', ...read } };
          t.doesNotThrow(() => plan(replicas, { writes }), JSON.stringify([replicas, writes]));
        }
  const expect = ['safe', 'replicas.diverged == 0'];
  t.throws(() => plan(1, { writes: WRITES, expect }), /the read runs only in 'db'/);
});

t.test('an untested fault is one failure, with its reason', async (t) => {
  const steps = recordingOf('x')
    .steps.slice(0, 1)
    .map((step) => ({ ...step, healedMs: 1 }));
  const operations = {
    first: { write: 0, read: 0, request: 1, command: 0 },
    other: { write: 0, read: 0, request: 0, command: 0 },
  };
  const missed = { ...faultOf('loss 1%', 0), step: 0, operations };
  const offData = {
    ...faultOf('disk-full', 1),
    step: 0,
    operations,
    unreachedStorage: 'it is elsewhere',
  };
  t.match(
    judge({}, { steps, faults: [missed] }).failed.join('\n'),
    /^step 1: loss 1% takes effect.*$/,
  );
  t.strictSame(judge({}, { steps, faults: [offData] }).failed, [
    'faults.untested == 0: disk-full: it is elsewhere',
  ]);
  t.equal(judge({}, { steps, faults: [missed, offData] }).failed.length, 2);
});

t.test('a wrong value says what is expected', async (t) => {
  for (const [keys, message] of [
    [{ random: 'db', 'at-most': 0 }, 'at-most: must be at least 1'],
    [{ random: 'db', kinds: [] }, 'kinds: must not be empty'],
    [{ wait: '1s', optional: 'yes' }, 'optional: must be true or false'],
    [{ fault: 'disk-slow 200 task:db.1' }, 'for example disk-slow 200ms task:db.1'],
  ] as const)
    t.throws(() => scenarioOf({ compose: 'c', steps: [keys] }), new RegExp(message));
});
