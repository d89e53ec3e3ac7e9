import t from 'tap';
import { measure } from '../../src/cli/terminal/lines.ts';
import { emptyRecording, type Recording } from '../../src/gameday/core/recording.ts';
import { findSplitBrains } from '../../src/gameday/core/split-brain.ts';
import { summarizeRun } from '../../src/gameday/findings.ts';
import { reportJunit } from '../../src/gameday/junit.ts';
import { formatLanes } from '../../src/gameday/lane-text.ts';
import { chartLanes } from '../../src/gameday/lanes.ts';
import { pageMarkdown } from '../../src/gameday/markdown.ts';
import type { ScenarioOutcome } from '../../src/gameday/outcome.ts';
import { nameReplicas, withReplicaNames } from '../../src/gameday/replica-names.ts';
import { reportJson, reportPage } from '../../src/gameday/report.ts';
import { formatScreen } from '../../src/gameday/screen-report.ts';
import { describeEvidence, describeOverview } from '../../src/gameday/text-report.ts';
import { pageHtml, sampleLane } from '../../src/health/page/index.ts';
import type { WriteOperation } from '../../src/lab/api/types.ts';
import { fuzzRuns } from '../support/fuzz.ts';
import { fc } from '../support/properties.ts';
import { checkOf, failedOutcomeOf, faultOf, outcomeOf } from './recordings.ts';

const OUTCOMES = { '=': 'ok', X: 'ok', '.': 'failed', '?': 'unknown' } as const;
const SPLIT_BRAIN = {
  'db.1': '====XXXXXXXXXX......',
  'db.2': '........============',
  'db.3': '....................',
};

/** Each character is one write, a second after the previous one. A fault isolates db.1 from 4 s to 10 s. */
function runOf(lanes: Record<string, string>, more: Partial<Recording> = {}): ScenarioOutcome {
  const writes = Object.entries(lanes).flatMap(([name, text], lane) =>
    [...text].flatMap((glyph, i) => {
      const write: WriteOperation = {
        kind: 'write',
        place: `in ${name}`,
        value: 1e6 * lane + i,
        startMs: 1000 * i,
        endMs: 1000 * i + 100,
        outcome: OUTCOMES[glyph as keyof typeof OUTCOMES],
      };
      return glyph === ' ' ? [] : { write, task: name, isLost: glyph === 'X' };
    }),
  );
  const lost = writes
    .filter(({ isLost }) => isLost)
    .map(({ write: { value, startMs, place } }) => ({ value, atMs: startMs, tookMs: 100, place }));
  const toMs = 1000 * Math.max(...Object.values(lanes).map(({ length }) => length));
  const fault = faultOf('partition task:app_db.1 | all others', 9);
  return outcomeOf({
    scenario: { ...outcomeOf().scenario, description: 'What it is about.' },
    requestsTo: 'none',
    writesTo: 'application',
    verdicts: [
      { assertion: 'writes.lost == 0', measured: `${lost.length}`, passed: lost.length === 0 },
    ],
    recording: {
      ...emptyRecording(),
      writes: writes.map(({ write: { startMs, place }, task }) => ({
        atMs: startMs,
        tookMs: 100,
        node: '',
        place,
        task,
      })),
      history: writes.map(({ write }) => write),
      audit: { acknowledged: 26, failed: 34, indeterminate: 0, recovered: 0, lost },
      faults: [{ ...fault, fromMs: 4000, toMs: 10_000, tasks: ['db.1'] }],
      steps: [{ text: 'x', fromMs: 0, startMs: 0, toMs, bands: [], rebooted: [], waits: [] }],
      ...more,
    },
  });
}

const screenOf = (outcomes: readonly ScenarioOutcome[], columns = 80, rows = 24) =>
  formatScreen(outcomes, [], {}, { columns, rows, hasColour: false });

function formatsOf(outcome: ScenarioOutcome) {
  const page = reportPage([outcome], [], '');
  return {
    screen: screenOf([outcome], 120, 40).join('\n'),
    piped: [...describeOverview(outcome, []), ...describeEvidence(outcome)].join('\n'),
    html: pageHtml(page),
    markdown: pageMarkdown(page),
    junit: reportJunit([outcome], ''),
  };
}

