/** Finds the times at which two replicas of a system with one primary both acted as the primary. */
import { groupBy } from '../../base/collections.ts';
import type { WriteOperation } from '../../lab/api/types.ts';
import type { Recording, Window } from './recording.ts';

export interface SplitBrain extends Window {
  /** The place that was the primary first, and the one that took over. */
  readonly places: readonly [string, string];
}

/** A time in which one place acknowledged writes, and rejected none. */
interface Term extends Window {
  readonly place: string;
  readonly followsRejection: boolean;
  /** The start of its last acknowledged write. */
  lastStartMs: number;
  toMs: number;
  /** The end of its last lost write. */
  lostAtMs: number;
}

function termsOf(writes: readonly WriteOperation[], lost: ReadonlySet<number>): Term[] {
  const terms: Term[] = [];
  let current: Term | undefined;
  let followsRejection = false;
  for (const { place, outcome, value, startMs, endMs } of writes) {
    if (outcome === 'failed') [current, followsRejection] = [undefined, true];
    if (outcome !== 'ok') continue;
    if (current === undefined) {
      current = { place, followsRejection, fromMs: endMs, lastStartMs: 0, toMs: 0, lostAtMs: -1 };
      terms.push(current);
    }
    current.lastStartMs = startMs;
    current.toMs = endMs;
    if (lost.has(value)) current.lostAtMs = endMs;
  }
  return terms;
}

/**
 * Several places that acknowledge writes prove nothing: etcd's members forward to their leader, and Galera's all accept
 * writes. So this needs all of the following. At most one place acknowledged before the first fault. Another one went
 * from rejecting to acknowledging. The first still acknowledged a write that began after that. And one of the two lost
 * a write of that time.
 */
export function findSplitBrains({ history, audit, faults }: Recording): SplitBrain[] {
  const lost = new Set(audit?.lost.map(({ value }) => value));
  if (lost.size === 0) return [];
  const writes = history.filter((one) => one.kind === 'write');
  writes.sort((a, b) => a.startMs - b.startMs);
  const terms = [...groupBy(writes, ({ place }) => place).values()]
    .flatMap((own) => termsOf(own, lost))
    .sort((a, b) => a.fromMs - b.fromMs);
  const firstFaultMs = faults.reduce((min, { fromMs }) => Math.min(min, fromMs), Infinity);
  const early = terms.filter(({ fromMs }) => fromMs < firstFaultMs);
  if (new Set(early.map(({ place }) => place)).size > 1) return [];

  const found: SplitBrain[] = [];
  let active: Term[] = [];
  for (const term of terms) {
    active = active.filter(({ lastStartMs }) => lastStartMs > term.fromMs);
    const rival = active.find(({ lostAtMs }) => Math.max(lostAtMs, term.lostAtMs) >= term.fromMs);
    if (rival && term.followsRejection)
      found.push({
        places: [rival.place, term.place],
        fromMs: term.fromMs,
        toMs: Math.min(rival.toMs, term.toMs),
      });
    active.push(term);
  }
  return found;
}
