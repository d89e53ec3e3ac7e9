import t from 'tap';
import { Prng } from '../../src/base/prng.ts';
import { formatDueTime } from '../../src/cli/format/runs.ts';
import { CRON_PATTERN, findLastDueMs, findNextDueMs, TIME_ZONE } from '../../src/model/cron.ts';
import { readCalendar } from '../../src/model/job-schedule.ts';
import { labelRefusal } from '../../src/model/label-problems.ts';

function listDue(pattern: string, timezone: string, from: string, count: number): string[] {
  let atMs = Date.parse(from);
  return Array.from({ length: count }, () => {
    atMs = findNextDueMs({ pattern, timezone }, atMs) ?? Number.NaN;
    return formatDueTime(new Date(atMs).toISOString(), timezone).slice(5);
  });
}

t.test('a fixed time runs once on the days on which the clocks change', async (t) => {
  t.strictSame(listDue('30 2 * * *', 'Europe/Berlin', '2027-03-27T00:00Z', 3), [
    ...['03-27 02:30 +01:00', '03-28 03:00 +02:00', '03-29 02:30 +02:00'],
  ]);
  t.strictSame(listDue('30 2 * * *', 'Europe/Berlin', '2027-10-30T00:00Z', 3), [
    ...['10-30 02:30 +02:00', '10-31 02:30 +02:00', '11-01 02:30 +01:00'],
  ]);
  t.strictSame(listDue('30 1,13 * * *', 'America/New_York', '2027-11-07T00:00Z', 2), [
    ...['11-07 01:30 -04:00', '11-07 13:30 -05:00'],
  ]);
  t.strictSame(
    listDue('30 2 * * *', 'Europe/Berlin', '2027-10-31T01:10Z', 1),
    ['11-01 02:30 +01:00'],
    'a leader that takes over in the repeated hour',
  );
  t.strictSame(listDue('15 2 * * *', 'Australia/Lord_Howe', '2027-10-02T00:00Z', 2), [
    ...['10-03 02:30 +11:00', '10-04 02:15 +11:00'],
  ]);
});

t.test('an interval keeps its pace while the clocks change', async (t) => {
  t.strictSame(listDue('30 * * * *', 'Europe/Berlin', '2027-03-28T00:00Z', 2), [
    ...['03-28 01:30 +01:00', '03-28 03:30 +02:00'],
  ]);
  t.strictSame(listDue('30 * * * *', 'Europe/Berlin', '2027-10-31T00:00Z', 3), [
    ...['10-31 02:30 +02:00', '10-31 02:30 +01:00', '10-31 03:30 +01:00'],
  ]);
});

t.test('the last due time is that which a walk through all of them ends with', async (t) => {
  const prng = new Prng(5);
  const patterns = ['30 2 * * *', '*/20 * * * *', '0 1-3 * * *', '0,1 0 2 * * *'];
  for (let i = 0; i < 60; i++) {
    const calendar = { pattern: patterns[i % 4] ?? '', timezone: 'Europe/Berlin' };
    const changeMs = Date.parse(prng.chance(0.5) ? '2027-03-28T01:00Z' : '2027-10-31T01:00Z');
    const fromMs = changeMs - prng.nextBelow(4 * 3_600_000);
    const nowMs = fromMs + prng.nextBelow(6 * 3_600_000);
    const passed: number[] = [];
    for (let atMs = fromMs; atMs <= nowMs; atMs = findNextDueMs(calendar, atMs) ?? Infinity)
      passed.push(atMs);
    t.equal(findLastDueMs(calendar, fromMs, nowMs), passed.slice(1).at(-1), `case ${i}`);
  }
  const everySecond = { pattern: '* * * * * *', timezone: 'UTC' };
  t.equal(findLastDueMs(everySecond, 0, 1_800_000_000_999), 1_800_000_000_000, 'after decades');
  t.equal(findLastDueMs(everySecond, 1_000, 2_000), 2_000, 'at the very moment');
  t.equal(findLastDueMs(everySecond, 2_000, 2_999), undefined);
});

