import t from 'tap';
import { RECORD_LIMITS, RecordTable } from '../../../src/gossip/core/record-table.js';
import { type Delta, DIRECTORY } from '../../../src/gossip/wire/record-delta.js';
import { sha256 } from '../../sim/records-world.js';
import { fc } from '../../support/properties.js';

const RUNS = { numRuns: 150 * Number(process.env['FUZZ_FACTOR'] ?? 1) };
const NET = 'net';
const bytes = (value: string) => Buffer.from(value);

function tableOf(self: string, epoch = 1_000, limits = RECORD_LIMITS): RecordTable {
  const table = new RecordTable(self, epoch, sha256, limits);
  table.setAdmitted(new Set(['a', 'b', 'c', 'd']));
  return table;
}

const shown = (table: RecordTable, topic = NET) =>
  table
    .records(topic)
    .map(({ owner, key, value }) => `${owner}/${key}=${Buffer.from(value).toString()}`)
    .sort();

type Write = { readonly key: string; readonly value: string | undefined };
const writes: fc.Arbitrary<Write[]> = fc.array(
  fc.record({
    key: fc.constantFrom('k', 'l', 'm'),
    value: fc.option(fc.constantFrom('1', '2', '3'), { nil: undefined }),
  }),
  { maxLength: 12 },
);

/** All deltas of an owner over several starts, one per flush. */
function announcements(boots: readonly (readonly Write[][])[]): { deltas: Delta[]; end: string[] } {
  const deltas: Delta[] = [];
  let end: string[] = [];
  boots.forEach((flushes, boot) => {
    const table = tableOf('a', 1_000 * (boot + 1));
    table.subscribe(NET, 0);
    for (const flush of [[], ...flushes]) {
      for (const { key, value } of flush)
        table.publish(NET, key, value === undefined ? value : bytes(value), 0);
      const delta = table.takeAnnouncement(NET);
      if (delta !== undefined) deltas.push(delta);
    }
    end = shown(table);
  });
  return { deltas, end };
}

t.test('merging deltas is idempotent and independent of their order', async (t) => {
  const boots = fc.array(fc.array(writes, { maxLength: 4 }), { minLength: 1, maxLength: 3 });
  fc.assert(
    fc.property(boots, fc.infiniteStream(fc.nat()), (boots, dice) => {
      const { deltas, end } = announcements(boots);
      const order = [...deltas, ...deltas]
        .map((delta) => ({ delta, place: dice.next().value as number }))
        .sort((x, y) => x.place - y.place);
      const table = tableOf('b', 1, { ...RECORD_LIMITS, pendingPerOwnerMax: 100 });
      table.subscribe(NET, 0);
      for (const { delta } of order) table.merge(delta, 0);
      t.same(shown(table), end);
      t.equal(table.pendingCount, 0, 'no pending deltas');
      const before = table.recordsDigest(NET);
      for (const { delta } of order) t.not(table.merge(delta, 0), 'merged');
      t.equal(table.recordsDigest(NET), before);
    }),
    RUNS,
  );
});

t.test('deltaFor returns all missing writes, even without old tombstones', async (t) => {
  fc.assert(
    fc.property(writes, writes, fc.boolean(), (first, second, forget) => {
      const limits = { ...RECORD_LIMITS, tombstoneMsMax: 10 };
      const a = tableOf('a', 1_000, limits);
      const b = tableOf('b');
      for (const table of [a, b]) table.subscribe(NET, 0);
      const level = () => {
        const have = b.vector(NET).find(({ owner }) => owner === 'a');
        t.equal(a.knowsMore(NET, 'a', have), a.deltaFor(NET, 'a', have) !== undefined);
        const delta = a.deltaFor(NET, 'a', have);
        if (delta !== undefined) t.equal(b.merge(delta, 0), 'merged');
        t.same(shown(b), shown(a));
        t.equal(b.recordsDigest(NET), a.recordsDigest(NET));
      };
      for (const list of [first, second]) {
        for (const { key, value } of list)
          a.publish(NET, key, value === undefined ? value : bytes(value), 0);
        if (forget) a.sweep(100);
        level();
      }
    }),
    RUNS,
  );
});

