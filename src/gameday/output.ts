import { lstatSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { FULL_VERSION } from '../base/io/build-info.ts';
import { printable } from '../base/printable.ts';
import type { SocketFlags } from '../cli/flags.ts';
import { formatTable, printJson } from '../cli/output.ts';
import { printBeside, writeTextOutput } from '../cli/output-file.ts';
import {
  describeTerminal,
  measureTerminal,
  sizeOf,
  textColumnsOf,
} from '../cli/terminal/streams.ts';
import type { FaultNode } from '../faults/core/selectors.ts';
import { pageHtml } from '../health/page/index.ts';
import { countOf } from './anomalies.ts';
import { formatJepsenHistory } from './core/jepsen-history.ts';
import { listRunFailures, type RunEnd, summarizeRun } from './findings.ts';
import { reportJunit } from './junit.ts';
import { pageMarkdown } from './markdown.ts';
import type { ScenarioOutcome } from './outcome.ts';
import { withReplicaNames } from './replica-names.ts';
import { reportJson, reportPage } from './report.ts';
import { formatScreen } from './screen-report.ts';
import {
  describeEvidence,
  describeOverview,
  describeReplay,
  formatQuote,
  listQuotes,
} from './text-report.ts';

export type OutputFlags = SocketFlags<
  'short' | 'json' | 'details',
  'html' | 'markdown' | 'junit' | 'history'
>;

/** Replaces an earlier run's JUnit report with a failing one, which remains if this process is killed. */
export function markUnfinished(startedAt: string, { junit }: OutputFlags): void {
  if (junit === undefined || junit === '-') return;
  // A pipe, or a link such as /dev/stdout, must get only one document.
  if (lstatSync(junit, { throwIfNoEntry: false })?.isFile() === false) return;
  writeTextOutput(junit, reportJunit([], startedAt, { abortedBy: 'the run did not finish' }));
}

/** Prints the result and writes the report files. */
export async function writeReports(
  outcomes: readonly ScenarioOutcome[],
  nodes: readonly FaultNode[],
  startedAt: string,
  flags: OutputFlags,
  end: RunEnd = {},
): Promise<void> {
  const named = outcomes.map((outcome) => withReplicaNames(outcome, nodes));
  if (!flags.details && !flags.json) printScreen(named, nodes, end, flags);
  else {
    const { passed, text } = summarizeRun(named, end);
    console.error(`\n${printable(text)}\n`);
    for (const outcome of named) printOverview(outcome, nodes, named.length > 1);
    if (flags.json)
      printJson({ startedAt, version: FULL_VERSION, passed, scenarios: outcomes.map(reportJson) });
    else printVerdicts(named, flags);
    for (const outcome of named) printEvidence(outcome, named.length > 1);
    printFailures(named, end);
  }

  if (flags.junit !== undefined)
    writeTextOutput(flags.junit, reportJunit(outcomes, startedAt, end, nodes));
  const subtitle = `${startedAt}, ${countOf(nodes.length, 'node')}, shoal ${FULL_VERSION}${flags.short ? ', short form' : ''}`;
  const page = reportPage(named, nodes, subtitle, end);
  if (flags.markdown !== undefined) writeTextOutput(flags.markdown, pageMarkdown(page));
  if (flags.html !== undefined) writeTextOutput(flags.html, pageHtml(page));
  if (flags.history === undefined) return;
  const lines = outcomes[0] ? formatJepsenHistory(outcomes[0].recording) : [];
  if (flags.history === '-') for (const line of lines) writeTextOutput('-', line);
  else await writeFile(flags.history, lines);
}

const filesOf = ({ html, markdown, junit, history }: OutputFlags) => [
  html,
  markdown,
  junit,
  history,
];

function printVerdicts(outcomes: readonly ScenarioOutcome[], flags: OutputFlags): void {
  const rows = outcomes.flatMap(({ scenario, verdicts }) =>
    verdicts.map(({ assertion, measured, passed }) => [
      scenario.name,
      assertion,
      measured,
      passed ? 'passed' : 'FAILED',
    ]),
  );
  if (rows.length === 0) return;
  const table = formatTable(['SCENARIO', 'ASSERTION', 'MEASURED', 'RESULT'], rows);
  printBeside(filesOf(flags), table);
}

/** Replays come first, so that the verdict stays on the screen. */
function printScreen(
  outcomes: readonly ScenarioOutcome[],
  nodes: readonly FaultNode[],
  end: RunEnd,
  flags: OutputFlags,
): void {
  const { env } = process;
  const files = filesOf(flags);
  const terminal = describeTerminal(files.includes('-') ? process.stderr : process.stdout);
  const screen = formatScreen(outcomes, nodes, end, terminal).join('\n');
  const isUtf8 = /utf-?8/i.test(env['LC_ALL'] || env['LC_CTYPE'] || env['LANG'] || '');
  for (const replay of outcomes.flatMap(describeReplay)) printBeside(files, `\n${replay}`);
  printBeside(files, `\n${isUtf8 ? screen : screen.replaceAll('…', '~')}`);
}

const headingOf = ({ scenario }: ScenarioOutcome, needsName: boolean) =>
  needsName ? `${printable(scenario.name)}:\n` : '';

function printOverview(
  outcome: ScenarioOutcome,
  nodes: readonly FaultNode[],
  needsName: boolean,
): void {
  const columns = textColumnsOf(sizeOf(process.stderr));
  const paragraphs = describeOverview(outcome, nodes, columns);
  if (paragraphs.length > 0)
    console.error(`${headingOf(outcome, needsName)}${paragraphs.join('\n\n')}\n`);
}

function printEvidence(outcome: ScenarioOutcome, needsName: boolean): void {
  const paragraphs = [
    ...describeEvidence(outcome, measureTerminal(process.stderr)),
    ...listQuotes(outcome).map(({ title, lines }) => formatQuote(title, lines)),
  ];
  if (paragraphs.length > 0)
    console.error(`\n${headingOf(outcome, needsName)}${paragraphs.join('\n\n')}`);
}

function printFailures(outcomes: readonly ScenarioOutcome[], end: RunEnd): void {
  const lines = [
    ...listRunFailures(outcomes, end),
    ...(end.notRun ?? []).map((name) => `${name}: not run`),
  ].map((text) => `shoal: ${printable(text)}`);
  if (lines.length > 0) console.error(`\n${lines.join('\n')}`);
}
