import { parseByteSize } from '../../base/byte-size.ts';
import { parseDurationNs } from '../../base/duration.ts';
import { specError } from '../error.ts';

/** A number without sign or exponent. */
export const DECIMAL = /^(\d+(\.\d*)?|\.\d+)$/;

/** Parses a Go duration, such as `1m30s`, `1.5h` or `500ms`, to nanoseconds. */
export function parseDuration(value: string, where: string): number {
  const totalNs = parseDurationNs(value);
  if (totalNs !== undefined) return totalNs;
  if (value === '') throw specError(where, 'empty duration: use for example 10s');
  throw specError(where, `invalid duration '${value}': use for example 10s or 1m30s`);
}

export function parseBytes(value: string, where: string): number {
  const bytes = parseByteSize(value);
  if (bytes !== undefined) return bytes;
  throw specError(where, `invalid size '${value}': use for example 50M or 1g`);
}
