/** This file decides whether an update has made a service answer clearly more requests with 5xx (ADR 65). */
import type { ErrorCounts, ErrorInterval } from '../wire/error-counts.js';

/** Errors come in bursts, as when an old task ends. A burst of one second lies in this many intervals of all nodes. */
const BURST_INTERVALS = 4;
const ERRORS_MIN = 10;
/** The last 5 s show a share that grows with the update, and the whole time shows that of a quiet site. */
const WINDOWS_INTERVALS = [10, Infinity];
/** This many of the last requests before the update show an outage that it is meant to end. */
const LATEST_REQUESTS = 100;
/** The new share is tested twice a second, so its bound lies more standard deviations away. */
const DEVIATIONS = { before: 2, after: 3.5 };
/** A share is clearly larger if its odds are twice the old ones, and it exceeds that by five points. */
const MARGIN = { odds: 2, share: 0.05 };

export interface ErrorShares {
  readonly before: number;
  readonly after: number;
}

/** Returns both shares if the update must be rolled back. @param nodes The counts of any subset of the nodes. */
export function findErrorRise(nodes: readonly ErrorCounts[]): ErrorShares | undefined {
  const before = addNodes(nodes.map((node) => node.before));
  const after = addNodes(nodes.map((node) => node.after));
  const old = before.reduce(add, NONE);
  const latest = before.reduce((a, b) => (a.requests < LATEST_REQUESTS ? add(a, b) : a), NONE);
  const usual = Math.max(boundShare(old, DEVIATIONS.before), shareOf(latest));
  const limit = (MARGIN.odds * usual) / (1 + (MARGIN.odds - 1) * usual) + MARGIN.share;
  const failing = WINDOWS_INTERVALS.map((count) => after.slice(0, count)).find((window) => {
    const rest = window.toSorted((a, b) => b.errors - a.errors).slice(BURST_INTERVALS);
    const sum = rest.reduce(add, NONE);
    return sum.errors >= ERRORS_MIN && boundShare(sum, -DEVIATIONS.after) > limit;
  });
  return failing && { before: shareOf(old), after: shareOf(failing.reduce(add)) };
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

const shareOf = ({ requests, errors }: ErrorInterval) => (requests === 0 ? 0 : errors / requests);

/** Returns an end of Wilson's score interval: the upper one for a positive `z`, which is 1 without requests. */
function boundShare(counts: ErrorInterval, z: number): number {
  const { requests, errors } = counts;
  const spread = z * Math.sqrt(errors * (1 - shareOf(counts)) + (z * z) / 4);
  return (errors + (z * z) / 2 + spread) / (requests + z * z);
}
