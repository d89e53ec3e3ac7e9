import { readFileSync } from 'node:fs';
import t from 'tap';
import { exactly } from '../../support/exactly.ts';
import { checkInvariants, Observations } from './checkers.ts';
import type { Probe } from './names.ts';

const NEVER = Number.POSITIVE_INFINITY;

function ask(seen: Observations, probe: Probe, second: number, answer?: string) {
  const times = { startMs: second * 1000, endMs: second * 1000 + 10 };
  seen.requests.push({
    probe,
    id: second,
    ...times,
    ...(answer ? { answer } : { error: 'reset' }),
  });
}
const listCheckers = (seen: Observations) => checkInvariants(seen).map(({ checker }) => checker);

t.test('data: a row counts if it was acknowledged before the reading began', async (t) => {
  const seen = new Observations();
  for (const id of [1, 2, 9]) ask(seen, 'order', id, `row ${id}`);
  seen.readings.push({ startMs: 5_000, ids: new Set([1, 2]) });
  t.strictSame(checkInvariants(seen), []);
  seen.readings.push({ startMs: 10_000, ids: new Set([1, 9]) });
  t.match(
    checkInvariants(seen),
    exactly([{ checker: /^data$/, text: /^1 of 'order' were acknowledged and lost/ }]),
  );
});

t.test('data: a restore may lose only the rows written since its backup began', async (t) => {
  for (const [ids, checkers] of [
    [[1, 9], []],
    [[5, 9], ['data']],
    [[1, 5], ['data']],
  ] as const) {
    const seen = new Observations();
    for (const id of [1, 5, 9]) ask(seen, 'order', id, `row ${id}`);
    seen.rewinds.push({ fromMs: 2_000, untilMs: 8_000 });
    seen.readings.push({ startMs: 10_000, ids: new Set(ids) });
    t.strictSame(listCheckers(seen), checkers, `rows ${ids} remain`);
  }
});

t.test('data: a due time runs once, also if two tasks have it', async (t) => {
  const seen = new Observations();
  for (const task of ['x', 'y']) seen.reports.push({ atMs: 0, line: `backup ${task}` });
  t.strictSame(checkInvariants(seen), []);
  for (const task of ['x', 'y']) seen.dueTimeOfTask.set(task, 'noon');
  t.match(checkInvariants(seen), exactly([{ checker: /^data$/, text: /backup of noon/ }]));
});

t.test('isolation: no fault excuses a wrong answer', async (t) => {
  const wrong = [
    ['page', 'shop v1'],
    ['page', 'blog'],
    ['blog', 'shop v2'],
    ['knock', 'open'],
    ['udp', 'other'],
    ['route', 'blog'],
    ['order', 'row 1'],
  ] as const;
  for (const [probe, answer] of wrong) {
    const seen = new Observations();
    seen.excuses.push({ probes: [probe], fromMs: 0, untilMs: NEVER });
    seen.versions.push({ name: 'v1', fromMs: 0, untilMs: 5_000 });
    ask(seen, 'page', 4, 'shop v1');
    t.strictSame(checkInvariants(seen), []);
    ask(seen, probe, 6, answer);
    t.strictSame(listCheckers(seen), ['isolation'], `${probe}: ${answer}`);
  }
});

t.test('isolation: once the route exists, only its gateways call the partner', async (t) => {
  for (const [address, atMs, checkers] of [
    ['192.0.2.4', 6_000, []],
    ['192.168.5.2', 6_000, []],
    ['192.0.2.1', 6_000, ['isolation']],
  ] as const) {
    const seen = new Observations();
    seen.excuses.push({ probes: ['route'], fromMs: 0, untilMs: NEVER });
    seen.reports.push({ atMs, line: `caller ${address}` });
    t.strictSame(listCheckers(seen), checkers, `${address} at ${atMs} ms`);
  }
});

t.test('truth: a node is down only during a step that has touched its host', async (t) => {
  for (const [host, second, checkers] of [
    ['b', 5, []],
    ['c', 5, ['truth']],
    ['b', 1, ['truth']],
    ['b', 9, ['truth']],
  ] as const) {
    const seen = new Observations();
    seen.disturbances.push({ hosts: ['b'], fromMs: 2_000, untilMs: 8_000 });
    seen.downs.push({ host, atMs: second * 1000 });
    t.strictSame(listCheckers(seen), checkers, `${host} at ${second} s`);
  }
});

t.test('service: an excuse has its probes and its time', async (t) => {
  for (const [probe, second, checkers] of [
    ['order', 5, []],
    ['order', 7, ['service']],
    ['page', 5, ['service']],
  ] as const) {
    const seen = new Observations();
    seen.excuses.push({ probes: ['order'], fromMs: 4_000, untilMs: 6_000 });
    ask(seen, probe, second);
    t.strictSame(listCheckers(seen), checkers);
  }
});

t.test('service: an excuse for single requests does not cover an outage', async (t) => {
  const seen = new Observations();
  seen.excuses.push({ probes: ['udp'], fromMs: 0, untilMs: NEVER, outageMsMax: 10_000 });
  ask(seen, 'udp', 1, 'clock');
  ask(seen, 'udp', 10);
  t.strictSame(listCheckers(seen), []);
  ask(seen, 'udp', 12);
  t.strictSame(listCheckers(seen), ['service']);
});

t.test('truth: status agrees with a minute of failures, and with five of answers', async (t) => {
  for (const [answer, second, failures, checkers] of [
    [undefined, 59, [], []],
    [undefined, 61, [], ['truth']],
    [undefined, 61, ['down'], []],
    ['clock', 299, ['down'], []],
    ['clock', 301, ['down'], ['truth']],
    ['clock', 301, [], []],
  ] as const) {
    const seen = new Observations();
    seen.excuses.push({ probes: ['udp'], fromMs: 0, untilMs: NEVER });
    for (let i = 0; i <= second + 10; i++) ask(seen, 'udp', i, answer);
    seen.statuses.push({ startMs: second * 1000, endMs: second * 1000, failures });
    t.strictSame(listCheckers(seen), checkers, `${answer} for ${second} s`);
  }
});

t.test('truth: status may know the end of an outage before the next client does', async (t) => {
  for (const [servedAt, checkers] of [
    [71, []],
    [72, []],
    [73, ['truth']],
  ] as const) {
    const seen = new Observations();
    seen.excuses.push({ probes: ['udp'], fromMs: 0, untilMs: NEVER });
    seen.statuses.push({ startMs: 70_500, endMs: 70_600, failures: [] });
    for (let i = 0; i < 90; i++) ask(seen, 'udp', i, i < servedAt ? undefined : 'clock');
    t.strictSame(listCheckers(seen), checkers, `served after ${servedAt} s`);
  }
});

t.test('recovery: the backup may pause for a fault, but not for six minutes', async (t) => {
  for (const [backups, checkers] of [
    [[20, 370], []],
    [[20, 390], ['recovery']],
    [[20], ['recovery']],
  ] as const) {
    const seen = new Observations();
    for (const second of [0, 400]) ask(seen, 'udp', second, 'clock');
    for (const second of backups)
      seen.reports.push({ atMs: second * 1000, line: `backup ${second}` });
    t.strictSame(listCheckers(seen), checkers, `${backups}`);
  }
});

t.test('the judges and the clients import nothing of the product', async (t) => {
  for (const name of [
    'life/checkers.ts',
    'life/names.ts',
    'life/leftovers.ts',
    'programs/life-clients.ts',
  ])
    t.notMatch(readFileSync(`test/chaos/${name}`, 'utf8'), /from '[./]*\/src\//, name);
});
