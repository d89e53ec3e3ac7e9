import { parseDurationMs } from '../../base/duration.ts';
import { formatNumber } from '../../health/page/index.ts';
import type { Unit } from '../core/metrics.ts';

/**
 * Matches what may follow a number; the group is a key of `EXPONENTS`. `5GB` and a time without a unit are ambiguous.
 */
const SUFFIXES: Readonly<Record<Unit, RegExp>> = {
  'bit/s': /^([kKmMgGtT]?)(?:[bB]its?(?:\/s)?|bps|b\/s)$|^([kKMGT])$/,
  '/s': /^([kKM]?)(?:\/s|pps)?$/,
  bytes: /^(?:B|bytes)?$/,
  ms: /^[u\u00b5\u03bcm]?s$/,
  '%': /^%?$/,
};
const EXPONENTS: Readonly<Record<string, number>> = { k: 3, m: 6, g: 9, t: 12 };

/** `5Gbit`, `2 ms`, `20k`, `0.1%` as a number of `unit`; `undefined` if invalid. */
export function parseQuantity(text: string, unit: Unit): number | undefined {
  const [, number, suffix = ''] =
    /^(\d{1,15}(?:\.\d+)?|\.\d+)\s*([^\s\d]*)$/.exec(text.trim()) ?? [];
  const match = SUFFIXES[unit].exec(suffix);
  if (number === undefined || match === null) return undefined;
  if (unit === 'ms') return parseDurationMs(number + suffix);
  return Number(`${number}e${EXPONENTS[(match[1] ?? match[2] ?? '').toLowerCase()] ?? 0}`);
}

/** The unit in which values around `typical` are shown. */
export function scaleOf(unit: Unit, typical: number): { label: string; factor: number } {
  if (unit !== 'bit/s') return { label: unit, factor: 1 };
  return typical >= 1e9 ? { label: 'Gbit/s', factor: 1e9 } : { label: 'Mbit/s', factor: 1e6 };
}

/** @param scale Lets several values share a unit. */
export function formatQuantity(
  value: number | undefined,
  unit: Unit,
  scale?: ReturnType<typeof scaleOf>,
): string {
  if (value === undefined) return '–';
  const { label, factor } = scale ?? scaleOf(unit, value);
  return `${formatNumber(value / factor)}${unit === '/s' ? '' : ' '}${label}`;
}
