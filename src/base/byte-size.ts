/** Parses a size such as `50M`, `1.5gb` or `1024` to bytes; units are powers of 1024, as in docker. */
export function parseByteSize(text: string, round = Math.round): number | undefined {
  const parts = /^(?<count>\d+(\.\d+)?)\s*(?<unit>[kmgtp]?)i?b?$/i.exec(text.trim())?.groups;
  if (parts === undefined) return undefined;
  const power = 'kmgtp'.indexOf((parts['unit'] ?? '').toLowerCase() || ' ') + 1;
  return round(Number(parts['count']) * 1024 ** power);
}
