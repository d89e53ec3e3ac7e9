/**
 * Checks the history of a set to which values are only added, as Jepsen's `set-full` does.
 *
 * A value is known to be stored once its write was acknowledged, or a read returned it. Jepsen calls every known value
 * that disappears lost. Here it is `lost` if it was acknowledged, and `dirty` if it was only read.
 *
 * Each value is written once, so it can be judged alone, and no search over orderings is needed. The time is
 * O(values × places × log reads), plus the changes between successive reads. Operations that overlap in time prove
 * nothing about each other.
 */
import { groupBy } from '../../base/collections.ts';
import type {
  Anomaly,
  Evidence,
  HistoryOptions,
  HistoryResult,
  WriteOperation,
} from '../api/types.ts';
import type { CompactRead, History } from './history.ts';
import { ReadSeries } from './read-series.ts';

type Writes = ReadonlyMap<number, WriteOperation>;

interface Findings extends HistoryResult {
  /** Failed writes that are stored. Many clients also fail if they do not know the result, so these need not be anomalies. */
  readonly rejected: readonly Anomaly[];
  /** Why the history proves nothing. */
  readonly inconclusive?: string;
}

export function findAnomalies(
  history: History,
  { primary, definiteFailures }: HistoryOptions = {},
): Findings {
  const writes = history.filter((one) => one.kind === 'write');
  const reads = history.filter((one) => one.kind === 'read').filter(isOk);
  const byValue = new Map(writes.map((write) => [write.value, write]));
  const places = groupBy(reads, ({ place }) => place);
  const all = Array.from(places.values(), (own) => new ReadSeries(own));
  const writtenMs = writes.reduce((max, { endMs }) => Math.max(max, endMs), -Infinity);
  const final = all.filter((series) => series.at(-1).startMs >= writtenMs);
  const deciding = final.filter((one) => primary === undefined || one.at(-1).place === primary);
  const finalPlaces = final.map((series) => series.at(-1).place);
  const nothing = { anomalies: [], rejected: [], finalPlaces };
  if (!writes.some(isOk)) return { ...nothing, inconclusive: 'no write was acknowledged' };
  if (deciding.length === 0)
    return { ...nothing, inconclusive: 'no read succeeded after the last write' };

  const survives = ({ value }: WriteOperation) => deciding.some((one) => one.endsWith(value));
  const gone = writes.filter((write) => !survives(write));
  const rejected = writes.flatMap((write) => findRejected(write, deciding));
  const proofs = listProofs(writes.filter(survives), all);
  const anomalies = [
    ...gone.flatMap((write) =>
      isOk(write)
        ? explainLoss(write, all, deciding[0] as ReadSeries)
        : findDirty(write, all, deciding),
    ),
    ...(definiteFailures ? rejected : []),
    ...all.flatMap((series) => findStale(series, proofs)),
    ...writes.flatMap((write) => findReappearance(write, all)),
    ...findDiverged(final, byValue),
    ...findExtraValues(reads, byValue),
  ];
  return { anomalies: anomalies.sort((a, b) => a.atMs - b.atMs), rejected, finalPlaces };
}

const isOk = ({ outcome }: History[number]) => outcome === 'ok';

function cite(operation: History[number] | undefined, hasValue = true): Evidence[] {
  if (operation === undefined) return [];
  const { kind, place, startMs, endMs, outcome } = operation;
  return [{ kind, place, startMs, endMs, outcome, hasValue }];
}

function explainLoss(
  write: WriteOperation,
  all: readonly ReadSeries[],
  final: ReadSeries,
): Anomaly {
  const { value, startMs: atMs } = write;
  const [lastSeen] = all
    .flatMap((series) => series.lastWith(value) ?? [])
    .sort((a, b) => b.startMs - a.startMs);
  const evidence = [...cite(write), ...cite(lastSeen), ...cite(final.at(-1), false)];
  return { kind: 'lost', value, atMs, evidence };
}

/**
 * For an unacknowledged write that the deciding reads lack. It may take effect at any time, so its absence counts only
 * in a read that started after another had returned it.
 */
function findDirty(
  write: WriteOperation,
  all: readonly ReadSeries[],
  deciding: readonly ReadSeries[],
): Anomaly[] {
  const { value } = write;
  const [seen] = all
    .flatMap((series) => series.firstWith(value) ?? [])
    .sort((a, b) => a.endMs - b.endMs);
  const missed = seen && deciding.find((series) => series.at(-1).startMs > seen.endMs);
  if (!seen || !missed) return [];
  const evidence = [...cite(write), ...cite(seen), ...cite(missed.at(-1), false)];
  return [{ kind: 'dirty', value, atMs: seen.startMs, evidence }];
}

