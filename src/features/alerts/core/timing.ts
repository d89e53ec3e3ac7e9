export const REQUEST_TIMEOUT_MS = 30_000;

/** Derives all delays from the one that the user sets. */
export const deriveTiming = (afterMs: number) => ({
  afterMs,
  /** Between two evaluations of the problem list. */
  checkMs: Math.min(Math.max(afterMs / 8, 2000), 30_000),
  heartbeatMs: Math.min(afterMs / 2, 60_000),
  /** Between two messages, and before a new leader's first one: its predecessor may have a request in flight. */
  spacingMs: Math.min(afterMs / 2, 1.5 * REQUEST_TIMEOUT_MS),
  /** The sustained message rate, and the longest backoff. */
  refillMs: Math.min(3 * afterMs, 360_000),
  /** The longest wait before a flapping problem counts as resolved. */
  holdMsMax: Math.min(15 * afterMs, 3_600_000),
});

export type Timing = ReturnType<typeof deriveTiming>;