t.test('the summary in a pipe omits and cuts nothing', async (t) => {
  const warnings = Array.from({ length: 40 }, (_, i) => `${'long '.repeat(80)}end ${i}`);
  const outcome = { ...runOf(SPLIT_BRAIN), warnings };
  t.match(screenOf([outcome]).join('\n'), /lines omitted/);
  const lines = screenOf([outcome], Infinity, Infinity);
  t.strictSame(
    lines.filter((line) => line.startsWith('warning: long')),
    warnings.map((text) => `warning: ${text}`),
  );
  t.match(lines.join('\n'), /^db\.1 +=+X+\.+ +10 lost$/m);
  t.notMatch(lines.join('\n'), /omitted|…/);
});

t.test('a split brain is drawn, and named', async (t) => {
  t.equal(
    screenOf([runOf(SPLIT_BRAIN)], 68).join('\n'),
    `FAILED: mine: 'writes.lost == 0' failed: the result was 10
What it is about.

Writes, by the task in which they ran:
               0s        5s        10s       15s       20s
fault                  1-----------
db.1           ========XXXXXXXXXXXXXXXXXXXX............  10 lost
db.2           ................========================  12 of 20 ok
db.3           ........................................  0 of 20 ok
two primaries                  ^^^^^^^^^^^
= acknowledged  X acknowledged, then lost  . rejected or failed
fault 1: partition task:app_db.1 | all others, 4.0s to 10.0s,
affected 9 packets

Two primaries: db.1 and db.2 both acknowledged writes from 8.1s to
13.1s.
Writes: 26 acknowledged, 10 of them lost; 34 failed and 0
indeterminate.
--details prints all tables; --html FILE adds task logs.`,
  );
  for (const [name, text] of Object.entries(formatsOf(runOf(SPLIT_BRAIN))))
    t.match(text, /What it is about.*10 lost.*Two primaries: db.1 and db.2 both/s, name);
});

t.test('two primaries are claimed only with proof', async (t) => {
  for (const [name, first, second, count] of [
    ['the old primary loses', '====XXXXXXXX....', '........========', 1],
    ['the new primary loses', '================', '......XXXX......', 1],
    ['a paused primary wakes up', '====??????X.....', '.......=========', 1],
    ['a failover loses earlier writes', '==XX............', '........========', 0],
    ['a handover within one write', '====XXXXX.......', '........========', 0],
    ['all members accept, as in etcd', '====......======', '=====..=========', 0],
    ['all members accept, and one loses', '====XXXXXX======', '=====..=========', 0],
    ['a second client starts late', '====XXXXXXXX....', '        ========', 0],
    ['both accept later, and lose nothing then', '=X==============', '........========', 0],
  ] as const)
    t.equal(findSplitBrains(runOf({ a: first, b: second }).recording).length, count, name);
});

t.test('a column never hides a loss or a failure', async (t) => {
  const hour = (glyph: string) => `${'='.repeat(1800)}${glyph}${'='.repeat(1799)}`;
  const lanes = { a: hour('X'), b: hour('.'), c: '=.'.repeat(2100), d: hour(' '.repeat(600)) };
  const chart = chartLanes(runOf(lanes), [])!;
  const [, , , ...lines] = formatLanes(chart, 80);
  t.match(lines, [/^a +=+X{1,2}=+ +1 lost/, /^b +=+:{1,2}=+ /, /^c +:+ /, /^d +=+ {5,}=+ /]);
  t.ok(JSON.stringify(chart).length < 2_000, 'the size does not grow with the writes');

  const span = fc.record({ from: fc.nat(100), length: fc.nat(5) });
  await fc.assert(
    fc.property(span, fc.integer({ min: 1, max: 300 }), ({ from, length }, count) =>
      (['lost', 'failed', 'unknown', 'down', 'exit'] as const).every((state) => {
        const spans = [
          { state: 'ok' as const, from: 0, to: 100 },
          { state, from, to: from + length },
        ];
        return sampleLane({ name: '', result: '', spans }, 100, count).some((one) => one !== 'ok');
      }),
    ),
    { numRuns: fuzzRuns(100) },
  );
});

