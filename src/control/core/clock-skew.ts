import type { DetectedProblem } from '../../model/problem-codes.ts';
import { createProblem } from '../../model/problem-texts.ts';

/** Smaller differences may be delays of the network, and affect no certificate. */
const SKEW_MS_MIN = 60_000;

/**
 * Returns the problem of a wrong clock; `undefined` if the difference is harmless.
 *
 * @param aheadMs This node's time minus the manager's.
 */
export function findSkew(aheadMs: number): DetectedProblem | undefined {
  if (Math.abs(aheadMs) < SKEW_MS_MIN) return undefined;
  return createProblem('clock_skew/manager', {
    span: roughly(Math.abs(aheadMs)),
    isAhead: aheadMs > 0,
  });
}

/**
 * Returns the problem of a manager whose clock differs from those of most others.
 *
 * @param aheadsMs This manager's time minus that of each other one.
 */
export function findOddClock(aheadsMs: readonly number[]): DetectedProblem | undefined {
  const skews = aheadsMs.filter((ms) => Math.abs(ms) >= SKEW_MS_MIN).sort((a, b) => a - b);
  const aheadMs = skews[skews.length >> 1];
  if (aheadMs === undefined || 2 * skews.length <= aheadsMs.length) return undefined;
  return createProblem('clock_skew/managers', {
    span: roughly(Math.abs(aheadMs)),
    isAhead: aheadMs > 0,
  });
}

function roughly(durationMs: number): string {
  const minutes = durationMs / 60_000;
  if (minutes < 100) return `${Math.round(minutes)} min`;
  const hours = minutes / 60;
  return hours < 60 ? `${Math.round(hours)} h` : `${Math.round(hours / 24)} days`;
}
