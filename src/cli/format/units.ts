// Times, as docker writes them.
import { spanText } from '../../base/docker-units.ts';

const HOUR_MS = 3_600_000;

/** Returns a relative time, such as `3 minutes ago` or `About an hour ago`. */
export function ago(then: string, nowMs: number): string {
  const ms = nowMs - Date.parse(then);
  return `${spanText(ms < HOUR_MS ? ms : Math.round(ms / HOUR_MS) * HOUR_MS)} ago`;
}

/** Returns a duration in Go's notation, such as `1m30s` or `500ms`. */
export function formatGoDuration(ns: number): string {
  if (ns < 0) return `-${formatGoDuration(-ns)}`;
  if (ns === 0) return '0s';
  if (ns < 1e3) return `${ns}ns`;
  if (ns < 1e6) return `${ns / 1e3}µs`;
  if (ns < 1e9) return `${ns / 1e6}ms`;
  const [hours, minutes] = [Math.floor(ns / 3600e9), Math.floor(ns / 60e9)];
  return `${hours ? `${hours}h` : ''}${minutes ? `${minutes % 60}m` : ''}${(ns % 60e9) / 1e9}s`;
}

const MONTHS =
  'January February March April May June July August September October November December'.split(
    ' ',
  );
const WEEKDAYS = 'Sunday Monday Tuesday Wednesday Thursday Friday Saturday'.split(' ');
const LAYOUT =
  /January|Jan|Monday|Mon|MST|2006|Z07(?::?00)?|-07(?::?00)?|\.(?:0{1,9}|9{1,9})(?!\d)|0[1-6]|15|_2|[1-5]|PM|pm/g;

/**
 * Formats a time in UTC.
 *
 * @param layout Go's reference time as it shall look. The default is that of Go's `Time.String`.
 */
export function formatGoTime(iso: string, layout = '2006-01-02 15:04:05.999999999 -0700 MST') {
  const time = new Date(iso);
  const two = (number: number, fill = '0') => String(number).padStart(2, fill);
  const [month, weekday] = [MONTHS[time.getUTCMonth()], WEEKDAYS[time.getUTCDay()]];
  const hours = time.getUTCHours();
  // The reference time numbers these from 1 to 6.
  const parts = [
    ...[time.getUTCMonth() + 1, time.getUTCDate(), hours % 12 || 12],
    ...[time.getUTCMinutes(), time.getUTCSeconds(), time.getUTCFullYear() % 100],
  ];
  const nanoseconds = (/\.(\d{1,9})/.exec(iso)?.[1] ?? '').padEnd(9, '0');
  const words: Readonly<Record<string, string | undefined>> = {
    January: month,
    Jan: month?.slice(0, 3),
    Monday: weekday,
    Mon: weekday?.slice(0, 3),
    2006: iso.slice(0, 4),
    _2: two(time.getUTCDate(), ' '),
    15: two(hours),
    PM: hours < 12 ? 'AM' : 'PM',
    pm: hours < 12 ? 'am' : 'pm',
    MST: 'UTC',
  };
  return layout.replace(LAYOUT, (token) => {
    if (token[0] === 'Z') return 'Z';
    if (token[0] === '-') return token.replace('-07', '+00');
    if (token[0] !== '.')
      return words[token] ?? String(parts[Number(token) - 1]).padStart(token.length, '0');
    const fraction = `.${nanoseconds.slice(0, token.length - 1)}`;
    return token[1] === '0' ? fraction : fraction.replace(/\.?0{0,9}$/, '');
  });
}

export function titleCase(text: string): string {
  return text.slice(0, 1).toUpperCase() + text.slice(1).toLowerCase();
}

export const shortId = (id: string) => id.slice(0, 12);