t.test('accepts the spellings of cron, and refuses what is never due', async (t) => {
  for (const text of ['0 3 * * *', '0  3\t* * MON-FRI', '0/5 * * * *', '@DAILY', '0 0 29 2 *'])
    t.ok(CRON_PATTERN.parse(text), text);
  t.strictSame(listDue(CRON_PATTERN.parse('0 0 L * *') ?? '', 'UTC', '2028-02-01', 1), [
    '02-29 00:00 UTC',
  ]);
  for (const text of ['', '3', '0 3 * *', '0 25 * * *', '0 0 30 2 *', '@reboot', '*/0 * * * *'])
    t.equal(CRON_PATTERN.parse(text), undefined, text);
  t.equal(CRON_PATTERN.parse('2027-01-01T00:00:00'), undefined);
  for (const text of ['UTC', 'utc', 'europe/berlin', 'Etc/GMT+5'])
    t.ok(TIME_ZONE.parse(text), text);
  for (const text of ['', 'Berlin', 'Europe/Berln', '+01:00'])
    t.equal(TIME_ZONE.parse(text), undefined, text);
});

t.test('day and weekday are joined as in Vixie cron', async (t) => {
  for (const [pattern, days] of Object.entries({
    '0 0 1-7 * */7': '01-03 02-07 03-07',
    '0 0 0 1-7 * */7': '01-03 02-07 03-07',
    '0 0 */2 * mon': '01-11 01-25 02-01',
    '0 0 1-31/2 * mon': '01-03 01-04 01-05',
    '0 0 5 * mon': '01-04 01-05 01-11',
    '0 0 1-7 * +mon': '01-04 02-01 03-01',
    '0 0 ? * mon': '01-04 01-11 01-18',
    '0 0 5 * ?': '01-05 02-05 03-05',
    '0 0 29 2 */7': '02-29 02-29 02-29',
  })) {
    const due = listDue(pattern, 'UTC', '2027-01-02', 3);
    t.equal(due.map((time) => time.slice(0, 5)).join(' '), days, pattern);
  }
});

t.test('another dialect is refused, and goes on with a warning if it is stored', async (t) => {
  for (const [pattern, dialect] of Object.entries({
    '0 3 * * ? *': /AWS/,
    '0/15 * ? * * *': /AWS/,
    '0 3 ? * 2-6 *': /AWS/,
    '0 0 3 ? * 2': /Quartz/,
    '0 0 3 ? * 6#3': /Quartz/,
  })) {
    const labels = { 'shoal.schedule': pattern };
    t.match(labelRefusal('service', labels), dialect, pattern);
    t.equal(labelRefusal('service', labels, labels), undefined);
    t.equal(readCalendar(labels).pattern, pattern);
  }
  const refuse = (pattern: string) => labelRefusal('service', { 'shoal.schedule': pattern });
  for (const pattern of [
    'rate(1 day)',
    '0 0 3 * * ? *',
    '0 3 * * * 2027',
    'H 3 * * *',
    '*-*-* 03:00',
    '@every 1h',
  ])
    t.match(refuse(pattern), /is not valid/, pattern);
  for (const pattern of ['0 3 * * ?', '0 3 ? * 2', '0 0 3 * * ?', '0 0 3 ? * MON#2', '0 0 3 * * 2'])
    t.equal(refuse(pattern), undefined, pattern);
});

t.test('random patterns never throw, and their due times advance', async (t) => {
  const prng = new Prng(9);
  const words = [
    '*',
    '*',
    '*',
    '*',
    '0',
    '7',
    '31',
    '2',
    'l',
    '15w',
    '1#5',
    '*/7',
    '5-1',
    ',',
    '+1',
    '?',
  ];
  let valid = 0;
  for (let i = 0; i < 1_000; i++) {
    const fields = Array.from({ length: 4 + prng.nextBelow(4) }, () => words[prng.nextBelow(16)]);
    const pattern = CRON_PATTERN.parse(fields.join(' '));
    if (pattern === undefined) continue;
    valid++;
    const nextMs = findNextDueMs({ pattern, timezone: 'UTC' }, 1.8e12) ?? 0;
    if (nextMs <= 1.8e12) t.fail(pattern);
  }
  t.ok(valid > 10, `${valid} valid patterns`);
});
