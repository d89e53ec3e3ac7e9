/** What happened to the application's replicas, in the wording that all report formats share. */
import { groupBy } from '../base/collections.ts';
import type { Table } from '../health/page/index.ts';
import { countOf } from './anomalies.ts';
import { createPlaceNamer, type ExitRecord, type Recording } from './core/recording.ts';
import { findSplitBrains } from './core/split-brain.ts';
import { cleanLine, formatTime, ROWS_MAX } from './findings.ts';

export function describeSplitBrain(recording: Recording): string[] {
  const [first, ...others] = findSplitBrains(recording);
  if (first === undefined) return [];
  const { places, fromMs, toMs } = first;
  const again = others.length > 0 ? `, and ${countOf(others.length, 'more time')} after that` : '';
  return [
    `Two primaries: ${places.map(createPlaceNamer(recording)).join(' and ')} both acknowledged writes from ${formatTime(fromMs)} to ${formatTime(toMs)}${again}.`,
  ];
}

export const describeMissing = ({ members }: Recording): string[] =>
  members.flatMap(({ name, missing }) =>
    missing === undefined ? [] : `${name} is missing at the end: ${cleanLine(missing)}`,
  );

const describeStatus = ({ exitCode, error }: ExitRecord) =>
  [
    exitCode !== undefined && `exit code ${exitCode}`,
    error && !error.endsWith(`exit (${exitCode})`) && cleanLine(error),
  ]
    .filter(Boolean)
    .join(', ');

/** The exits that no fault or step caused. A crash loop has one entry, with the log of its first exit. */
export function listUnexplainedExits({ exits }: Recording) {
  const unexplained = exits.filter(({ cause }) => cause === undefined);
  return [...groupBy(unexplained, ({ task }) => task).values()].slice(0, ROWS_MAX).map((all) => {
    const [first] = all;
    const times = all.length > 1 ? ` ${all.length} times, first` : '';
    const status = describeStatus(first);
    return {
      all,
      task: first.task,
      text: `${first.task} exited unexpectedly${times} at ${formatTime(first.atMs)}${status && ` (${status})`}`,
      log: (first.log ?? []).map(cleanLine),
    };
  });
}

export const exitTable = ({ exits }: Recording): Table => ({
  kind: 'table',
  title: 'Tasks that exited',
  header: ['Exited', 'At', 'Status', 'Cause'],
  rows: exits.map((exit) => [
    exit.task,
    formatTime(exit.atMs),
    describeStatus(exit) || '-',
    exit.cause ?? { text: 'UNEXPLAINED', tone: 'bad' },
  ]),
});