function findRejected(write: WriteOperation, deciding: readonly ReadSeries[]): Anomaly[] {
  const { value, outcome, startMs: atMs } = write;
  const holder = outcome === 'failed' && deciding.find((series) => series.endsWith(value));
  if (!holder) return [];
  return [{ kind: 'rejected', value, atMs, evidence: [...cite(write), ...cite(holder.at(-1))] }];
}

/** For each value, the operation that first showed it to be stored: its acknowledgement, or a read. Oldest first. */
function listProofs(writes: readonly WriteOperation[], all: readonly ReadSeries[]) {
  return writes
    .map((write) => {
      const reads = all.flatMap((series) => series.firstWith(write.value) ?? []);
      const proof = [...reads, ...(isOk(write) ? [write] : [])].reduce((a, b) =>
        a.endMs < b.endMs ? a : b,
      );
      return { value: write.value, proof };
    })
    .sort((a, b) => a.proof.endMs - b.proof.endMs);
}

/**
 * Reports each stale read once, with the oldest value that it lacks. A replica that is cut off lacks many values in many
 * reads, so `next` skips the reads that are already reported, as in a union-find structure with path halving.
 */
function findStale(series: ReadSeries, proofs: ReturnType<typeof listProofs>): Anomaly[] {
  const next = Array.from({ length: series.reads.length + 1 }, (_, index) => index);
  const nextUnreported = (from: number) => {
    let index = from;
    for (; next[index] !== index; index = Number(next[index]))
      next[index] = Number(next[Number(next[index])]);
    return index;
  };
  const found: Anomaly[] = [];
  for (const { value, proof } of proofs)
    for (const { from, to } of series.gaps(value, proof.endMs))
      for (let index = nextUnreported(from); index < to; index = nextUnreported(index)) {
        next[index] = index + 1;
        const read = series.at(index);
        found.push({
          kind: 'stale',
          value,
          atMs: read.startMs,
          stalenessMs: read.startMs - proof.endMs,
          evidence: [...cite(proof), ...cite(read, false)],
        });
      }
  return found;
}

/** Only the reads of one place are compared, because a difference between two places is ordinary replication lag. */
function findReappearance({ value }: WriteOperation, all: readonly ReadSeries[]): Anomaly[] {
  for (const series of all) {
    const seen = series.firstWith(value);
    const gap = seen && series.gaps(value, seen.endMs)[0];
    if (gap === undefined || gap.to === series.reads.length) continue;
    const missed = series.at(gap.from);
    const evidence = [...cite(seen), ...cite(missed, false), ...cite(series.at(gap.to))];
    return [{ kind: 'reappeared', value, atMs: missed.startMs, evidence }];
  }
  return [];
}

/** Reports each place whose final read lacks a value that another final read has. */
function findDiverged(final: readonly ReadSeries[], writes: Writes): Anomaly[] {
  const holders = new Map<number, CompactRead>();
  for (const series of final)
    for (const value of series.values())
      if (series.endsWith(value)) holders.set(value, series.at(-1));
  return final.flatMap((series): Anomaly[] => {
    const value = holders.keys().find((one) => !series.endsWith(one));
    if (value === undefined) return [];
    const read = series.at(-1);
    const evidence = [
      ...cite(writes.get(value)),
      ...cite(holders.get(value)),
      ...cite(read, false),
    ];
    return [{ kind: 'diverged', value, atMs: read.startMs, evidence }];
  });
}

/** Reports each value that a read returned several times, or before anybody had tried to write it. */
function findExtraValues(reads: readonly CompactRead[], writes: Writes): Anomaly[] {
  const found = { duplicated: new Map<number, Anomaly>(), unexpected: new Map<number, Anomaly>() };
  const report = (kind: keyof typeof found, value: number, read: CompactRead) => {
    if (found[kind].has(value)) return;
    const evidence = [...cite(writes.get(value)), ...cite(read)];
    found[kind].set(value, { kind, value, atMs: read.startMs, evidence });
  };
  for (const read of reads)
    for (const [value, copies] of read.changes) {
      if (copies > 1) report('duplicated', value, read);
      if (copies > 0 && read.endMs < (writes.get(value)?.startMs ?? Infinity))
        report('unexpected', value, read);
    }
  return [...found.duplicated.values(), ...found.unexpected.values()];
}
