import t from 'tap';
import type { RecordInput } from '../../../src/gossip/core/record-core.ts';
import { RECORD_LIMITS } from '../../../src/gossip/core/record-table.ts';
import { eventBytes } from '../../../src/gossip/wire/record-delta.ts';
import { namesOf } from './bench.ts';
import { deltaOf, NET, RecordBench } from './record-bench.ts';
import { member, requestOf } from './rounds-bench.ts';

const SENT = /gossip|request/;
const ASK: RecordInput = { kind: 'ask', requests: [{ request: 1, member: 'b', facts: ['x'] }] };

const write = (topic = NET, mayWait = false): RecordInput => ({
  kind: 'publish',
  topic,
  key: 'k',
  value: Uint8Array.of(1),
  mayWait,
});

/** Writes of 4 KiB each, including their headers. */
const largeWrites = (count: number, topic = NET) =>
  namesOf(count).map((key): RecordInput => {
    const value = new Uint8Array(4096 - eventBytes({ key, seq: 0, value: undefined }));
    return { kind: 'publish', topic, key, value };
  });

/** Returns a member that shares these topics with `b`. */
function sharing(...topics: string[]): RecordBench {
  const bench = new RecordBench();
  bench.give(...topics.map((topic) => ({ kind: 'subscribe', topic }) as const));
  bench.setMembers('b');
  bench.connect('b', topics);
  bench.until(10_000);
  return bench;
}

t.test('a subscription is joined and announced once, and so is its end', async (t) => {
  const bench = new RecordBench();
  t.equal(bench.core.nextDeadlineMs(), undefined);
  const twice = (kind: 'subscribe' | 'unsubscribe', ...before: RecordInput[]) =>
    bench.after([...before, { kind, topic: NET }, { kind, topic: NET }], 100, /subscribe|gossip/);
  t.strictSame(twice('subscribe'), [
    '+0 subscribe directory',
    '+0 subscribe net',
    '+10 gossip directory 0-1',
    '+10 gossip net 0-0',
  ]);
  t.strictSame(twice('unsubscribe', write()), ['+0 unsubscribe net', '+10 gossip directory 1-2']);
});

t.test('subscriptions and keys beyond the limits are counted and dropped', async (t) => {
  const bench = new RecordBench();
  const { table } = bench.core;
  for (const topic of namesOf(RECORD_LIMITS.topicsMax - 2)) table.subscribe(topic, 0);
  const subscribe = (topic: string) =>
    bench.after([{ kind: 'subscribe', topic }], 0, /subscribe [no]/);
  t.strictSame([subscribe(NET), subscribe('other')], [['+0 subscribe net'], []]);
  t.equal(bench.counted('topics_over_limit'), 1);

  const full = sharing(NET);
  for (const key of namesOf(RECORD_LIMITS.keysPerOwnerMax))
    full.core.table.publish(NET, key, Uint8Array.of(1), 0);
  t.strictSame(full.after([write()], 100, SENT), []);
  t.equal(full.counted('own_keys_over_limit'), 1);
});

t.test('an urgent write is sent after 10 ms, and another after two seconds', async (t) => {
  const lazy = write(NET, true);
  const expedite = (topic: string) => ({ kind: 'expedite', topic }) as const;
  for (const [inputs, want] of [
    [[write()], '+10 b: request b deltas net'],
    [[lazy], '+2000 b: request b deltas net'],
    [[write(), lazy], '+10 b: request b deltas net'],
    [[lazy, expedite(NET)], '+10 b: request b deltas net'],
    [[lazy, expedite('other')], '+2000 b: request b deltas net'],
    [[lazy, write('other')], '+10 b: request b deltas other'],
    [[write(), ASK], '+0 b: request b? facts x deltas net'],
    [[lazy, ASK], '+0 b: request b? facts x'],
  ] as const)
    t.equal(sharing(NET, 'other').after(inputs, 2000, SENT)[0], want);
});

t.test('writes to several topics that are due within 10 ms share a round', async (t) => {
  const bench = sharing(NET, 'other');
  bench.after([write()], 9, SENT);
  t.strictSame(bench.after([write('other')], 100, SENT), ['+1 b: request b deltas net,other']);
});

t.test('expediting a topic without pending writes does not hurry later ones', async (t) => {
  const inputs = [{ kind: 'expedite', topic: NET } as const, write(NET, true)];
  t.strictSame(sharing(NET).after(inputs, 2000, SENT), ['+2000 b: request b deltas net']);
});

t.test('pending writes are sent early when the next would exceed 64 KiB', async (t) => {
  const round = 'b: request b deltas net';
  t.strictSame(sharing(NET).after(largeWrites(16), 10, SENT), [`+10 ${round}`]);
  t.strictSame(sharing(NET).after(largeWrites(32), 10, SENT), [`+0 ${round}`, `+10 ${round}`]);
});

t.test('a round takes no further topic once it exceeds 64 KiB', async (t) => {
  const inputs = [...largeWrites(16, 'one'), write('two'), write('three'), write('four')];
  t.strictSame(sharing('one', 'two', 'three', 'four').after(inputs, 10, SENT), [
    '+10 b: request b deltas one,two',
    '+10 b: request b deltas three,four',
  ]);
});

t.test(
  'records are republished above a version from the future, unless it is absurd',
  async (t) => {
    for (const [epoch, want, counter] of [
      [
        9000,
        ['+10 b: request b deltas directory,net', '+10 gossip directory 0-1'],
        'own_epoch_raised',
      ],
      [2 ** 47, [], 'own_epoch_absurd'],
      [10, [], 'own_echo'],
    ] as const) {
      const bench = sharing(NET);
      const delta = deltaOf('a', 0, 1, { epoch });
      t.strictSame(bench.after([{ kind: 'gossip', delta }], 100, SENT), want);
      t.equal(bench.counted(counter), 1, counter);
    }
  },
);

