import t from 'tap';
import {
  RecordCore,
  type RecordInput,
  type RecordReady,
} from '../../../src/gossip/core/record-core.ts';
import { neighboursOn, RINGS } from '../../../src/gossip/core/rings.ts';
import { DIRECTORY } from '../../../src/gossip/wire/record-delta.ts';
import { sha256 } from '../../sim/records-world.ts';

const NET = 'net';
const OTHERS = ['b', 'c', 'd'];

/** Drives a core on a virtual clock and collects its output. */
class Bench {
  readonly core: RecordCore;
  nowMs = 1_000;
  readonly readies: RecordReady[] = [];

  constructor(self: string) {
    this.core = new RecordCore({ self, epoch: 5_000, seed: 1, hash: sha256 });
    this.give({ kind: 'admitted', ids: new Set(['a', ...OTHERS]) });
  }

  give(...inputs: RecordInput[]): void {
    for (const input of inputs) {
      this.core.step(input, this.nowMs);
      this.readies.push(this.core.takeReady());
    }
  }

  /** Advances the time and runs due timers. */
  pass(ms: number): void {
    const untilMs = this.nowMs + ms;
    for (;;) {
      const nextMs = this.core.nextDeadlineMs() ?? untilMs;
      if (nextMs > untilMs) break;
      this.nowMs = Math.max(this.nowMs, nextMs);
      this.give({ kind: 'timeout' });
      if (nextMs === untilMs) break;
    }
    this.nowMs = untilMs;
  }

  /** Output since the last call. */
  take<Field extends keyof RecordReady>(field: Field): RecordReady[Field][number][] {
    return this.readies.splice(0).flatMap((ready) => [...ready[field]]);
  }
}

/** Node `a` with incoming connections from all others, after the initial exchanges. */
function settled(): Bench {
  const a = new Bench('a');
  a.give({ kind: 'subscribe', topic: NET });
  for (const member of OTHERS) a.give({ kind: 'connected', member, outbound: false });
  a.pass(20_000);
  for (let i = 1; i < 100; i++) a.give({ kind: 'exchange_closed', exchange: i });
  a.pass(8_000);
  for (let i = 1; i < 100; i++) a.give({ kind: 'exchange_closed', exchange: i });
  a.take('opens');
  return a;
}

/** Deltas of `b`, one per write. */
function deltasOfB(...keys: string[]) {
  const b = new Bench('b');
  b.give({ kind: 'subscribe', topic: NET });
  b.pass(100);
  for (const key of keys) {
    b.give({ kind: 'publish', topic: NET, key, value: Buffer.from('v') });
    b.pass(20);
  }
  return b.take('gossip').filter(({ topic, to }) => topic === NET && to > 0);
}

t.test('combines the writes of 10 ms into one message with the last value per key', async (t) => {
  const a = settled();
  for (const value of ['1', '2', '3']) {
    a.give({ kind: 'publish', topic: NET, key: 'k', value: Buffer.from(value) });
    a.pass(3);
  }
  t.same(a.take('gossip'), []);
  a.pass(1);
  const sent = a.take('gossip');
  t.same(
    sent.map(({ from, to, events }) => [from, to, events.length]),
    [[0, 3, 1]],
  );
  a.give({ kind: 'publish', topic: NET, key: 'k', value: Buffer.from('3') });
  a.pass(20);
  t.same(a.take('gossip'), [], 'an unchanged value is not written');
});

t.test('a write and its question share one round, also if the node is slow to ask', async (t) => {
  const a = settled();
  a.give({ kind: 'publish', topic: NET, key: 'k', value: Buffer.from('v') });
  a.nowMs += 500;
  a.give({ kind: 'expedite', topic: NET });
  a.give({ kind: 'ask', requests: [{ request: 1, member: 'b', facts: ['fact'] }] });
  const sent = a
    .take('sends')
    .flatMap(({ message }) => (message.kind === 'request' ? message : []));
  t.same(
    sent.map(({ deltas, facts }) => [deltas.length, facts]),
    [[1, ['fact']]],
  );
});

t.test('splits a burst into messages of limited size', async (t) => {
  const a = settled();
  for (let i = 0; i < 100; i++) {
    a.give({ kind: 'publish', topic: NET, key: `k${i}`, value: Buffer.alloc(4_000) });
  }
  a.pass(10);
  const sent = a.take('gossip');
  t.ok(sent.length >= 6 && sent.every(({ events }) => events.length <= 16));
  t.same(
    sent.map(({ from }) => from),
    [0, ...sent.map(({ to }) => to)].slice(0, -1),
    'no gap',
  );
});

t.test('fetches missing writes from their owner after a short delay', async (t) => {
  const [one, two] = deltasOfB('k', 'l');
  t.ok(one && two);
  if (one === undefined || two === undefined) return;
  const a = settled();
  a.give({ kind: 'gossip', delta: two });
  t.same(a.take('opens'), [], 'gossip may have reordered the messages');
  a.pass(60);
  t.same(
    a.take('opens').map(({ member }) => member),
    ['b'],
  );
  a.give({ kind: 'gossip', delta: one });
  t.equal(a.core.table.records(NET).length, 2);
});

t.test('sends an undelivered write to subscribers by exchange', async (t) => {
  const b = new Bench('b');
  b.give({ kind: 'subscribe', topic: NET });
  b.pass(20);
  const directory = b.take('gossip').find(({ topic }) => topic === DIRECTORY);
  t.ok(directory);
  if (directory === undefined) return;
  const a = settled();
  a.give({ kind: 'undelivered', topic: NET });
  a.pass(60);
  t.same(a.take('opens'), [], 'no known subscribers');
  a.give({ kind: 'gossip', delta: directory }, { kind: 'undelivered', topic: NET });
  a.pass(60);
  t.same(
    a.take('opens').map(({ member }) => member),
    ['b'],
  );
});

