/** The anomalies of a history and the operations that prove them, in the wording that all report formats share. */
import { groupBy } from '../base/collections.ts';
import type { Table } from '../health/page/index.ts';
import type { Anomaly, Evidence } from '../lab/api/types.ts';
import { ANOMALY_METRICS, type Assertion, formatMs } from './core/assertions.ts';
import type { Recording } from './core/recording.ts';

const NOUNS: Readonly<Record<Anomaly['kind'], string>> = {
  lost: 'lost write',
  dirty: 'dirty read',
  stale: 'stale read',
  reappeared: 'reappeared write',
  diverged: 'diverged replica',
  duplicated: 'duplicated write',
  unexpected: 'unexpected value',
  rejected: 'failed but stored write',
};
const WRITE_RESULTS = { ok: 'acknowledged', failed: 'failed to store', unknown: 'may have stored' };

export const countOf = (count: number, noun: string) => `${count} ${noun}${count === 1 ? '' : 's'}`;

export function describePhase({ faults }: Recording, atMs: number): string {
  const active = faults.flatMap(({ fromMs, toMs }, i) =>
    fromMs <= atMs && atMs <= toMs ? i + 1 : [],
  );
  if (active.length > 0) return `during fault ${active.join(', ')}`;
  const previous = faults.findLastIndex(({ toMs }) => toMs < atMs);
  return previous < 0 ? 'before any fault' : `after fault ${previous + 1}`;
}

/** One entry for each kind that occurred. Its example is the stalest read, or else the first case. */
export function groupAnomalies({ audit }: Recording) {
  return Array.from(
    groupBy(audit?.anomalies ?? [], ({ kind }) => kind),
    ([kind, all]) => ({
      kind,
      all,
      metric: ANOMALY_METRICS[kind],
      title: countOf(all.length, NOUNS[kind]),
      example: all.reduce((a, b) => ((b.stalenessMs ?? 0) > (a.stalenessMs ?? 0) ? b : a)),
    }),
  );
}

/** Stale reads alone were once taken for the whole test of linearizable reads, so their absence must not mislead. */
export function warnOfDirtyReads(assertions: readonly Assertion[], { audit }: Recording): string[] {
  const metrics = assertions.map(({ metric }) => metric);
  const dirty = audit?.anomalies?.filter(({ kind }) => kind === 'dirty').length ?? 0;
  if (dirty === 0 || !metrics.includes('reads.stale') || metrics.includes('reads.dirty')) return [];
  return [
    `reads are not linearizable, because they returned ${countOf(dirty, 'value')} that the application later discarded: 'reads.stale' does not count that, so also assert 'reads.dirty == 0'`,
  ];
}

export function describeResult({ kind, value, stalenessMs }: Anomaly, operation: Evidence): string {
  if (operation.kind === 'write') return `${WRITE_RESULTS[operation.outcome]} ${value}`;
  if (!operation.hasValue)
    return `lacks ${value}${stalenessMs === undefined ? '' : ` after ${formatMs(stalenessMs)}`}`;
  if (kind === 'duplicated') return `has ${value} more than once`;
  return kind === 'unexpected' ? `has ${value}, which nobody had written` : `has ${value}`;
}

/** Milliseconds matter here, because the proof is the order of the operations. */
const formatInstant = (ms: number) => `${(ms / 1000).toFixed(3)}s`;

export const anomalyTable = (recording: Recording): Table => ({
  kind: 'table',
  title: 'Anomalies, each with the operations that prove one case',
  header: ['Anomaly', 'From', 'To', 'Example', 'Result'],
  rows: groupAnomalies(recording).flatMap(({ title, example }) =>
    example.evidence.map((operation, i) => [
      i === 0 ? { text: title, tone: 'bad' as const } : '',
      formatInstant(operation.startMs),
      formatInstant(operation.endMs),
      `${operation.kind} ${operation.place}, ${describePhase(recording, operation.endMs)}`,
      describeResult(example, operation),
    ]),
  ),
});

export function describeReads({ history, audit }: Recording): string[] {
  const reads = history.filter(({ kind }) => kind === 'read');
  if (reads.length === 0) return [];
  const succeeded = reads.filter(({ outcome }) => outcome === 'ok').length;
  const final = audit?.finalPlaces?.toSorted().join(', ');
  return [
    `Reads: ${succeeded} of ${reads.length} succeeded${final ? `; final reads ${final}` : ''}.`,
  ];
}
