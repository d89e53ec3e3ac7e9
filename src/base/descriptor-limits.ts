/** RLIMIT_NOFILE. */
export interface DescriptorLimits {
  readonly soft: number;
  readonly hard: number;
}

/** prlimit(2) on this process. */
export interface LimitCalls {
  get(): DescriptorLimits;
  /** @returns Whether the kernel accepted the limits. */
  set(limits: DescriptorLimits): boolean;
}

export interface RaisedLimits {
  /** Limits at the start of this process; tasks get the same. */
  readonly started: DescriptorLimits;
  readonly now: DescriptorLimits;
}

/** Twice the need at the maximum load: two per proxied connection and one per UDP flow. */
const DESCRIPTORS_WANTED = 262_144;
/** With this limit the proxy still relays more than 5,000 connections. */
const DESCRIPTORS_ENOUGH = 16_384;

/**
 * Raises both limits to `DESCRIPTORS_WANTED`, or, without the permission, the soft limit to the hard limit. Never lowers
 * a limit.
 *
 * @param startedSoft Soft limit before Node raised it, if known.
 * @param kernelMax `fs.nr_open`: the kernel rejects larger limits.
 */
export function raiseLimits(
  calls: LimitCalls,
  startedSoft: number | undefined,
  kernelMax: number,
): RaisedLimits {
  const before = calls.get();
  const started = { soft: Math.min(startedSoft ?? before.soft, before.hard), hard: before.hard };
  const wanted = Math.min(DESCRIPTORS_WANTED, kernelMax);
  const isRaised = before.hard < wanted && calls.set({ soft: wanted, hard: wanted });
  if (!isRaised && before.soft < before.hard) calls.set({ soft: before.hard, hard: before.hard });
  return { started, now: calls.get() };
}

/** Returns the limit if it is so low that clients of a busy node would notice it. */
export function findLowLimit(raised: RaisedLimits | undefined) {
  if (raised === undefined || raised.now.soft >= DESCRIPTORS_ENOUGH) return undefined;
  return { limit: raised.now.soft, wanted: DESCRIPTORS_WANTED };
}