t.test('separate digests for version vectors and records', async (t) => {
  const a = tableOf('a');
  const b = tableOf('b');
  for (const table of [a, b]) table.subscribe(NET, 0);
  const sync = (from: RecordTable, to: RecordTable, owner: string) => {
    const delta = from.deltaFor(
      NET,
      owner,
      to.vector(NET).find((v) => v.owner === owner),
    );
    if (delta !== undefined) to.merge(delta, 0);
  };
  t.equal(a.recordsDigest(NET), b.recordsDigest(NET), 'no records');
  t.notSame(a.vectorDigest(NET), b.vectorDigest(NET), 'each node only knows its own log');
  a.publish(NET, 'k', bytes('v'), 0);
  t.not(a.recordsDigest(NET), b.recordsDigest(NET));
  sync(a, b, 'a');
  sync(b, a, 'b');
  t.same(a.vectorDigest(NET), b.vectorDigest(NET));
  t.equal(a.recordsDigest(NET), b.recordsDigest(NET));
  b.setSuspended(new Set(['a']));
  t.equal(a.recordsDigest(NET), b.recordsDigest(NET), 'includes suspended records');
  t.same(
    b.records(NET).map(({ suspended }) => suspended),
    [true],
  );
  t.same(b.takeChanged(), [{ topic: NET, owners: ['a'] }]);
});

t.test('a delta after a gap is merged when the missing one arrives', async (t) => {
  const a = tableOf('a');
  const b = tableOf('b');
  for (const table of [a, b]) table.subscribe(NET, 0);
  const flush = (value: string) => {
    a.publish(NET, value, bytes(value), 0);
    const delta = a.takeAnnouncement(NET);
    t.ok(delta);
    return delta as Delta;
  };
  const [one, two, three] = [flush('1'), flush('2'), flush('3')];
  t.equal(b.merge(three, 0), 'gap');
  t.equal(b.merge(two, 0), 'gap');
  t.same(shown(b), []);
  t.equal(b.pendingCount, 2);
  t.equal(b.merge(one, 0), 'merged');
  t.same(shown(b), ['a/1=1', 'a/2=2', 'a/3=3']);
  t.equal(b.pendingCount, 0);
  t.equal(b.merge(two, 0), 'stale');
  t.equal(b.merge({ ...three, from: 9, to: 10, events: [] }, 0), 'gap');
  b.sweep(RECORD_LIMITS.pendingMsMax);
  t.equal(b.pendingCount, 0, 'pending deltas expire');
});

/** Merges the announcements of `from` into `to`. */
function announce(from: RecordTable, to: RecordTable, ...topics: string[]): void {
  for (const topic of topics) {
    const delta = from.takeAnnouncement(topic);
    if (delta !== undefined) to.merge(delta, 0);
  }
}

t.test('the directory invalidates records from before an unsubscription or restart', async (t) => {
  const b = tableOf('b');
  b.subscribe(NET, 0);
  const a = tableOf('a');
  a.subscribe(NET, 0);
  a.publish(NET, 'k', bytes('v'), 0);
  const late = a.deltaFor(NET, 'a', undefined) as Delta;
  announce(a, b, DIRECTORY, NET);
  t.same(b.subscribersOf(NET), ['a']);
  t.same(shown(b), ['a/k=v']);

  a.unsubscribe(NET, 0);
  announce(a, b, DIRECTORY);
  t.same(b.subscribersOf(NET), []);
  t.same(shown(b), [], 'left');
  t.equal(b.merge(late, 0), 'epoch_void', 'rejects a late delta');

  a.subscribe(NET, 0);
  a.publish(NET, 'k', bytes('w'), 0);
  announce(a, b, NET, DIRECTORY);
  t.same(shown(b), ['a/k=w'], 'subscribed again');

  const again = tableOf('a', 5_000);
  again.subscribe('other', 0);
  announce(again, b, DIRECTORY);
  t.same(shown(b), [], 'not subscribed after the restart');
  t.equal(b.merge(late, 0), 'epoch_void');
});

t.test('the records of a restarted owner are replaced without a gap', async (t) => {
  const [a, again, b] = [tableOf('a'), tableOf('a', 5_000), tableOf('b')];
  for (const table of [a, again, b]) table.subscribe(NET, 0);
  for (const key of ['k', 'l']) a.publish(NET, key, bytes('v'), 0);
  announce(a, b, DIRECTORY, NET);
  again.publish(NET, 'k', bytes('w'), 0);
  announce(again, b, DIRECTORY);
  t.same(shown(b), ['a/k=v', 'a/l=v']);
  announce(again, b, NET);
  t.same(shown(b), ['a/k=w']);
});

