/** Go's zero time, which Docker uses for "never". */
export const TIME_ZERO = '0001-01-01T00:00:00Z';

const NS_PER_MS = 1_000_000;

/** RFC 3339 in UTC, without trailing zeros like Go. 0 is Go's zero time. */
export function formatTimeMs(ms: number): string {
  // biome-ignore lint/style/noRestrictedGlobals: this date does not read the clock.
  const iso: string | null = new Date(Math.floor(ms)).toJSON();
  return ms === 0 || iso === null ? TIME_ZERO : iso.replace(/^\+0?|\.?0{1,3}(?=Z)/g, '');
}

export const durationMsOf = (nanoseconds: number) => Math.round(nanoseconds / NS_PER_MS);
export const nanosecondsOf = (durationMs: number) => durationMs * NS_PER_MS;

/** Nanoseconds since the epoch, as a string: the value exceeds 2^53. */
export function formatTimeNs(ms: number): string {
  return String(BigInt(Math.floor(ms)) * BigInt(NS_PER_MS));
}
