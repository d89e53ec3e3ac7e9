const TIMESTAMP = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d{1,9})?(?:Z|[+-]\d\d:\d\d)$/;
const FRACTION_AT = '2026-11-27T02:18:57.'.length;
const DAY_S = 86_400;

/** Days from the Unix epoch to a date of the Gregorian calendar. Years start in March, so the leap day is the last one. */
function daysOf(year: number, month: number, day: number): number {
  const shifted = month > 2 ? year : year - 1;
  const era = Math.floor(shifted / 400);
  const yearOfEra = shifted - era * 400;
  const dayOfYear = Math.floor((153 * (month > 2 ? month - 3 : month + 9) + 2) / 5) + day - 1;
  const leaps = Math.floor(yearOfEra / 4) - Math.floor(yearOfEra / 100);
  return era * 146_097 + yearOfEra * 365 + leaps + dayOfYear - 719_468;
}

/** Nanoseconds from the Unix epoch to an RFC 3339 timestamp; `undefined` if it is malformed. */
export function parseNanos(text: string): bigint | undefined {
  // Runs for each line of a log: capture groups would take most of the time.
  if (!TIMESTAMP.test(text)) return undefined;
  const isUtc = text.endsWith('Z');
  const zoneAt = text.length - (isUtc ? 'Z' : '+01:00').length;
  const zone = isUtc ? 0 : minutesAt(text, zoneAt + 1) * (text[zoneAt] === '-' ? -1 : 1);
  const days = daysOf(numberAt(text, 0, 4), numberAt(text, 5, 2), numberAt(text, 8, 2));
  const seconds = days * DAY_S + (minutesAt(text, 11) - zone) * 60 + numberAt(text, 17, 2);
  const digits = zoneAt - FRACTION_AT;
  const nanos = numberAt(text, FRACTION_AT, digits) * 10 ** (9 - digits);
  return BigInt(seconds) * 1_000_000_000n + BigInt(nanos);
}

/** Reads `HH:MM`. */
const minutesAt = (text: string, at: number) =>
  numberAt(text, at, 2) * 60 + numberAt(text, at + 3, 2);

function numberAt(text: string, start: number, digits: number): number {
  let value = 0;
  for (let at = start; at < start + digits; at++) value = value * 10 + text.charCodeAt(at) - 48;
  return value;
}