const CRASHED: Partial<Recording> = {
  members: [
    { name: 'db.1', downtime: [] },
    { name: 'db.2', downtime: [{ fromMs: 12_000, toMs: Infinity }], missing: 'it keeps crashing' },
    { name: 'db.3', downtime: [] },
  ],
  exits: [{ atMs: 12_000, task: 'db.2', exitCode: 134, log: ['corrupt page'] }],
};

t.test('writes in a client leave lanes for the replicas that were hit', async (t) => {
  const chart = chartLanes(runOf({ 'client.1': '====??????==========' }, CRASHED), [])!;
  t.strictSame(formatLanes(chart, 43).slice(3, 6), [
    'client.1  ====??????==========  14 of 20 ok',
    'db.1          ------',
    'db.2                  !_______  missing',
  ]);
});

t.test('exits, missing members and replays reach every format', async (t) => {
  const outcome = {
    ...runOf({ 'db.1': '='.repeat(20) }, CRASHED),
    replay: 'steps:\n  - wait: 7s\n',
  };
  for (const [name, text] of Object.entries(formatsOf(outcome))) {
    t.match(text, 'db.2 exited unexpectedly at 12.0s (exit code 134)', name);
    t.match(text, 'corrupt page', name);
    t.match(text, 'db.2 is missing at the end: it keeps crashing', name);
    // The terminal gets the replay above the screen.
    if (name !== 'screen') t.match(text, '  - wait: 7s', name);
  }
  t.has(reportJson(outcome), { ...CRASHED, replay: outcome.replay });
  t.match(summarizeRun([outcome], {}).text, /^PASSED.* db.2 DID NOT RETURN, and 1 task exit HAD/);
});

t.test('an early end of a fault and a doubt about a read reach every format', async (t) => {
  const run = runOf(SPLIT_BRAIN);
  const { faults, audit } = run.recording;
  const recording = {
    ...run.recording,
    faults: faults.map((one) => ({
      ...one,
      endedEarly: 'db.1 was restarted',
      plannedToMs: 15_000,
    })),
    audit: { ...audit!, hint: 'the read may be paged' },
  };
  for (const [name, text] of Object.entries(formatsOf({ ...run, recording })))
    t.match(text, /db\.1 was restarted.*the read may be paged/s, name);
});

t.test('requests have a lane for each node', async (t) => {
  const nodes = ['a', 'b'].map((id) => ({ id, name: `node-${id}` }));
  const lines = formatLanes(chartLanes(outcomeOf(), nodes as never)!, 80);
  t.match(lines.slice(3), [/^via node-a +=+\.+=+:=+ /, /^via node-b +=+ +=+ /, /^= succeeded/]);
  t.equal(chartLanes(outcomeOf({ recording: emptyRecording() }), []), undefined);
});

t.test('any run fits on one screen, and keeps what explains it', async (t) => {
  const idle = Array.from({ length: 27 }, (_, i) => [`a.${i}`, '.'.repeat(20)]);
  const large = runOf({ ...Object.fromEntries(idle), ...SPLIT_BRAIN }, CRASHED);
  large.recording.checks.push(...Array.from({ length: 50 }, () => checkOf('c', 'failed')));
  large.recording.faults.push(
    ...Array.from({ length: 40 }, () => ({ ...faultOf('f', 1), fromMs: 15e3, toMs: 16e3 })),
  );
  const noisy = { ...large, warnings: Array.from({ length: 50 }, () => 'word '.repeat(15)) };
  t.match(
    screenOf([noisy]).join('\n'),
    /\ndb\.1 +=+X.*\ndb\.2 .*\n25 others .*Two primaries.*exit code 134.*lines omitted/s,
  );
  t.match(screenOf([runOf({ a: '==' }), noisy]).join('\n'), /\ndb\.1 +=+X/, 'the failed scenario');

  const early = { ...faultOf('early', 1), fromMs: 0, toMs: 100 };
  const faults = [...Array.from({ length: 30 }, () => early), ...large.recording.faults];
  t.match(screenOf([runOf(SPLIT_BRAIN, { faults })]).join(), 'fault 31: partition', 'the suspect');

  const unit = fc.constantFrom('a', ' ', '\n', '\x1b[2J', '語', 'word '.repeat(30));
  const [columns, rows] = [fc.integer({ min: 1, max: 250 }), fc.integer({ min: 24, max: 70 })];
  await fc.assert(
    fc.property(fc.string({ unit }), columns, rows, (text, width, height) => {
      const named = runOf({ [text]: '==XX', b: '..==' });
      return [[noisy], [failedOutcomeOf(text), noisy], [named], []].every((outcomes) => {
        const lines = screenOf(outcomes, width, height);
        return (
          lines.length < height &&
          lines.every((one) => measure(one) <= width && !/\p{Cc}/u.test(one))
        );
      });
    }),
    { numRuns: fuzzRuns(25) },
  );
});

