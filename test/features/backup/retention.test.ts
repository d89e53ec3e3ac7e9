import t from 'tap';
import {
  formatTags,
  listGood,
  parseSnapshots,
  type Snapshot,
} from '../../../src/features/backup/core/catalog.ts';
import {
  formatRetention,
  parseRetention,
  selectExpired,
} from '../../../src/features/backup/core/retention.ts';
import { fc } from '../../support/properties.ts';

const DAY_MS = 86_400_000;
const HEADER = {
  swarm: 'own',
  era: 0,
  item: 'db.1',
  method: 'dump',
  bytes: 1,
  atMs: 0,
  run: 0,
} as const;
const CURRENT = { swarm: 'own', era: 0, run: 1_000 };
const PARTS: Snapshot['part'][] = ['data', 'manifest'];

const backup = (id: string, more: Partial<Snapshot>, parts = PARTS): Snapshot[] =>
  parts.map((part) => ({ ...HEADER, id, part, snapshot: `${id} ${part}`, ...more }));

function retain(all: readonly Snapshot[], rules: string): Snapshot[] {
  const expired = selectExpired(all, CURRENT, parseRetention(rules) ?? {});
  return all.filter(({ snapshot }) => !expired.includes(snapshot));
}

t.test('each rule keeps the newest backup of its periods', async (t) => {
  // Twice a day, until Wednesday 4 March 2026.
  const all = Array.from({ length: 126 }, (_, run) => {
    const atMs = Date.UTC(2026, 0, 1) + (run * DAY_MS) / 2;
    return backup(new Date(atMs).toISOString().slice(5, 13), { run, atMs });
  }).flat();
  for (const [rules, expected] of Object.entries({
    'last=0': '03-04T12',
    'last=2': '03-04T12 03-04T00',
    'hourly=3': '03-04T12 03-04T00 03-03T12',
    'daily=2, weekly=3': '03-04T12 03-03T12 03-01T12 02-22T12',
    'monthly=9': '03-04T12 02-28T12 01-31T12',
  }))
    t.equal(
      listGood(retain(all, rules))
        .map(({ id }) => id)
        .join(' '),
      expected,
      rules,
    );
  for (const text of ['', '7', 'daily', 'daily=-1', 'daily=1,daily=2', 'dayly=1'])
    t.equal(parseRetention(text), undefined, text);
});

t.test('doubtful backups displace no better one, and expire after a good one', async (t) => {
  const doubts = [undefined, undefined, 'undumped', 'undumped', 'crashing', 'crashing'] as const;
  const all = doubts.flatMap((doubt, run) => backup(`b${run}`, { run, atMs: run, doubt }));
  const list = (snapshots: Snapshot[]) => listGood(retain(snapshots, 'last=1')).map(({ id }) => id);
  t.strictSame(list(all), ['b5', 'b3', 'b1']);
  t.strictSame(list([...all, ...backup('new', { run: 9 })]), ['new']);
  const tags = formatTags({ ...HEADER, id: 'b', doubt: 'crashing' }, 'data');
  t.equal(parseSnapshots(JSON.stringify([{ id: 'a'.repeat(64), tags }]))?.[0]?.doubt, 'crashing');
});

t.test('a retained state keeps its images', async (t) => {
  const all = [
    ...backup('a', { item: 'swarm', run: 1 }),
    ...backup('b', { item: 'images', run: 1 }),
    ...backup('c', { item: 'images', run: 2 }),
  ];
  t.strictSame(retain(all, 'last=1'), all);
});

t.test(
  "retention spares the last good backup and other swarms' snapshots, whatever the clocks say",
  async (t) => {
    const anyBackup = fc.record({
      swarm: fc.constantFrom('own', 'own', 'other'),
      era: fc.constantFrom(0, 0, 1),
      item: fc.constantFrom('swarm', 'db.1'),
      run: fc.integer({ min: 990, max: 1_001 }),
      atMs: fc.nat(99).map((day) => day * DAY_MS),
      parts: fc.constantFrom(PARTS, PARTS, PARTS.slice(1), PARTS.slice(0, 1)),
    });
    const property = fc.property(
      fc.array(anyBackup, { minLength: 20 }),
      fc.nat(2),
      (given, count) => {
        const all = given.flatMap(({ parts, ...more }, at) => backup(`b${at}`, more, parts));
        const kept = retain(all, `daily=${count}`);
        const good = listGood(all).filter(({ swarm, era }) => swarm === 'own' && era === 0);
        return all.every((one) => {
          if (one.swarm !== 'own' || one.era !== 0 || one.run >= CURRENT.run)
            return kept.includes(one);
          if (!good.some(({ id }) => id === one.id)) return !kept.includes(one);
          return (
            kept.includes(one) || good.some(({ item, run }) => item === one.item && run > one.run)
          );
        });
      },
    );
    await t.resolves(fc.assert(property));
  },
);

