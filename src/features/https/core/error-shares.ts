/** Detects when a service's share of 5xx responses rises during an update, and when it recovers (ADR 65). */
import { type ErrorCounts, type ErrorInterval, INTERVALS_MAX } from '../wire/error-counts.ts';

/** Errors come in bursts, as when an old task ends. A burst of one second lies in this many intervals of all nodes. */
const BURST_INTERVALS = 4;
const ERRORS_MIN = 10;
/** The last 5 s show a share that grows with the update, and the whole time shows that of a quiet site. */
const WINDOWS_INTERVALS = [10, Infinity];
/** This many of the last requests before the update show an outage that it is meant to end. */
const LATEST_REQUESTS = 100;
/** The new share is tested twice a second, so its bound lies more standard deviations away. */
const DEVIATIONS = { before: 2, after: 3.5, trial: 2 };
/** A share is clearly larger if its odds are twice the old ones, and it exceeds that by five points. */
const MARGIN = { odds: 2, share: 0.05 };

/** A version that fails this share of its requests does not work, whatever happened before. */
const BROKEN_SHARE = 0.5;
/** The shortest windows that show that errors have ended, and that they continue. */
const RECOVERY = { intervals: 10, requests: 60 };
const ONGOING = { intervals: 3, requests: 5 };

export interface ErrorShares {
  readonly before: number;
  readonly after: number;
}

/**
 * Returns both shares if clearly more requests fail than before the update.
 *
 * @param nodes The counts of any subset of the nodes.
 * @param isRollback A rollback usually starts from many errors, and must end them.
 */
export function findErrorRise(
  nodes: readonly ErrorCounts[],
  isRollback = false,
): ErrorShares | undefined {
  const after = addNodes(nodes.map((node) => node.after));
  const { old, limit } = readBaseline(nodes, isRollback);
  const failing = WINDOWS_INTERVALS.map((count) => after.slice(0, count)).find((window) => {
    const rest = window.toSorted((a, b) => b.errors - a.errors).slice(BURST_INTERVALS);
    const sum = rest.reduce(add, NONE);
    return sum.errors >= ERRORS_MIN && boundShare(sum, -DEVIATIONS.after) > limit;
  });
  return failing && { before: shareOf(old), after: shareOf(failing.reduce(add)) };
}

/** Missing counts are no recovery. The threshold is below that of a rise, so that a hold does not flap. */
export function hasRecovered(nodes: readonly ErrorCounts[], isRollback: boolean): boolean {
  const latest = sumLatest(nodes, RECOVERY);
  const isLongEnough = nodes.some(({ after }) => after.length >= RECOVERY.intervals);
  return (
    isLongEnough &&
    latest.requests > 0 &&
    shareOf(latest) <= readBaseline(nodes, isRollback).recovered
  );
}

/** Returns whether there has been no error for 5 s, and for so long that `ERRORS_MIN` were due at their earlier rate. */
export function haveErrorsStopped(nodes: readonly ErrorCounts[]): boolean {
  const after = addNodes(nodes.map((node) => node.after));
  const quiet = after.findIndex(({ errors }) => errors > 0);
  // The rate is unknown, as after an election, so the whole record must be clean.
  if (quiet < 0) return after.length >= INTERVALS_MAX;
  const span = after.findLastIndex(({ errors }) => errors > 0) - quiet + 1;
  return quiet >= RECOVERY.intervals && (sumAfter(nodes).errors / span) * quiet >= ERRORS_MIN;
}

export const isStillFailing = (nodes: readonly ErrorCounts[]): boolean =>
  shareOf(sumLatest(nodes, ONGOING)) > readBaseline(nodes, false).recovered;

export const measureShares = (nodes: readonly ErrorCounts[]): ErrorShares => ({
  before: shareOf(readBaseline(nodes, false).old),
  after: shareOf(sumLatest(nodes, RECOVERY)),
});

export const sumAfter = (nodes: readonly ErrorCounts[]): ErrorInterval =>
  nodes.flatMap(({ after }) => after).reduce(add, NONE);

export const failsClearlyMore = (a: ErrorInterval, b: ErrorInterval): boolean =>
  boundShare(a, -DEVIATIONS.trial) > boundShare(b, DEVIATIONS.trial);

function readBaseline(nodes: readonly ErrorCounts[], isRollback: boolean) {
  const before = addNodes(nodes.map((node) => node.before));
  const old = before.reduce(add, NONE);
  const latest = before.reduce((a, b) => (a.requests < LATEST_REQUESTS ? add(a, b) : a), NONE);
  const usual = Math.max(boundShare(old, DEVIATIONS.before), shareOf(latest));
  const raised = (MARGIN.odds * usual) / (1 + (MARGIN.odds - 1) * usual) + MARGIN.share;
  const limit = isRollback ? Math.min(raised, BROKEN_SHARE) : raised;
  // A restarted agent has lost its baseline, which must not end a hold.
  const recovered = old.requests === 0 ? MARGIN.share : Math.min(limit, (shareOf(old) + limit) / 2);
  return { old, limit, recovered };
}

function sumLatest(nodes: readonly ErrorCounts[], least: typeof RECOVERY): ErrorInterval {
  return addNodes(nodes.map(({ after }) => after)).reduce(
    (sum, one, age) =>
      age < least.intervals || sum.requests < least.requests ? add(sum, one) : sum,
    NONE,
  );
}

const NONE: ErrorInterval = { requests: 0, errors: 0 };

const add = (a: ErrorInterval, b: ErrorInterval): ErrorInterval => ({
  requests: a.requests + b.requests,
  errors: a.errors + b.errors,
});

function addNodes(series: readonly (readonly ErrorInterval[])[]): ErrorInterval[] {
  const sums: ErrorInterval[] = [];
  for (const intervals of series)
    for (const [age, interval] of intervals.entries()) sums[age] = add(sums[age] ?? NONE, interval);
  return sums;
}

export const shareOf = ({ requests, errors }: ErrorInterval): number =>
  requests === 0 ? 0 : errors / requests;

/** Returns an end of Wilson's score interval: the upper one for a positive `z`, which is 1 without requests. */
function boundShare(counts: ErrorInterval, z: number): number {
  const { requests, errors } = counts;
  const spread = z * Math.sqrt(errors * (1 - shareOf(counts)) + (z * z) / 4);
  return (errors + (z * z) / 2 + spread) / (requests + z * z);
}
