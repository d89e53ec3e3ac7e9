import { lstatSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { FULL_VERSION } from '../../../base/io/build-info.js';
import { printable } from '../../../base/printable.js';
import type { SocketFlags } from '../../../cli/flags.js';
import { formatTable, printJson } from '../../../cli/output.js';
import { printBeside, writeTextOutput } from '../../../cli/output-file.js';
import { pageHtml } from '../../page/index.js';
import { formatJepsenHistory } from '../core/jepsen-history.js';
import type { FaultNode } from '../core/selectors.js';
import { countOf } from './anomalies.js';
import { checkLines, listRunFailures, logLines, type RunEnd, summarizeRun } from './findings.js';
import { reportJunit } from './junit.js';
import { pageMarkdown } from './markdown.js';
import type { ScenarioOutcome } from './outcome.js';
import { reportJson, reportPage } from './report.js';
import { describeEvidence } from './text-report.js';

export type OutputFlags = SocketFlags<'short' | 'json', 'html' | 'markdown' | 'junit' | 'history'>;

const TERMINAL_LINES_MAX = 10;

/** Replaces an earlier run's JUnit report with a failing one, which remains if this process is killed. */
export function markUnfinished(startedAt: string, { junit }: OutputFlags): void {
  if (junit === undefined || junit === '-') return;
  // A pipe, or a link such as /dev/stdout, must get only one document.
  if (lstatSync(junit, { throwIfNoEntry: false })?.isFile() === false) return;
  writeTextOutput(junit, reportJunit([], startedAt, { abortedBy: 'the run did not finish' }));
}

/** Prints the verdicts and writes the report files. Standard output gets only the table of assertions, or the JSON. */
export async function writeReports(
  outcomes: readonly ScenarioOutcome[],
  nodes: readonly FaultNode[],
  startedAt: string,
  flags: OutputFlags,
  end: RunEnd = {},
): Promise<void> {
  const { passed, text } = summarizeRun(outcomes, end);
  console.error(`\n${printable(text)}\n`);
  if (flags.json)
    printJson({ startedAt, version: FULL_VERSION, passed, scenarios: outcomes.map(reportJson) });
  else printVerdicts(outcomes, flags);
  for (const outcome of outcomes) printEvidence(outcome, outcomes.length > 1);
  printFailures(outcomes, end);

  if (flags.junit !== undefined)
    writeTextOutput(flags.junit, reportJunit(outcomes, startedAt, end));
  const subtitle = `${startedAt}, ${countOf(nodes.length, 'node')}, shoal ${FULL_VERSION}${flags.short ? ', short form' : ''}`;
  const page = reportPage(outcomes, nodes, subtitle, end);
  if (flags.markdown !== undefined) writeTextOutput(flags.markdown, pageMarkdown(page));
  if (flags.html !== undefined) writeTextOutput(flags.html, pageHtml(page));
  if (flags.history === undefined) return;
  const lines = outcomes[0] ? formatJepsenHistory(outcomes[0].recording) : [];
  if (flags.history === '-') for (const line of lines) writeTextOutput('-', line);
  else await writeFile(flags.history, lines);
}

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
  printBeside([flags.html, flags.markdown, flags.junit, flags.history], table);
}

function printEvidence(outcome: ScenarioOutcome, needsName: boolean): void {
  const { scenario, recording, logs } = outcome;
  const quote = (title: string, lines: readonly string[]) =>
    [title, ...lines].map(printable).join('\n  ');
  // A step's `run` has already printed its output.
  const checks = recording.checks
    .filter(({ kind, verdict }) => kind !== 'run' && verdict !== 'passed')
    .map((check) => quote(`Output of '${check.name}':`, checkLines(check, TERMINAL_LINES_MAX)));
  // If the application never started, its logs are the only evidence. One attempt per replica is enough.
  const relevant = logs.filter(({ lines }) => recording.steps.length === 0 && lines.length > 0);
  const startLogs = [...new Map(relevant.map((log) => [log.task, log])).values()].map((log) =>
    quote(`Log of ${log.task} (${log.state}):`, logLines(log).slice(-TERMINAL_LINES_MAX)),
  );
  const paragraphs = [...describeEvidence(outcome), ...checks, ...startLogs];
  const heading = needsName ? `${printable(scenario.name)}:\n` : '';
  if (paragraphs.length > 0) console.error(`\n${heading}${paragraphs.join('\n\n')}`);
}

function printFailures(outcomes: readonly ScenarioOutcome[], end: RunEnd): void {
  const lines = [
    ...listRunFailures(outcomes, end),
    ...(end.notRun ?? []).map((name) => `${name}: not run`),
  ].map((text) => `shoal: ${printable(text)}`);
  if (lines.length > 0) console.error(`\n${lines.join('\n')}`);
}
