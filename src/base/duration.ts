const UNITS_NS: Readonly<Record<string, number>> = {
  ns: 1,
  us: 1e3,
  // The micro sign and the Greek letter.
  µs: 1e3,
  μs: 1e3,
  ms: 1e6,
  s: 1e9,
  m: 60e9,
  h: 3600e9,
};

/** Parses a Go duration without a sign, such as `1m30s`, `1.5h` or `0`, to whole nanoseconds; `undefined` if invalid. */
export function parseDurationNs(text: string): number | undefined {
  if (text === '0') return 0;
  let totalNs = 0;
  let parsedChars = 0;
  for (const [part, count, unit = ''] of text.matchAll(
    /(\d+(?:\.\d*)?|\.\d+)([nu\u00b5\u03bcm]?s|m|h)/gy,
  )) {
    totalNs += Number(count) * (UNITS_NS[unit] ?? 0);
    parsedChars += part.length;
  }
  return text !== '' && parsedChars === text.length ? Math.round(totalNs) : undefined;
}

/** The same in milliseconds, which may have a fraction. */
export function parseDurationMs(text: string): number | undefined {
  const totalNs = parseDurationNs(text);
  return totalNs === undefined ? undefined : totalNs / 1e6;
}

export function formatSpan(ms: number): string {
  const seconds = Math.max(Math.round(ms / 1000), 0);
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 7200) return `${Math.floor(seconds / 60)} min`;
  return seconds < 172_800
    ? `${Math.floor(seconds / 3600)} h`
    : `${Math.floor(seconds / 86_400)} days`;
}
