/**
 * Tells a read that prints only one page of the values from an application that has lost the others.
 *
 * Both lack acknowledged values. But a page has the same size whatever is written, and its edge has nothing to do with
 * the faults. The evidence must show both: a loss that a fault can explain stays a loss.
 */
import type { WriteOperation } from '../../lab/api/types.ts';
import type { Recording, Window } from './recording.ts';

/** A successful read. */
export interface SizedRead {
  readonly place: string;
  readonly startMs: number;
  readonly endMs: number;
  /** The number of this run's values that it printed, including those of the warm-up. */
  readonly size: number;
}

export interface LimitEvidence {
  readonly acknowledged: readonly WriteOperation[];
  /** Of all places, in the order of their end. */
  readonly reads: readonly SizedRead[];
  /** The place whose last read decides what is lost. */
  readonly primary: string;
  /** Whether that read has a value. */
  has(value: number): boolean;
  readonly disturbances: readonly Window[];
}

export interface ReadLimit {
  readonly size: number;
  /** If false, the size is suspicious, but a real loss would look the same. */
  readonly isShown: boolean;
}

/** Fewer writes than this could be in flight, or waiting for replication. */
const WRITES_MIN = 5;

/** Sizes that people choose for a page: 10, 20, 25, 30, 50, 100, 250, 1000, and powers of two from 16. */
const isTypical = (size: number) =>
  /^(?:[1-5]0+|250*)$/.test(`${size}`) || (size >= 16 && Number.isInteger(Math.log2(size)));

/** Call it only if the deciding read lacks acknowledged values. */
export function findReadLimit(evidence: LimitEvidence): ReadLimit | undefined {
  const own = evidence.reads.filter(({ place }) => place === evidence.primary);
  const size = own.at(-1)?.size ?? 0;
  if (size === 0 || evidence.reads.some((read) => read.size > size)) return undefined;
  const full = own.filter((read) => read.size === size);
  // Reads do not shrink to less than a page, unless the replica has lost data.
  const hasShrunk = own.length - own.indexOf(full[0] as SizedRead) > full.length;
  const { acknowledged, disturbances } = evidence;
  const quietMs = disturbances.reduce((min, { fromMs }) => Math.min(min, fromMs), Infinity);
  const calmMs = disturbances.reduce((max, { toMs }) => Math.max(max, toMs), -Infinity);
  // A crash can also take writes from before it. Only later ones show that the listing cannot grow again.
  const canTell = !hasShrunk && acknowledged.some(({ startMs }) => startMs > calmMs);
  if (canTell && stopsGrowing(acknowledged, full, quietMs)) return { size, isShown: true };
  const hasPageShape = canTell && isOnePage(evidence, quietMs);
  return hasPageShape || (isTypical(size) && !hasOneGap(evidence))
    ? { size, isShown: hasPageShape && isTypical(size) }
    : undefined;
}

/** Whether writes between two reads added nothing, before anything had disturbed the application. */
function stopsGrowing(
  acknowledged: readonly WriteOperation[],
  full: readonly SizedRead[],
  quietMs: number,
): boolean {
  const [first, last] = [full[0], full.findLast(({ endMs }) => endMs < quietMs)];
  if (first === undefined || last === undefined) return false;
  const between = acknowledged.filter(
    ({ startMs, endMs }) => startMs > first.endMs && endMs < last.startMs,
  );
  return between.length >= WRITES_MIN;
}

/** Whether the read has exactly the oldest or the newest values, and that edge lies well before the first disturbance. */
function isOnePage({ acknowledged, has }: LimitEvidence, quietMs: number): boolean {
  const kept = acknowledged.filter(({ value }) => has(value));
  const missing = acknowledged.filter(({ value }) => !has(value));
  const isSplit = (older: readonly WriteOperation[], newer: readonly WriteOperation[]) =>
    precede(older, newer) && newer.filter(({ endMs }) => endMs < quietMs).length >= WRITES_MIN;
  return isSplit(kept, missing) || isSplit(missing, kept);
}

/** A page lacks the oldest or the newest values, or an arbitrary share of them. A fault leaves one gap between the two. */
function hasOneGap({ acknowledged, has }: LimitEvidence): boolean {
  const found = acknowledged
    .toSorted((a, b) => a.startMs - b.startMs)
    .map(({ value }) => has(value));
  const [first, last] = [found.indexOf(false), found.lastIndexOf(false)];
  return first > 0 && last < found.length - 1 && !found.slice(first, last).includes(true);
}

/** Concurrent writes may be stored in either order. */
function precede(earlier: readonly WriteOperation[], later: readonly WriteOperation[]): boolean {
  const edgeMs = later.reduce((min, { endMs }) => Math.min(min, endMs), Infinity);
  return earlier.every(({ startMs }) => startMs <= edgeMs);
}

/** Faults, the commands of steps, and the failures that nobody had asked for. */
export function listDisturbances({ faults, checks, exits, changes }: Recording): Window[] {
  return [
    ...faults,
    ...checks.filter(({ step }) => step !== undefined),
    ...[...exits, ...changes.filter(({ kind }) => kind !== 'paths.changed')].map(({ atMs }) => ({
      fromMs: atMs,
      toMs: atMs,
    })),
  ];
}
