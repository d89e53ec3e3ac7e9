/** Go's zero time, which Docker uses for "never". */
export const TIME_ZERO = '0001-01-01T00:00:00Z';

const NS_PER_MS = 1_000_000;

/** JavaScript writes the year 10000 as `+010000`; Go has neither the sign nor the padding. */
const EXPANDED_YEAR_PREFIX = /^\+0?/;
/** JavaScript always writes three digits; Go shortens `.120Z` to `.12Z`, and `.000Z` to `Z`. */
const TRAILING_FRACTION_ZEROS = /(?:\.000|00|0)Z$/;

/** RFC 3339 in UTC, without trailing zeros like Go. 0 is Go's zero time. */
export function formatTimeMs(ms: number): string {
  // biome-ignore lint/style/noRestrictedGlobals: this date does not read the clock.
  const iso: string | null = new Date(Math.floor(ms)).toJSON();
  if (ms === 0 || iso === null) return TIME_ZERO;
  return iso.replace(EXPANDED_YEAR_PREFIX, '').replace(TRAILING_FRACTION_ZEROS, 'Z');
}

export const durationMsOf = (nanoseconds: number) => Math.round(nanoseconds / NS_PER_MS);
export const nanosecondsOf = (durationMs: number) => durationMs * NS_PER_MS;

/** Nanoseconds since the epoch, as a string: the value exceeds 2^53. */
export function formatTimeNs(ms: number): string {
  return String(BigInt(Math.floor(ms)) * BigInt(NS_PER_MS));
}
