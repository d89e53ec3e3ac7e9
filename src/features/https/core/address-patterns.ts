/**
 * Caddy can compare only a connection's address with ranges in all versions, and for each name apart. This file has the
 * regular expressions (RE2) that do it for the text of a header.
 */
import type { AddressRange } from '../../../base/address-ranges.ts';

/** The values that a byte of IPv4 or a group of IPv6 may have. */
type Part = { readonly low: number; readonly high: number };

function splitRange({ words, masks, isV4 }: AddressRange): Part[] {
  const [shifts, all] = isV4 ? [[24, 16, 8, 0], 0xff] : [[16, 0], 0xffff];
  return (isV4 ? [3] : [0, 1, 2, 3]).flatMap((at) =>
    shifts.map((shift) => {
      const mask = ((masks[at] ?? 0) >>> shift) & all;
      const low = ((words[at] ?? 0) >>> shift) & mask;
      return { low, high: low | (all & ~mask) };
    }),
  );
}

export function formatRange(range: AddressRange): string {
  const bits = range.masks.reduce((sum, mask) => sum + Math.clz32(~mask), 0);
  const lows = splitRange(range).map(({ low }) => low.toString(range.isV4 ? 10 : 16));
  if (range.isV4) return `${lows.join('.')}/${bits - 96}`;
  return `${lows.join(':').replace(/(^|:)0(:0)+(:|$)/, '::')}/${bits}`;
}

function matchByte({ low, high }: Part): string {
  if (high - low === 0xff) return '\\d+';
  return `(?:${Array.from({ length: high - low + 1 }, (_, i) => low + i).join('|')})`;
}

/** Leading zeros may be left out. */
function matchGroup({ low, high }: Part): string {
  if (high - low === 0xffff) return '[\\da-f]+';
  return [12, 8, 4, 0].reduce((before, shift) => {
    const digits = '0123456789abcdef'.slice((low >> shift) & 15, ((high >> shift) & 15) + 1);
    return shift > 0 && low >> shift === 0 ? `(?:${before}[${digits}])?` : `${before}[${digits}]`;
  }, '');
}

/** Returns a pattern for each place of `::` (RFC 4291 §2.2) that matters for the range. */
function matchIpv6(parts: readonly Part[]): string[] {
  const groups = parts.map(matchGroup);
  const join = (from: number, to = 8) => groups.slice(from, to).join(':');
  const fixed = 1 + parts.findLastIndex(({ low, high }, at) => at === 0 || high - low < 0xffff);
  const forms = [fixed < 8 ? `${join(0, fixed)}:[\\da-f:]+` : join(0)];
  for (let start = 0; start < fixed; start++)
    for (let end = start; parts[end]?.low === 0; end++)
      forms.push(`${join(0, start)}::${join(end + 1)}`);
  return forms;
}

/** Returns a pattern in lower case for the addresses in the ranges. */
export function matchRanges(ranges: readonly AddressRange[]): string {
  const forms = ranges.flatMap((range) =>
    range.isV4 ? splitRange(range).map(matchByte).join('\\.') : matchIpv6(splitRange(range)),
  );
  return `(?:${forms.join('|')})`;
}

/** The first group of the pattern is the last entry of `X-Forwarded-For` that no trusted proxy has. A client can forge only earlier ones. */
export function matchClient(trusted: readonly AddressRange[]): string {
  // Some proxies write an address with brackets or a port, or IPv4 as IPv6.
  const client = String.raw`\[?(?:::ffff:)?((?:\d+\.){3}\d+|[\da-f]*:[\da-f:]+)\]?(?::\d+)?`;
  return String.raw`(?i)(?:^|,)\s*${client}(?:\s*,\s*${matchRanges(trusted)})*\s*$`;
}