t.test('new records from an exchange start exchanges with other members', async (t) => {
  const [delta] = deltasOfB('k');
  t.ok(delta);
  if (delta === undefined) return;
  const { events, ...head } = delta;
  const hear = (a: Bench, exchange: number) => {
    a.give({ kind: 'exchange_opened', exchange, member: 'c' });
    const digest = Buffer.alloc(32);
    a.give(
      {
        kind: 'exchange_message',
        exchange,
        message: { kind: 'digests', topics: [{ topic: NET, digest }] },
      },
      {
        kind: 'exchange_message',
        exchange,
        message: {
          kind: 'vectors',
          topics: [{ topic: NET, owners: a.core.table.vector(NET) }],
          partial: false,
        },
      },
      {
        kind: 'exchange_message',
        exchange,
        message: { kind: 'page', parts: [{ head, events, final: true }], last: true },
      },
    );
    a.pass(200);
    return a
      .take('opens')
      .map(({ member }) => member)
      .sort();
  };
  const a = settled();
  t.same(hear(a, -1), ['b', 'd'], 'all members except the source');
  for (let i = 1; i < 200; i++) a.give({ kind: 'exchange_closed', exchange: i });
  const again = settled();
  again.give({ kind: 'gossip', delta });
  again.take('opens');
  t.same(hear(again, -1), [], 'known records start none');
});

t.test('closes a connection after two exchange timeouts, or one after a recovery', async (t) => {
  const silent = (a: Bench) => {
    a.give({ kind: 'undelivered', topic: NET });
    a.readies.splice(0);
    a.pass(6_000);
    return a.take('disconnects');
  };
  const member = (id: string, state: 'alive' | 'suspect') => ({ id, address: id, port: 1, state });
  const a = new Bench('a');
  a.give({ kind: 'members', members: [member('b', 'suspect')] });
  a.give({ kind: 'connected', member: 'b', outbound: true });
  t.same(silent(a), [], 'the first exchange times out');
  t.same(a.core.counters.get('exchange_timeout'), 1);
  a.pass(12_000);
  t.equal(a.take('disconnects')[0], 'b', 'closed after the second timeout');

  const r = new Bench('a');
  r.give({ kind: 'members', members: [member('b', 'suspect')] });
  r.give({ kind: 'connected', member: 'b', outbound: false });
  r.give({ kind: 'members', members: [member('b', 'alive')] });
  t.same(silent(r), ['b']);
});

t.test('reports a stalled connection instead of closing it, while it is pinned', async (t) => {
  const a = new Bench('a');
  a.give({ kind: 'connected', member: 'b', outbound: false });
  a.give({ kind: 'pinned', member: 'b', isPinned: true });
  while (!a.core.counters.has('connections_stalled') && a.nowMs < 60_000) a.pass(100);
  t.equal(a.core.counters.get('exchange_timeout'), 2);
  a.pass(10_500);
  const disconnects = a.readies.flatMap((ready) => ready.disconnects);
  t.strictSame(disconnects, []);
  t.strictSame(a.take('stalls'), ['b', 'b', 'b'], 'again after each timeout');
  a.give({ kind: 'pinned', member: 'b', isPinned: false });
  a.pass(5_000);
  t.strictSame(a.take('disconnects'), ['b']);
});

t.test('a node skips the neighbours that further joins replace at once', async (t) => {
  const ids = Array.from({ length: 200 }, (_, i) => `n${i}`);
  const countDialed = (stepMs: number) => {
    const a = new Bench('a');
    a.give({ kind: 'admitted', ids: new Set(ids) });
    a.give({ kind: 'connected', member: 'n0', outbound: false });
    for (let count = 20; count <= ids.length; count++) {
      const members = ids.slice(0, count).map((id) => ({ id, address: id, port: 1 }));
      a.give({ kind: 'members', members: members.map((one) => ({ ...one, state: 'alive' })) });
      a.pass(stepMs);
    }
    a.pass(3000);
    const dialed = new Set(a.take('dials').map(({ id }) => id));
    for (let ring = 0; ring < RINGS; ring++)
      t.ok(neighboursOn(ring, 'a', ids).every((id) => id === 'n0' || dialed.has(id)));
    return dialed.size;
  };
  const [fast, slow] = [countDialed(1), countDialed(2500)];
  t.ok(fast <= 4 * RINGS && fast < slow, `${fast} against ${slow}`);
});

t.test('a member that is behind starts one exchange and one dial at a time', async (t) => {
  for (const [lateMs, count] of [
    [0, 3],
    [1_000, 1],
  ] as const) {
    const exchanging = settled();
    const dialing = new Bench('a');
    dialing.give({ kind: 'timeout' });
    for (const a of [exchanging, dialing]) a.nowMs = (a.core.nextDeadlineMs() ?? 0) + lateMs;
    for (const member of OTHERS) exchanging.give({ kind: 'connected', member, outbound: true });
    t.equal(exchanging.take('opens').length, count);
    const members = OTHERS.map((id) => ({ id, address: id, port: 1, state: 'alive' as const }));
    dialing.give({ kind: 'members', members });
    t.equal(dialing.take('dials').length, count);
    dialing.pass(4_000);
    t.equal(dialing.take('dials').length, 3 - count, 'the others follow when it has caught up');
  }
});
