import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import {
  evaluateAssertion,
  measureAssertion,
  parseAssertion,
} from '../../src/gameday/core/assertions.ts';
import { emptyRecording } from '../../src/gameday/core/recording.ts';
import { type RunEnd, summarizeRun } from '../../src/gameday/findings.ts';
import { reportJunit } from '../../src/gameday/junit.ts';
import { pageMarkdown } from '../../src/gameday/markdown.ts';
import type { ScenarioOutcome } from '../../src/gameday/outcome.ts';
import { markUnfinished } from '../../src/gameday/output.ts';
import { reportPage } from '../../src/gameday/report.ts';
import { parseScenario } from '../../src/gameday/scenario.ts';
import { describeEvidence } from '../../src/gameday/text-report.ts';
import { faultSpans } from '../../src/gameday/timeline.ts';
import { placeBandLabels } from '../../src/health/page/core/band-labels.ts';
import { pageHtml } from '../../src/health/page/index.ts';
import { scratch } from '../e2e/support/lab.ts';
import { fuzzRuns } from '../support/fuzz.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { fc } from '../support/properties.ts';
import { checkOf, failedOutcomeOf, faultOf, outcomeOf, recordingOf } from './recordings.ts';

const STARTED_AT = '2026-01-02T03:04:05Z';
const markdownOf = (outcome: ScenarioOutcome) => pageMarkdown(reportPage([outcome], [], 'today'));

t.test('a report says what healing waited for, by the clock of its plots', async (t) => {
  const recording = recordingOf('x');
  const measurements = measureAssertion(recording);
  const verdicts = [
    evaluateAssertion(parseAssertion('healed within 400ms'), measurements, recording.steps),
  ];
  const page = reportPage([outcomeOf({ verdicts })], [], '');
  const markdown = pageMarkdown(page);
  t.match(
    markdown,
    "> FAILED: mine: 'healed within 400ms' failed: after 'x' it waited 300ms: b is not ready; and 150ms: x\n",
  );
  t.match(
    markdown,
    `| 2.1s | start: x |
| 2.5s | x |
| 3.5s | end: x |
| 3.5s | waited 100ms: x |
| 3.6s | waited 300ms: b is not ready |
| 3.9s | waited 50ms: x |
| 4.0s | tasks and nodes back after 500ms |
`,
  );
  t.match(markdown, '| 2.1s | x | 50% |', 'the table of steps');
  const plots = page.blocks.filter((block) => block.kind === 'plot');
  t.strictSame(
    plots.map(({ bands }) => bands?.[0]?.from),
    [2.1, 2.1, 2.1, 2.1],
  );
  const [success] = plots;
  t.equal(
    success?.x[Number(success.series[0]?.values.indexOf(0))],
    2.25,
    'no effect is drawn before its fault',
  );
  t.strictSame(
    plots.filter(({ unit }) => unit === '%').map(({ series }) => series.length),
    [1, 1],
    'lines at 100 % cannot hide each other',
  );
  for (const metric of Object.keys(measurements))
    if (metric.includes('.')) t.notMatch(markdown, metric);
});