t.test('overrides unknown writes with this node as owner, up to a limit', async (t) => {
  const a = tableOf('a', 1_000);
  a.subscribe(NET, 0);
  a.publish(NET, 'k', bytes('v'), 0);
  const own = a.takeAnnouncement(NET) as Delta;
  t.equal(a.merge(own, 0), 'own_echo');
  const forged = { ...own, epoch: 90_000 };
  t.equal(a.merge(forged, 0), 'own_ahead');
  t.same(shown(a), ['a/k=v'], 'not merged');
  t.ok(a.raiseEpoch(forged.epoch, 0));
  t.equal(a.merge(forged, 0), 'own_echo');

  const b = tableOf('b');
  b.subscribe(NET, 0);
  b.merge({ ...forged, events: [{ key: 'forged', seq: 1, value: bytes('x') }] }, 0);
  announce(a, b, DIRECTORY, NET);
  t.same(shown(b), ['a/k=v']);
  t.notOk(a.raiseEpoch(2 ** 47, 0), 'rejects an implausible epoch');
});

t.test('enforces limits', async (t) => {
  const limits = {
    ...RECORD_LIMITS,
    topicsMax: 3,
    keysPerOwnerMax: 2,
    ownersMax: 2,
    pendingMax: 1,
  };
  const b = tableOf('b', 1_000, limits);
  t.ok(b.subscribe(NET, 0));
  t.ok(b.subscribe('net2', 0));
  t.notOk(b.subscribe('net3', 0), 'topics, including the directory');
  t.ok(b.publish(NET, 'k', bytes('v'), 0));
  t.ok(b.publish(NET, 'l', bytes('v'), 0));
  t.notOk(b.publish(NET, 'm', bytes('v'), 0), 'own keys');
  t.ok(b.publish(NET, 'l', bytes('w'), 0), 'existing keys can still be written');

  const event = (key: string, seq: number) => ({ key, seq, value: bytes('v') });
  const delta = (owner: string, ...events: Delta['events'][number][]): Delta => {
    return { topic: NET, owner, epoch: 9, from: 0, to: 9, events };
  };
  t.equal(b.merge(delta('a', event('k', 1), event('l', 2), event('m', 3)), 0), 'keys_over_limit');
  t.equal(b.merge(delta('a', event('k', 1)), 0), 'merged');
  t.equal(b.merge(delta('c', event('k', 1)), 0), 'owners_over_limit');
  t.equal(b.merge(delta('x', event('k', 1)), 0), 'owner_not_admitted');
  t.equal(b.merge({ ...delta('a'), topic: 'net9' }, 0), 'topic_unknown');
  t.equal(b.merge({ ...delta('a'), from: 20, to: 21 }, 0), 'gap');
  t.equal(b.merge({ ...delta('a'), from: 30, to: 31 }, 0), 'waiting_over_limit');
  b.setAdmitted(new Set(['b']));
  t.equal(b.pendingCount, 0);
  t.same(shown(b), ['b/k=v', 'b/l=w'], 'removes records of owners that are not admitted');
});

t.test('deletions are final although tombstones are limited', async (t) => {
  const limits = { ...RECORD_LIMITS, tombstonesPerOwnerMax: 4 };
  const a = tableOf('a', 1_000, limits);
  const b = tableOf('b');
  for (const table of [a, b]) table.subscribe(NET, 0);
  for (let i = 0; i < 20; i++) a.publish(NET, `k${i}`, bytes('v'), 0);
  announce(a, b, NET);
  t.equal(shown(b).length, 20);
  for (let i = 0; i < 20; i++) a.publish(NET, `k${i}`, undefined, 0);
  t.ok(a.counts().tombstones <= 4);
  const delta = a.deltaFor(
    NET,
    'a',
    b.vector(NET).find(({ owner }) => owner === 'a'),
  ) as Delta;
  t.equal(delta.from, 0, 'the full state, as the tombstones were removed');
  b.merge(delta, 0);
  t.same(shown(b), []);
});
