/** The evidence behind a verdict as plain text, for the terminal and for JUnit. */

import { printable, printableLines } from '../base/printable.ts';
import { formatTable } from '../cli/output.ts';
import type { FaultNode } from '../faults/core/selectors.ts';
import { type Table, textOf } from '../health/page/index.ts';
import { formatWarning } from '../model/warnings.ts';
import { anomalyTable } from './anomalies.ts';
import {
  CONTROL_PLANE_NOTE,
  checkLines,
  describeAudit,
  describeEarlyEnds,
  describeHint,
  describeLimits,
  faultTable,
  logLines,
  lostWriteTable,
  operationTable,
  REPLAY_TITLE,
  ROWS_MAX,
} from './findings.ts';
import { formatLanes } from './lane-text.ts';
import { chartLanes } from './lanes.ts';
import type { ScenarioOutcome } from './outcome.ts';
import {
  describeMissing,
  describeSplitBrain,
  exitTable,
  listUnexplainedExits,
} from './replica-findings.ts';

const QUOTED_LINES_MAX = 10;

function tableText({ header, rows }: Table, columnsMax: number): string[] {
  if (rows.length === 0) return [];
  const text = formatTable(
    header.map((title) => title.toUpperCase()),
    rows.slice(0, ROWS_MAX).map((row) => row.map(textOf)),
    columnsMax,
  );
  return [rows.length > ROWS_MAX ? `${text}\n(--json has all rows)` : text];
}

export const formatQuote = (title: string, lines: readonly string[]) =>
  [title, ...lines].map(printable).join('\n  ');

/** Returns the paragraphs that come before the tables: the description, the lanes, and what they show. */
export function describeOverview(
  outcome: ScenarioOutcome,
  nodes: readonly FaultNode[],
  columns = 80,
): string[] {
  const chart = chartLanes(outcome, nodes);
  return [
    printable(outcome.scenario.description),
    chart ? formatLanes(chart, columns).join('\n') : '',
    ...describeSplitBrain(outcome.recording).map(printable),
  ].filter(Boolean);
}

export function listNotes(outcome: ScenarioOutcome): string[] {
  const { scenario, writesTo } = outcome;
  const assertsWrites = [scenario, ...scenario.steps].some(({ expect }) =>
    expect.some(({ metric }) => metric.startsWith('writes.')),
  );
  return assertsWrites && writesTo === 'control-plane'
    ? [CONTROL_PLANE_NOTE]
    : describeHint(outcome);
}

/** Returns the output of failed commands, and the logs of an application that never started. */
export function listQuotes({ recording, logs }: ScenarioOutcome) {
  // A step's `run` has already printed its output, and a complete listing of values explains nothing.
  const checks = recording.checks
    .filter(({ kind, verdict }) => kind !== 'run' && verdict !== 'passed')
    .filter(({ kind, exitCode }) => kind !== 'read' || exitCode !== 0)
    .map((check) => ({
      title: `Output of '${check.name}':`,
      lines: checkLines(check, QUOTED_LINES_MAX),
    }));
  // One attempt per replica is enough.
  const relevant = logs.filter(({ lines }) => recording.steps.length === 0 && lines.length > 0);
  const startLogs = Array.from(new Map(relevant.map((log) => [log.task, log])).values(), (log) => ({
    title: `Log of ${log.task} (${log.state}):`,
    lines: logLines(log).slice(-QUOTED_LINES_MAX),
  }));
  return [...checks, ...startLogs];
}

/** A random schedule is worth little without the steps that repeat it, so every format has them in full. */
export const describeReplay = ({ replay }: ScenarioOutcome): string[] =>
  replay === undefined ? [] : [`# ${REPLAY_TITLE}:\n${printableLines(replay.trimEnd())}`];

/** Returns paragraphs that are safe to print. */
export function describeEvidence(outcome: ScenarioOutcome, columnsMax = Infinity): string[] {
  const { recording, warnings } = outcome;
  return [
    ...tableText(faultTable(recording), columnsMax),
    ...describeEarlyEnds(recording).slice(0, ROWS_MAX).map(printable),
    ...tableText(operationTable(recording), columnsMax),
    ...describeLimits(recording),
    ...describeAudit(recording).map(printable),
    ...tableText(lostWriteTable(recording), columnsMax),
    ...tableText(anomalyTable(recording), columnsMax),
    ...tableText(exitTable(recording), columnsMax),
    ...listUnexplainedExits(recording).map(({ text, log }) =>
      formatQuote(text, log.slice(-QUOTED_LINES_MAX)),
    ),
    ...describeMissing(recording).map(printable),
    ...describeReplay(outcome),
    ...listNotes(outcome).map(printable),
    ...warnings.map((text) => formatWarning(printable(text), 'scenario_limit')),
  ];
}