t.test('a delta above 256 KiB is left to anti-entropy', async (t) => {
  for (const [count, want] of [
    [64, ['+10 b: request b deltas directory,net']],
    [65, ['+70 open b']],
  ] as const) {
    const bench = sharing(NET);
    bench.after(largeWrites(count), 10, SENT);
    const delta = deltaOf('a', 0, 1, { epoch: 9000 });
    t.strictSame(bench.after([{ kind: 'gossip', delta }], 100, /request|open/), want);
    t.equal(bench.counted('gossip_oversized'), count - 64);
  }
});

t.test('a write takes a round only if all its receivers are known', async (t) => {
  const [round, gossip] = [['+10 b: request b deltas net'], ['+10 gossip net 0-1']];
  const cases: [string, string[], (bench: RecordBench) => unknown][] = [
    ['a subscriber of another topic', round, (bench) => bench.connect('c', ['other'])],
    ['unknown subscriptions', gossip, () => {}],
    ['a suspect', gossip, (bench) => bench.setMembers('b', member('c', { state: 'suspect' }))],
    ['a restart', round, (bench) => bench.setMembers('b', member('c', { state: 'restarting' }))],
    ['not admitted', round, (bench) => bench.give({ kind: 'admitted', ids: new Set(['a', 'b']) })],
    ['no receiver', gossip, (bench) => bench.setMembers()],
  ];
  for (const [name, want, prepare] of cases) {
    const bench = sharing(NET);
    bench.setMembers('b', 'c');
    prepare(bench);
    bench.until(20_000);
    t.strictSame(bench.after([write()], 10, SENT), want, name);
  }
});

t.test('writes take gossipsub for five seconds after a connection or subscription', async (t) => {
  const events: RecordInput[] = [
    { kind: 'connected', member: 'b', outbound: true },
    { kind: 'subscribe', topic: 'other' },
  ];
  for (const event of events)
    for (const [waitMs, want] of [
      [4989, '+10 gossip net 0-1'],
      [4990, '+10 b: request b deltas net'],
    ] as const) {
      const bench = sharing(NET);
      bench.after([event], waitMs, SENT);
      t.strictSame(bench.after([write()], 10, SENT), [want], `${event.kind}, ${waitMs} ms ago`);
    }
});

t.test('a round that misses a receiver falls back to gossipsub', async (t) => {
  const fallback = ['+0 gossip net 0-1'];
  const members = (state: 'dead' | 'left' | 'suspect'): RecordInput => {
    return { kind: 'members', members: [member('b', { state })] };
  };
  const cases: [(bench: RecordBench) => RecordInput, string[]][] = [
    [(bench) => bench.report('b'), []],
    [() => ({ kind: 'round_link_failed', member: 'b' }), fallback],
    [() => members('dead'), fallback],
    [() => members('left'), fallback],
    [() => ({ kind: 'admitted', ids: new Set(['a']) }), fallback],
    [() => members('suspect'), ['+600 gossip net 0-1', '+600 open b']],
  ];
  for (const [event, want] of cases) {
    const bench = sharing(NET);
    const gossiped = bench.counted('gossip_sent');
    bench.after([write()], 10, SENT);
    t.strictSame(bench.after([event(bench)], 1000, /gossip|open/), want);
    const missed = Math.min(1, want.length);
    t.strictSame(
      [bench.counted('round_messages_sent'), bench.counted('round_deltas_undelivered')],
      [1, missed],
    );
    t.equal(bench.counted('gossip_sent') - gossiped, missed);
    t.equal(bench.counted('round_members_silent'), want.length - missed);
  }
});

t.test('a round waits longer for a receiver that must be dialed', async (t) => {
  const bench = sharing(NET);
  bench.give({ kind: 'disconnected', member: 'b' });
  t.strictSame(bench.after([write()], 5000, /gossip/), ['+4010 gossip net 0-1']);
});

t.test('the deltas of a round are applied before its question is answered', async (t) => {
  const bench = sharing(NET);
  const message = requestOf('a?', { origin: 'b', facts: ['x'], deltas: [deltaOf('b', 0, 1)] });
  t.strictSame(bench.give({ kind: 'round_message', member: 'b', message }), [
    '10000 changed net of b',
    '10000 question of b: x',
  ]);
  t.strictSame(bench.answer('x'), ['10000 b: report 7: 0+1 answered']);
  bench.give(ASK);
  t.strictSame(bench.give(bench.report('b')), ['10000 result answers']);
});

t.test('a refutation of silence goes only to members whose subscriptions are known', async (t) => {
  const bench = RecordBench.settled(['b']);
  bench.setMembers('b', 'c');
  const message = requestOf('a', { origin: 'b', silent: [{ id: 'a', incarnation: 0 }] });
  t.strictSame(bench.after([{ kind: 'round_message', member: 'b', message }], 0, /request/), [
    '+0 b: request b incarnation 1',
  ]);
});

t.test('the records of a member are suspended while it is dead or has left', async (t) => {
  const bench = sharing(NET);
  bench.give({ kind: 'gossip', delta: deltaOf('b', 0, 1) });
  for (const state of ['dead', 'restarting', 'left', 'suspect', 'alive'] as const) {
    bench.setMembers(member('b', { state }));
    t.equal(
      bench.core.table.records(NET)[0]?.suspended,
      state === 'dead' || state === 'left',
      state,
    );
  }
});
