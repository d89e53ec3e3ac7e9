import t from 'tap';
import { UINT48_MAX } from '../../../src/base/bytes.ts';
import { RECORD_LIMITS, RecordTable } from '../../../src/gossip/core/record-table.ts';
import {
  type Delta,
  DIRECTORY,
  encodeSubscription,
} from '../../../src/gossip/wire/record-delta.ts';
import { sha256 } from '../../sim/records-world.ts';
import { fc } from '../../support/properties.ts';
import { deltaOf, directoryOf } from './record-bench.ts';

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
  await fc.assert(
    fc.property(boots, fc.iterator(fc.nat(), { minLength: Infinity }), (boots, dice) => {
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
  await fc.assert(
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

function subscribed(limits: Partial<typeof RECORD_LIMITS> = {}): RecordTable {
  const table = tableOf('b', 1_000, { ...RECORD_LIMITS, ...limits });
  table.subscribe(NET, 0);
  return table;
}

t.test('an epoch that could overflow is rejected, at the start and when raised', async (t) => {
  const centuryMs = 3.16e12;
  const bug = { name: 'AssertionFailed' };
  for (const epoch of [0, UINT48_MAX - 2 * centuryMs]) t.throws(() => tableOf('a', epoch), bug);
  t.ok(tableOf('a', UINT48_MAX - 2 * centuryMs - 1).has(DIRECTORY));
  const raises = [0, 1].map((excess) => tableOf('a').raiseEpoch(1_000 + centuryMs + excess, 0));
  t.strictSame(raises, [true, false]);
  t.throws(() => tableOf('a').unsubscribe(DIRECTORY, 0), bug);
  t.throws(() => tableOf('a').publish(NET, 'k', undefined, 0), bug);
});

t.test('repeating a subscription or a write changes nothing', async (t) => {
  const table = subscribed();
  const written = (value: string | undefined) => {
    t.ok(table.publish(NET, 'k', value === undefined ? value : bytes(value), 0));
    t.ok(table.subscribe(NET, 0));
    return table.takeAnnouncement(NET)?.to;
  };
  t.strictSame(['v', 'v', 'vv', undefined, undefined].map(written), [
    1,
    undefined,
    2,
    3,
    undefined,
  ]);
  t.strictSame(table.vector(NET), [{ owner: 'b', epoch: 1_002, seq: 3 }]);
});

t.test('a topic or owner without a copy reads as empty', async (t) => {
  const table = subscribed();
  table.unsubscribe('other', 0);
  for (const topic of [NET, 'other']) {
    t.strictSame([table.records(topic), table.recordsOf(topic, 'a')], [[], []]);
    t.equal(table.deltaFor(topic, 'a', undefined), undefined);
    t.equal(table.versionOf(topic, 'a'), undefined);
    t.equal(table.knowsMore(topic, 'a', undefined), false);
  }
  t.strictSame([table.vector('other'), table.takeAnnouncement('other')], [[], undefined]);
  t.strictSame(table.vectorDigest('other'), sha256(new Uint8Array()));
  t.equal(table.recordsDigest('other'), table.recordsDigest(NET));
});

t.test('versions are ordered by epoch, and then by sequence number', async (t) => {
  const table = subscribed();
  table.publish(NET, 'k', bytes('v'), 0);
  t.strictSame(table.versionOf(NET, 'b'), { epoch: 1_002, seq: 1 });
  t.strictSame(table.recordsOf(NET, 'b'), [['k', new Uint8Array(bytes('v'))]]);
  for (const [epoch, seq, order] of [
    [1_001, 9, 'older'],
    [1_002, 0, 'older'],
    [1_002, 1, 'equal'],
    [1_002, 2, 'newer'],
    [1_003, 0, 'newer'],
  ] as const) {
    t.equal(table.knowsMore(NET, 'b', { owner: 'b', epoch, seq }), order === 'older');
    t.equal(table.isAhead(NET, epoch, seq), order === 'newer' ? 'own_ahead' : 'own_echo');
  }
  const onOther = [1_002, 1_003].map((epoch) => table.isAhead('other', epoch, 9));
  t.strictSame(onOther, ['own_echo', 'own_ahead'], 'without a subscription, by the last epoch');
});

t.test('records and digests are computed once per change, whatever the order', async (t) => {
  let hashes = 0;
  const counting = new RecordTable('b', 1_000, (input) => {
    hashes += 1;
    return sha256(input);
  });
  counting.subscribe(NET, 0);
  const plain = subscribed();
  for (const key of 'mkl') counting.publish(NET, key, bytes('v'), 0);
  for (const key of 'klm') plain.publish(NET, key, bytes('v'), 0);
  for (let i = 0; i < 2; i++) {
    t.equal(counting.recordsDigest(NET), plain.recordsDigest(NET));
    t.strictSame(counting.vectorDigest(NET), plain.vectorDigest(NET));
  }
  t.equal(hashes, 2);
  t.equal(counting.records(NET), counting.records(NET));
});

t.test('a full directory is rebuilt from the active subscriptions', async (t) => {
  const a = tableOf('a', 1_000, { ...RECORD_LIMITS, keysPerOwnerMax: 2 });
  const b = subscribed();
  for (const topic of ['old', NET]) a.subscribe(topic, 0);
  a.publish(NET, 'k', bytes('v'), 0);
  a.unsubscribe('old', 0);
  a.subscribe('new', 0);
  announce(a, b, DIRECTORY, NET);
  t.strictSame(
    b.recordsOf(DIRECTORY, 'a').map(([topic]) => topic),
    [NET, 'new'],
  );
  t.strictSame(
    [b.subscribersOf('new'), shown(b), b.knowsSubscriptions('a')],
    [['a'], ['a/k=v'], true],
  );
});

t.test(
  'a node may receive a topic unless its directory and its records say otherwise',
  async (t) => {
    const table = subscribed();
    const mayReceive = () => [NET, 'other'].map((topic) => table.mayReceive(topic, 'a'));
    t.strictSame(mayReceive(), [true, true]);
    table.merge(directoryOf('a', ['other']), 0);
    t.strictSame(mayReceive(), [false, true]);
    table.merge(deltaOf('a', 0, 1), 0);
    table.merge(directoryOf('a', [], { version: 10 }), 0);
    t.strictSame(mayReceive(), [true, false]);
  },
);

t.test('a change of subscribers is reported once, and only for a shared topic', async (t) => {
  const table = subscribed();
  t.notOk(table.takeHasNewSubscribers());
  const lists = [['other'], [NET, 'other'], [NET], []];
  const reported = lists.map((topics, i) => {
    table.merge(directoryOf('a', topics, { version: i + 1 }), 0);
    return table.takeHasNewSubscribers();
  });
  t.strictSame(reported, [false, true, false, true]);
});

t.test('a node that is no longer admitted loses its subscriptions and records', async (t) => {
  const table = subscribed();
  table.publish(NET, 'k', bytes('v'), 0);
  for (const owner of ['a', 'c'])
    for (const delta of [directoryOf(owner, [NET]), deltaOf(owner, 0, 1)]) table.merge(delta, 0);
  table.setAdmitted(new Set(['c']));
  t.strictSame([table.subscribersOf(NET), table.subscribersOf(DIRECTORY)], [['c'], ['c']]);
  t.strictSame(
    table.records(NET).map(({ owner }) => owner),
    ['b', 'c'],
  );
  t.strictSame(
    ['a', 'b', 'c'].map((owner) => table.knowsSubscriptions(owner)),
    [false, true, true],
  );
});

t.test('a malformed subscription is ignored', async (t) => {
  const table = subscribed();
  const value = encodeSubscription({ epoch: 10, active: true });
  const events = [
    { key: 'other', seq: 1, value: bytes('?') },
    { key: NET, seq: 2, value },
  ];
  table.merge(deltaOf('a', 0, 2, { topic: DIRECTORY, events }), 0);
  t.strictSame([table.subscribersOf('other'), table.subscribersOf(NET)], [[], ['a']]);
  t.ok(table.knowsSubscriptions('a'));
});

t.test('only owners whose suspension changes are reported as changed', async (t) => {
  const table = subscribed();
  for (const owner of ['a', 'c']) table.merge(deltaOf(owner, 0, 1), 0);
  table.setSuspended(new Set(['a']));
  table.takeChanged();
  table.setSuspended(new Set(['a', 'c']));
  t.strictSame(table.takeChanged(), [{ topic: NET, owners: ['c'] }]);
});

t.test('pending deltas are limited per owner, and dropped once they are useless', async (t) => {
  const pending = () => {
    const table = subscribed({ pendingPerOwnerMax: 2 });
    const merged = [1, 2, 3].map((from) => table.merge(deltaOf('a', from, from + 1), 1_000));
    t.strictSame(merged, ['gap', 'gap', 'waiting_over_limit']);
    return table;
  };
  const cases: [string, number, (table: RecordTable) => unknown][] = [
    ['recent', 2, (table) => table.sweep(1_000 + RECORD_LIMITS.pendingMsMax - 1)],
    ['unsubscribed here', 0, (table) => table.unsubscribe(NET, 0)],
    ['a directory without the topic', 2, (table) => table.merge(directoryOf('a', []), 0)],
    ['a later restart', 0, (table) => table.merge(directoryOf('a', [], { version: 11 }), 0)],
  ];
  for (const [name, want, event] of cases) {
    const table = pending();
    event(table);
    t.equal(table.pendingCount, want, name);
  }
});

t.test('an owner at the limits can still change its records', async (t) => {
  const table = subscribed({ ownersMax: 2, keysPerOwnerMax: 2 });
  const merged = [0, 1, 2].map((from) => table.merge(deltaOf('a', from, from + 1), 0));
  t.strictSame(merged, ['merged', 'merged', 'keys_over_limit']);
});

t.test('counts exclude the directory, and tombstones expire', async (t) => {
  const table = subscribed();
  table.merge(deltaOf('a', 0, 2), 0);
  for (const value of [bytes('v'), undefined]) table.publish(NET, 'k', value, 1_000);
  table.sweep(1_000 + RECORD_LIMITS.tombstoneMsMax - 1);
  t.strictSame(table.counts(), { topics: 1, records: 2, tombstones: 1 });
  table.sweep(1_000 + RECORD_LIMITS.tombstoneMsMax);
  t.equal(table.counts().tombstones, 0);
});
