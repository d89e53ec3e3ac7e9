/** The longest limits of Let's Encrypt last a week. */
const RETRY_AFTER_MS_MAX = 8 * 86_400_000;

/** Reads the date format of RFC 9110 §5.6.7. `Date.parse` alone accepts almost any text. */
export function parseHttpDate(header: string | undefined): number | undefined {
  const isDate = /^\w{3}, \d\d \w{3} \d{4} \d\d:\d\d:\d\d GMT$/.test(header ?? '');
  return (isDate && Date.parse(header ?? '')) || undefined;
}

/** Returns the delay that `Retry-After` asks for (RFC 9110 §10.2.3). `nowMs` is the issuer's time. */
export function parseRetryAfter(header: string | undefined, nowMs: number): number | undefined {
  const delayMs = /^\d+$/.test(header ?? '')
    ? Number(header) * 1_000
    : (parseHttpDate(header) ?? Number.NaN) - nowMs;
  return delayMs > 0 ? Math.min(delayMs, RETRY_AFTER_MS_MAX) : undefined;
}
