/**
 * JUnit XML: a suite for each scenario, and a test case for each verdict. The format has no standard, so this uses only
 * what the schema of Jenkins' xUnit plugin (junit-10.xsd) allows.
 */
import { printable, printableLines } from '../base/printable.ts';
import type { FaultNode } from '../faults/core/selectors.ts';
import {
  checkLines,
  describeAbort,
  describeFailure,
  logLines,
  lostWriteLines,
  type RunEnd,
} from './findings.ts';
import type { ScenarioOutcome } from './outcome.ts';
import { withReplicaNames } from './replica-names.ts';
import { describeEvidence, describeOverview } from './text-report.ts';

const COMPLETION_CASE = 'runs to completion';
/** libxml2, which GitLab uses, rejects text nodes above 10 MB. */
const TEXT_CHARS_MAX = 500_000;

interface TestCase {
  readonly name: string;
  readonly tookMs?: number;
  readonly problem?: { readonly tag: 'failure' | 'error' | 'skipped'; readonly message: string };
  readonly lines?: readonly string[];
}

interface Suite {
  readonly name: string;
  readonly cases: readonly TestCase[];
  readonly paragraphs?: readonly string[];
}

/** XML 1.0 §2.2 forbids most control characters, lone surrogates, U+FFFE and U+FFFF, even as references. */
const escapeXml = (text: string) =>
  printableLines(text.length > TEXT_CHARS_MAX ? `${text.slice(0, TEXT_CHARS_MAX)}…` : text)
    .replace(/[\p{Cs}\ufffe\uffff]/gu, '\ufffd')
    .replace(/[<>&"]/g, (character) => `&#${character.charCodeAt(0)};`);

/** @param content Text, or child elements. */
function element(
  tag: string,
  attributes: Readonly<Record<string, string | number>>,
  content: string | readonly string[],
): string {
  const pairs = Object.entries(attributes).map(
    ([name, value]) => ` ${name}="${escapeXml(printable(String(value)))}"`,
  );
  if (content.length === 0) return `<${tag}${pairs.join('')}/>`;
  const inner = typeof content === 'string' ? escapeXml(content) : `\n${content.join('\n')}\n`;
  return `<${tag}${pairs.join('')}>${inner}</${tag}>`;
}

/** GitLab ignores all but the first of the cases with one name, which could hide a failure. */
function withUniqueNames<Item extends { readonly name: string }>(items: readonly Item[]): Item[] {
  const uses = new Map<string, number>();
  return items.map((item) => {
    let { name } = item;
    for (let count = uses.get(name); count !== undefined; count = uses.get(name)) {
      uses.set(name, count + 1);
      name = `${name} (${count + 1})`;
    }
    uses.set(name, 1);
    return { ...item, name };
  });
}

function suiteOf(original: ScenarioOutcome, nodes: readonly FaultNode[]): Suite {
  const outcome = withReplicaNames(original, nodes);
  const { scenario, recording, verdicts, stoppedBy, logs } = outcome;
  const evidence = [...describeOverview(outcome, nodes), ...describeEvidence(outcome)];
  const details = [
    ...evidence,
    ...lostWriteLines(recording),
    ...recording.checks
      .filter(({ kind, verdict }) => kind !== 'check' && verdict !== 'passed')
      .flatMap((command) => checkLines(command)),
  ];
  const cases = verdicts.map((verdict, i): TestCase => {
    const check = recording.checks[verdict.check ?? -1];
    const measured = [`measured: ${verdict.measured}`, ...(verdict.passed ? [] : details)];
    return {
      // CI systems track a case by its name.
      name: (original.verdicts[i] ?? verdict).assertion,
      tookMs: check ? check.toMs - check.fromMs : 0,
      lines: check ? checkLines(check) : measured,
      ...(!verdict.passed && { problem: { tag: 'failure', message: describeFailure(verdict) } }),
    };
  });
  const completion: TestCase = {
    name: COMPLETION_CASE,
    // Reporters add up the cases' times, so this one gets the rest of the scenario's.
    tookMs: Math.max(0, (recording.steps.at(-1)?.toMs ?? 0) - totalMs(cases)),
    lines: stoppedBy === undefined ? evidence : details,
    ...(stoppedBy !== undefined && { problem: { tag: 'error', message: stoppedBy } }),
  };
  const paragraphs = logs.map((log) =>
    [`Log of ${log.task} on ${log.node} (${log.state}):`, ...logLines(log)].join('\n'),
  );
  return { name: scenario.name, cases: [completion, ...cases], paragraphs };
}

const totalMs = (cases: readonly TestCase[]) =>
  cases.reduce((sum, { tookMs = 0 }) => sum + tookMs, 0);
const formatSeconds = (ms: number) => (ms / 1000).toFixed(3);
const countOf = (cases: readonly TestCase[], tag: string) =>
  cases.filter(({ problem }) => problem?.tag === tag).length;
const totalsOf = (cases: readonly TestCase[]) => ({
  tests: cases.length,
  failures: countOf(cases, 'failure'),
  errors: countOf(cases, 'error'),
  time: formatSeconds(totalMs(cases)),
});
const systemOut = (text: string) => (text === '' ? [] : [element('system-out', {}, text)]);

function caseXml({ name, tookMs = 0, problem, lines = [] }: TestCase, classname: string): string {
  // Some reporters show only the message, and others only the body.
  const children = problem
    ? [element(problem.tag, { message: problem.message }, [problem.message, ...lines].join('\n'))]
    : systemOut(lines.join('\n'));
  return element('testcase', { classname, name, time: formatSeconds(tookMs) }, children);
}

export function reportJunit(
  outcomes: readonly ScenarioOutcome[],
  startedAt: string,
  end: RunEnd = {},
  nodes: readonly FaultNode[] = [],
): string {
  const unfinished = (name: string, tag: 'error' | 'skipped', message: string): Suite => ({
    name,
    cases: [{ name: COMPLETION_CASE, problem: { tag, message } }],
  });
  const abort = describeAbort(outcomes, end);
  const suites = withUniqueNames([
    ...outcomes.map((outcome) => suiteOf(outcome, nodes)),
    ...(end.notRun ?? []).map((name) => unfinished(name, 'skipped', 'the run ended earlier')),
    ...(abort === undefined ? [] : [unfinished('shoal gameday', 'error', abort)]),
  ]);
  const children = suites.map(({ name, cases, paragraphs = [] }) =>
    element(
      'testsuite',
      { name, ...totalsOf(cases), skipped: countOf(cases, 'skipped'), timestamp: startedAt },
      [
        ...withUniqueNames(cases).map((one) => caseXml(one, name)),
        ...systemOut(paragraphs.join('\n\n')),
      ],
    ),
  );
  const totals = totalsOf(suites.flatMap(({ cases }) => cases));
  const root = element('testsuites', { name: 'shoal gameday', ...totals }, children);
  return `<?xml version="1.0" encoding="UTF-8"?>\n${root}\n`;
}
