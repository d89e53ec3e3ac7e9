import { parseDurationMs } from '../../base/duration.ts';

/**
 * Parses a time of the CLI: seconds since the epoch with a fraction, a Go duration before now (`1h30m`), or a date
 * with an optional time (`2026-01-31T15:04`), local without a time zone. `undefined` if malformed.
 */
export function parseTimeMs(text: string, nowMs: number): number | undefined {
  if (/^\d{1,12}(\.\d{1,9})?$/.test(text)) return Number(text) * 1000;
  const dateMs = parseDateMs(text);
  if (dateMs !== undefined) return dateMs;
  const timeMs = nowMs - (parseDurationMs(text) ?? Number.NaN);
  return Number.isFinite(timeMs) ? timeMs : undefined;
}

const DATE =
  /^(\d{4}-\d\d-\d\d)(?:T(\d\d)(?::(\d\d)(?::(\d\d(?:\.\d{1,9})?))?)?)?(Z|[+-]\d\d:\d\d)?$/i;

function parseDateMs(text: string): number | undefined {
  const [, date, hours = '00', minutes = '00', seconds = '00', zone = ''] = DATE.exec(text) ?? [];
  const timeMs = Date.parse(`${date}T${hours}:${minutes}:${seconds}${zone.toUpperCase()}`);
  return date === undefined || Number.isNaN(timeMs) ? undefined : timeMs;
}
