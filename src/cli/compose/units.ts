import { parseDurationNs } from '../../base/duration.js';
import { specError } from '../error.js';

/** A number without sign or exponent. */
export const DECIMAL = /^(\d+(\.\d*)?|\.\d+)$/;

/** Parses a Go duration, such as `1m30s`, `1.5h` or `500ms`, to nanoseconds. */
export function parseDuration(value: string, where: string): number {
  const totalNs = parseDurationNs(value);
  if (totalNs !== undefined) return totalNs;
  if (value === '') throw specError(where, 'empty duration: use for example 10s');
  throw specError(where, `invalid duration '${value}': use for example 10s or 1m30s`);
}

/** Parses a size such as `50M`, `1.5gb` or `1024` to bytes; units are powers of 1024, as in docker. */
export function parseBytes(value: string, where: string): number {
  const parts = /^(?<count>\d+(\.\d+)?)\s*(?<unit>[kmgtp]?)i?b?$/i.exec(value.trim())?.groups;
  if (parts === undefined)
    throw specError(where, `invalid size '${value}': use for example 50M or 1g`);
  const power = 'kmgtp'.indexOf((parts['unit'] ?? '').toLowerCase() || ' ') + 1;
  return Math.round(Number(parts['count']) * 1024 ** power);
}