t.test('nothing looks good that only a split brain improved', async (t) => {
  const read = { ...checkOf('final read', 'passed'), kind: 'read' as const, exitCode: 0 };
  const page = reportPage([runOf(SPLIT_BRAIN, { checks: [read] })], [], '');
  t.strictSame(
    page.blocks.slice(0, 4).map(({ kind }) => kind),
    ['text', 'heading', 'text', 'lanes'],
  );
  t.notMatch(JSON.stringify(page), /Successful writes|Healed|"good"/);
  t.match(pageMarkdown(page), 'final read in db.2 | lacks 10 of 26 acknowledged writes');
});

t.test('a replica has one name', async (t) => {
  const variables = [
    { atMs: 0, name: 'a', value: 'db1', task: 'db.1' },
    ...['db.2', 'db.3'].map((task) => ({ atMs: 0, name: 'b', value: '10.0.0.2', task })),
  ];
  for (const [text, hasOwnLab, expected] of [
    [
      'partition task:db1 | task:app_db.2,task:db10',
      true,
      'partition task:db.1 | task:db.2,task:db10',
    ],
    ['loss 5% service:app_app_db:5432', true, 'loss 5% service:app_db:5432'],
    ['stop task:app_db.xyz', true, 'stop task:db.node1'],
    ['kill task:10.0.0.2', true, 'kill task:10.0.0.2'],
    ['kill task:app_db.2', false, 'kill task:app_db.2'],
  ] as const)
    t.equal(
      nameReplicas(text, { variables }, hasOwnLab, [{ id: 'xyz', name: 'node1' } as never]),
      expected,
    );

  const change = {
    atMs: 1,
    kind: 'tasks.replaced',
    text: 'task 0abc on node1 has ended',
    task: 'app_db.1',
  } as const;
  const run = runOf(SPLIT_BRAIN, { variables, changes: [change] });
  const outcome = { ...run, scenario: { ...run.scenario, compose: {} as never } };
  for (const [name, text] of Object.entries(formatsOf(withReplicaNames(outcome))))
    t.notMatch(text, /app_db|0abc/, name);
  t.match(formatsOf(withReplicaNames(outcome)).html, 'db.1 on node1 has ended');
  t.match(reportJson(outcome).faults[0]?.fault.text, 'task:app_db.1', 'JSON is unchanged');
});

t.test('the screen keeps each result, however long the names are', async (t) => {
  for (const count of [1, 4])
    for (const columns of [60, 80, 100]) {
      const faults = Array(count).fill(faultOf(`partition ${'task:member.1 '.repeat(20)}`, 223));
      const screen = screenOf([runOf(SPLIT_BRAIN, { faults })], columns, 50).join(' ');
      t.equal(screen.split('affected 223 packets').length - 1, count);
    }
  const run = runOf(SPLIT_BRAIN);
  const names = Array.from({ length: 12 }, (_, i) => `case-${i}`);
  const all = names.map((name) => ({ ...run, scenario: { ...run.scenario, name } }));
  t.match(screenOf(all).join(' '), `12 scenarios failed: ${names.join(', ')}`);
});

t.test('writes that found no task do not look like a replica', async (t) => {
  const run = runOf(
    { 'db.1': '==  ==', db: '  ..  ' },
    { members: [{ name: 'db.1', downtime: [] }] },
  );
  const writes = run.recording.writes.map((one) =>
    one.task === 'db' ? { ...one, task: undefined } : one,
  );
  const chart = chartLanes({ ...run, recording: { ...run.recording, writes } }, []);
  t.strictSame(chart?.lanes.map(({ name }) => name).sort(), ['(no task)', 'db.1']);
});