t.test('reports draw the faults, and keep names as text', async (t) => {
  const text = '</script><b>"x"|[a](b)\n```\x1b[2J';
  const recording = recordingOf(text);
  const scenario = parseScenario(
    { name: text, description: text, steps: [{ wait: '1s' }] },
    '',
    {},
  );
  const verdicts = [{ assertion: text, measured: '1', passed: false }];
  const page = reportPage(
    [outcomeOf({ scenario, url: text, recording, verdicts, stoppedBy: text })],
    [],
    '',
  );
  const markdown = pageMarkdown(page);
  t.match(markdown, '## \\</script\\>\\<b\\>"x"\\|\\[a\\](b)\\\\x0a\\`\\`\\`\\\\x1b\\[2J\n');
  t.notMatch(markdown.replaceAll('\n', ''), /\p{Cc}/u);
  t.notMatch(markdown.replace(/^ {4}.*/gm, ''), /[^\\][<[]|"\|/, 'outside of code blocks');
  t.match(markdown, 'requests     ████▁▁██████████▇███  0 to 100 %');
  t.match(markdown, 'faults       ····###·············');
  t.notMatch(pageHtml(page), '<b>"x');
});

t.test('a report leads with the verdict, and has the evidence', async (t) => {
  const markdown = markdownOf(failedOutcomeOf('x'));
  t.equal(markdown.split('\n\n')[2], "> FAILED: x: 'x' failed: x (and 1 more failure)");
  for (const part of [
    "> 'writes.lost == 0' failed: the result was 3",
    'Writes: 40 acknowledged, 3 of them lost; 2 failed and 1 indeterminate, of which 1 took effect.',
    '| 2 | 2.3s | 3.1s | in x, during fault 1 | 22 30 |\n| 1 | 3.7s | 3.7s | in x, after fault 1 | 36 |',
    '    3.1s  value 30, written in x',
    '| 2.2 | check: x | FAILED (must succeed) |',
    '    # 2.2s to 2.7s in db.2, must succeed\n    $ x\n    x\n    # exit code 1',
    '### log: db.2 on x\n\n       2.6s  x\n    (4 lines omitted)',
  ])
    t.match(markdown, part);
  t.equal(describeEvidence(failedOutcomeOf('x')).at(-1), 'warning: x');
});

t.test("only the application's writes are called writes", async (t) => {
  t.match(markdownOf(outcomeOf()), 'Successful Shoal control-plane writes');
  t.notMatch(markdownOf(outcomeOf()), /(Successful|Lost|Latency of|\|) writes/);
  t.notMatch(markdownOf(failedOutcomeOf('x')), /control.plane/);
  t.notMatch(markdownOf(outcomeOf({ writesTo: 'none', requestsTo: 'none' })), /writes|requests/);
});

t.test('an inconclusive audit does not claim that no write was lost', async (t) => {
  const audit = {
    acknowledged: 4,
    failed: 0,
    indeterminate: 0,
    recovered: 0,
    lost: [],
    inconclusive: 'the read failed',
  };
  t.strictSame(describeEvidence(outcomeOf({ recording: { ...emptyRecording(), audit } })), [
    'Writes: 4 acknowledged, not verified (the read failed); 0 failed and 0 indeterminate.',
  ]);
});

t.test('faults have their paths, counts and flaps', async (t) => {
  const faults = [faultOf('a', 0), faultOf('b', 7, { paths: 'all', seed: 0 })];
  const outcome = outcomeOf({ recording: { ...emptyRecording(), faults } });
  t.match(
    describeEvidence(outcome)[0],
    /a +direct link.* NOTHING\n.* b, seed 0 +all paths +7 packets$/,
  );
  t.match(summarizeRun([outcome], {}).text, /^PASSED: .*, but 1 fault affected nothing$/);
  t.notMatch(summarizeRun([outcomeOf()], {}).text, 'affected nothing');
  t.strictSame(faultSpans(faultOf('a', 1, { flapMs: 500 })), [
    { from: 2.1, to: 2.6 },
    { from: 3.1, to: 3.5 },
  ]);
});

t.test('a long run gives a bounded report that keeps its failure', async (t) => {
  const checks = [
    ...Array.from({ length: 1000 }, () => checkOf('fine', 'passed')),
    { ...checkOf('late', 'outlived'), output: `${'noise\n'.repeat(50_000)}\x1b[31mcause\x1b[0m` },
  ];
  const markdown = markdownOf(outcomeOf({ recording: { ...emptyRecording(), checks } }));
  t.match(markdown, 'check: late | OUTLIVED ITS FAULT');
  t.match(markdown, '    noise\n    cause\n');
  t.ok(markdown.length < 50_000);
});

t.test('the labels of bands never overlap, and cover every band', async () => {
  const widthOf = (text: string) => 7 * text.length;
  await fc.assert(
    fc.property(fc.array(fc.nat(300), { maxLength: 60, size: 'max' }), (lefts) => {
      const labels = lefts.sort((a, b) => a - b).map((left, i) => ({ left, text: `${i + 1}` }));
      let [right, covered] = [0, 0];
      for (const { left, text } of placeBandLabels(labels, widthOf, 300)) {
        const [first = 0, last = first] = text.split('–').map(Number);
        if (left < right || first !== covered + 1) return false;
        [right, covered] = [left + widthOf(text), last];
      }
      return right <= 300 && covered === lefts.length;
    }),
    { numRuns: fuzzRuns(100), seed: 1 },
  );
});

const PARSE_JUNIT = `
import json, sys, xml.etree.ElementTree as xml
root = xml.parse(sys.stdin.buffer).getroot()
cases = [dict(case.attrib, **{child.tag: child.text for child in case}) for case in root.iter('testcase')]
print(json.dumps({'totals': root.attrib, 'cases': cases}))`;

type Fields = Record<string, string>;

/** Parses the report with expat, which rejects XML that is not well-formed. */
function parseJunit(
  outcomes: readonly ScenarioOutcome[],
  end?: RunEnd,
): { totals: Fields; cases: Fields[] } {
  const input = reportJunit(outcomes, STARTED_AT, end);
  return JSON.parse(
    execFileSync('python3', ['-c', PARSE_JUNIT], { input, encoding: 'utf8', maxBuffer: 2 ** 28 }),
  );
}

const skip = skipUnless('python3');

t.test('JUnit has a case for each verdict, with its evidence', { skip }, async (t) => {
  const text = '<a b="&amp;">]]>é😀';
  const { totals, cases } = parseJunit([failedOutcomeOf(text)]);
  t.has(totals, { tests: '4', failures: '2', errors: '0', time: '10.000' });
  t.strictSame(
    cases.map(({ name }) => name),
    ['runs to completion', text, `${text} (2)`, 'writes.lost == 0'],
  );
  t.match(cases[2]?.['failure'], `$ ${text}\n${text}\n# exit code 1`);
  t.match(cases[3]?.['failure'], '3.1s  value 30');
});

t.test('an incomplete run is never green', { skip }, async (t) => {
  const stopped = outcomeOf({ stoppedBy: 'SIGINT', recording: emptyRecording() });
  for (const [name, outcomes, end, errors] of [
    ['complete', [outcomeOf()], {}, '0'],
    ['interrupted', [stopped], { abortedBy: 'SIGINT', notRun: ['next'] }, '1'],
    ['interrupted after the last step', [outcomeOf()], { abortedBy: 'SIGINT' }, '1'],
    ['a scenario is missing', [outcomeOf()], { notRun: ['next'] }, '1'],
    ['nothing ran', [], {}, '1'],
  ] as const) {
    t.has(parseJunit(outcomes, end).totals, { errors, failures: '0' }, name);
    t.has(
      reportPage(outcomes, [], '', end).blocks[0],
      { tone: errors === '0' ? 'good' : 'bad' },
      name,
    );
  }
});

t.test("a killed run does not leave an earlier run's JUnit report", async (t) => {
  const junit = join(scratch(t), 'junit.xml');
  writeFileSync(junit, reportJunit([outcomeOf()], STARTED_AT));
  markUnfinished(STARTED_AT, { junit });
  t.match(readFileSync(junit, 'utf8'), '<error message="the run did not finish">');
});

t.test('any output stays text', { skip }, async (t) => {
  const unit = fc.oneof(
    fc.nat(0xff).map((code) => String.fromCharCode(code)),
    fc.constantFrom(
      '\ud800',
      '\udfff',
      '\ufffe',
      '\uffff',
      '\x1b[31m',
      ']]>',
      '\n```',
      '\r<b>',
      '&#0;',
    ),
  );
  const texts = await fc.sample(fc.string({ unit }), { numRuns: fuzzRuns(40), seed: 1 });
  const outcomes = [...texts, 'a', 'a', 'a (2)'].map(failedOutcomeOf);
  const { cases } = parseJunit(outcomes);
  t.equal(
    new Set(cases.map(({ classname, name }) => `${classname}\n${name}`)).size,
    4 * outcomes.length,
  );
  t.notMatch(
    outcomes
      .flatMap((one) => describeEvidence(one))
      .join('')
      .replaceAll('\n', ''),
    /\p{Cc}/u,
  );
  const prose = outcomes
    .map(markdownOf)
    .join('')
    .split('\n')
    .filter((line) => !line.startsWith('    '));
  t.notMatch(prose.join(''), /[^\\]<|\p{Cc}/u);
});
