/** Reads the date format of RFC 9110 §5.6.7. `Date.parse` alone accepts almost any text. */
export function parseHttpDate(header: string | undefined): number | undefined {
  const isDate = /^\w{3}, \d\d \w{3} \d{4} \d\d:\d\d:\d\d GMT$/.test(header ?? '');
  return (isDate && Date.parse(header ?? '')) || undefined;
}

/**
 * Returns the delay that a response's `Retry-After` asks for (RFC 9110 §10.2.3). A date is compared with the server's own
 * `Date` if there is one, because the clocks may differ.
 */
export function readRetryAfterMs(
  headers: { readonly 'retry-after'?: string | undefined; readonly date?: string | undefined },
  nowMs: number,
): number | undefined {
  const { 'retry-after': header = '', date } = headers;
  const delayMs = /^\d+$/.test(header)
    ? Number(header) * 1_000
    : (parseHttpDate(header) ?? Number.NaN) - (parseHttpDate(date) ?? nowMs);
  return delayMs > 0 ? delayMs : undefined;
}