t.test("only snapshots with all of Shoal's tags are Shoal's", async (t) => {
  const id = 'a'.repeat(64);
  const tags = formatTags({ ...HEADER, id: 'b' }, 'data');
  const parse = (tags: unknown) => parseSnapshots(JSON.stringify([{ id, tags }]));
  t.strictSame(parse([...tags, 'mine']), backup('b', { snapshot: id }, ['data']));
  for (const tag of tags) t.strictSame(parse(tags.filter((one) => one !== tag)), [], tag);
  t.strictSame(parse(null), []);
  t.equal(parseSnapshots('[{"id":'), undefined, 'truncated output is not an empty repository');
  await t.resolves(fc.assert(fc.property(fc.jsonValue(), (value) => !parse(value)?.length)));
});

t.test('tags and ids are matched as a whole, and other output is ignored', async (t) => {
  const id = 'a1'.repeat(32);
  const tags = formatTags({ ...HEADER, id: 'b' }, 'manifest');
  const parse = (tag: string, snapshot = id) =>
    parseSnapshots(JSON.stringify([{ id: snapshot, tags: [...tags, tag] }]));
  for (const tag of ['run=123456789012345', 'item=shop_db-a.12'])
    t.equal(parse(tag)?.length, 1, tag);
  for (const tag of ['run=-1', 'run=1x', `run=${'1'.repeat(16)}`, 'item=-db', 'item=db/1'])
    t.strictSame(parse(tag), [], tag);
  for (const snapshot of [`-${id}`, `${id}0`, 'g'.repeat(64)])
    t.equal(parse('mine', snapshot), undefined, snapshot);
  t.strictSame(parseSnapshots('null'), [], 'an empty repository');
});

t.test('a backup is good only with both its data and its manifest', async (t) => {
  const all = [...backup('a', {}), ...backup('b', {}, ['data']), ...backup('c', {}, ['manifest'])];
  t.strictSame(listGood(all), [
    { ...HEADER, id: 'a', dataSnapshot: 'a data', manifestSnapshot: 'a manifest' },
  ]);
});

t.test('a retention policy is parsed as a whole, and printed in a fixed order', async (t) => {
  t.equal(formatRetention(parseRetention('monthly=999, last=0')!), 'last=0,monthly=999');
  for (const text of ['1daily=1', 'daily=1x', 'daily=1000'])
    t.equal(parseRetention(text), undefined, text);
});

t.test('the hourly rule keeps one backup of each hour', async (t) => {
  const all = [59, 60, 119].flatMap((minute) =>
    backup(`${minute}`, { run: minute, atMs: minute * 60_000 }),
  );
  t.strictSame(selectExpired(all, CURRENT, { hourly: 9 }), ['60 data', '60 manifest']);
});

t.test("only the remains of this swarm's earlier runs in this era are removed", async (t) => {
  for (const [what, more, expected] of [
    ['the previous run', { run: CURRENT.run - 1 }, ['a data']],
    ['the current run', { run: CURRENT.run }, []],
    ['another swarm', { swarm: 'other' }, []],
    ['another era', { era: 1 }, []],
  ] as const)
    t.strictSame(selectExpired(backup('a', more, ['data']), CURRENT, {}), expected, what);
});

t.test("a replica's retained backup keeps no images", async (t) => {
  const all = [
    ...backup('a', { item: 'db.1', run: 1 }),
    ...backup('b', { item: 'images', run: 1 }),
    ...backup('c', { item: 'images', run: 2 }),
  ];
  t.strictSame(selectExpired(all, CURRENT, { last: 1 }), ['b data', 'b manifest']);
});

t.test('a held backup does not expire', async (t) => {
  const all = ['a', 'b', 'c'].flatMap((id, run) => backup(id, { run }));
  t.strictSame(selectExpired(all, CURRENT, { last: 1 }, ['a']), ['b data', 'b manifest']);
});

t.test("a cluster's last complete run outlasts the runs in which a member fails", async (t) => {
  const all = ['a1', 'b1', 'a2', 'b2', 'a3', 'a4'].flatMap((id) =>
    backup(id, { item: id.slice(0, 1), run: Number(id.slice(1)) }),
  );
  const listExpired = (...clusters: string[][]) =>
    selectExpired(all, CURRENT, { last: 1 }, [], clusters).flatMap((one) =>
      one.endsWith('data') ? one.slice(0, 2) : [],
    );
  t.strictSame(listExpired(), ['a1', 'b1', 'a2', 'a3']);
  t.strictSame(listExpired(['a', 'b']), ['a1', 'b1', 'a3']);
  t.strictSame(listExpired(['a', 'b', 'new']), listExpired());
});
