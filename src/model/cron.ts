/** The calendar of scheduled jobs. Croner gets every time as an argument, so it starts no timer and reads no clock. */
import { Cron } from 'croner';
import type { Syntax } from './label-values.ts';

export const NEVER = 'never';

const TEXT_CHARS_MAX = 256;
const CACHED_MAX = 4_096;
const SECOND_MS = 1_000;

// biome-ignore lint/style/noRestrictedGlobals: Croner takes times as dates, and this one does not read the clock.
const toDate = (atMs: number) => new Date(atMs);

export const formatUtc = (atMs: number) =>
  `${toDate(atMs).toISOString().slice(0, 19).replace('T', ' ')} UTC`;

/** Parsing takes far longer than the search for a time, and labels are read often. */
const calendars = new Map<string, Cron | undefined>();

function findCalendar(pattern: string, timezone: string): Cron | undefined {
  const key = `${timezone} ${pattern}`;
  if (calendars.has(key)) return calendars.get(key);
  if (calendars.size >= CACHED_MAX) calendars.clear();
  const calendar = parseCalendar(pattern, timezone);
  calendars.set(key, calendar);
  return calendar;
}

/** A name such as `@daily` has only empty fields. */
function splitFields(pattern: string) {
  const fields = pattern.startsWith('@') ? [] : pattern.split(/\s+/);
  const [hour = '', day = '', month = '', weekday = ''] = fields.slice(-4);
  return { hasSeconds: fields.length === 6, hour, day, month, weekday };
}

const beginsWithStar = (field: string) => /^[*?]/.test(field);

/** Returns whether the pattern restricts both the day and the weekday, and both must match. */
export function joinsDayAndWeekday(pattern: string): boolean {
  const { day, weekday } = splitFields(pattern);
  return [day, weekday].some(beginsWithStar) && ![day, weekday].some((one) => /^[*?]$/.test(one));
}

function parseCalendar(pattern: string, timezone: string): Cron | undefined {
  const { day, weekday } = splitFields(pattern);
  try {
    const calendar = new Cron(pattern, {
      // A fixed offset saves loading the time zone database.
      ...(timezone === 'UTC' ? { utcOffset: 0 } : { timezone }),
      mode: '5-or-6-parts',
      sloppyRanges: true,
      // Vixie cron joins day and weekday by "or" only if neither begins with a star.
      domAndDow: [day, weekday].some(beginsWithStar),
      // Vixie cron also counts a list of hours as fixed times when the clocks change.
      fixedTimeRule: 'no-wildcard',
    });
    // This finds an unknown time zone, and a day that never comes, such as 30 February.
    return calendar.nextRun(toDate(0)) === null ? undefined : calendar;
  } catch {
    return undefined;
  }
}

export const CRON_PATTERN: Syntax<string> = {
  wanted:
    'minute, hour, day, month and weekday of a time that exists, as in "0 3 * * *", or @hourly, @daily, @weekly, @monthly or never',
  parse(text) {
    const pattern = text.toLowerCase().replace(/\s+/g, ' ');
    if (pattern === NEVER) return NEVER;
    // Croner would take a text with a colon for a single date.
    const isPlain = pattern.length <= TEXT_CHARS_MAX && /^[a-z0-9 *,/?#@+-]+$/.test(pattern);
    return isPlain && findCalendar(pattern, 'UTC') ? pattern : undefined;
  },
  // AWS and Quartz require a question mark as the day or the weekday.
  findAmbiguity(text) {
    const { hasSeconds, hour, day, month, weekday } = splitFields(text);
    if (!hasSeconds) return undefined;
    if (hour === '?' || month === '?')
      return 'six fields end with the year at AWS, but begin with the second here: leave out the year, and write weekdays as names';
    return day === '?' && /(^|[,-])\d/.test(weekday)
      ? 'weekday 1 is Sunday in Quartz, but Monday here: write weekdays as names, such as mon-fri'
      : undefined;
  },
};

export const TIME_ZONE: Syntax<string> = {
  wanted: 'the name of a time zone, such as Europe/Berlin or UTC',
  parse: (text) =>
    /^[a-z][\w+/-]{1,63}$/i.test(text) && findCalendar('@daily', text) ? text : undefined,
  findCaveat(text) {
    const remedy = 'name the zone by its city, such as Europe/London';
    const [, sign, hours] = /^etc\/gmt([+-])([1-9]\d?)$/i.exec(text) ?? [];
    if (sign) return `${text} means UTC${sign === '+' ? '-' : '+'}${hours}: ${remedy}`;
    if (/^[em]st$/i.test(text)) return `${text} has no daylight saving time: ${remedy}`;
    // Regions share abbreviations, and Node.js picks one: BST is Bangladesh, and AST Alaska.
    if (!/^(?!gmt|uct|[cemw]et)[a-z]{2}t$/i.test(text)) return undefined;
    const { timeZone } = new Intl.DateTimeFormat('en', { timeZone: text }).resolvedOptions();
    return `${text} means ${timeZone}: ${remedy}`;
  },
};

export interface Calendar {
  readonly pattern: string;
  readonly timezone: string;
}

/** Returns the first due time after `afterMs`, or `undefined` if there is none. */
export function findNextDueMs(
  { pattern, timezone }: Calendar,
  afterMs: number,
): number | undefined {
  if (pattern === NEVER) return undefined;
  return findCalendar(pattern, timezone)?.nextRun(toDate(afterMs))?.getTime();
}

/** Returns the last due time after `afterMs` and up to `nowMs`. It bisects, because an outage may span millions of them. */
export function findLastDueMs(
  calendar: Calendar,
  afterMs: number,
  nowMs: number,
): number | undefined {
  const findPassed = (fromMs: number) => {
    const dueMs = findNextDueMs(calendar, fromMs);
    return dueMs !== undefined && dueMs <= nowMs ? dueMs : undefined;
  };
  let lastMs = findPassed(afterMs);
  // No due time has passed after `endMs`.
  let endMs = nowMs;
  while (lastMs !== undefined && endMs - lastMs >= SECOND_MS) {
    const middleMs = lastMs + Math.floor((endMs - lastMs) / 2);
    const laterMs = findPassed(middleMs);
    if (laterMs === undefined) endMs = middleMs;
    else lastMs = laterMs;
  }
  return lastMs;
}
