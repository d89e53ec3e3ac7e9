import t from 'tap';
import { AntiEntropy } from '../../../src/gossip/core/anti-entropy.ts';
import { RecordTable } from '../../../src/gossip/core/record-table.ts';
import { EVENTS_MAX } from '../../../src/gossip/wire/record-delta.ts';
import {
  type DeltaPart,
  type ExchangeMessage,
  VECTOR_OWNERS_MAX,
} from '../../../src/gossip/wire/record-exchange.ts';
import { sha256 } from '../../sim/records-world.ts';
import { namesOf } from './bench.ts';
import { deltaOf } from './record-bench.ts';

const NET = 'net';

class Side {
  readonly table: RecordTable;
  readonly exchanges: AntiEntropy;

  constructor(self: string) {
    this.table = new RecordTable(self, 1_000, sha256);
    this.table.setAdmitted(new Set(['a', 'b']));
    this.table.subscribe(NET, 0);
    this.exchanges = new AntiEntropy(this.table, () => {});
  }

  fill(count: number, sizeBytes: number): void {
    for (let i = 0; i < count; i++) {
      this.table.publish(NET, `k${i}`, Buffer.alloc(sizeBytes, i), 0);
    }
  }
}

/** Runs an exchange started by `a`. @returns The messages in order. */
function converse(a: Side, b: Side): string[] {
  const sent: string[] = [];
  a.exchanges.open(1, 'b', true, 0);
  b.exchanges.open(-1, 'a', false, 0);
  for (let moved = true; moved;) {
    moved = false;
    for (const [from, to, exchange, name] of [
      [a, b, -1, 'a'],
      [b, a, 1, 'b'],
    ] as const) {
      for (const { message } of from.exchanges.takeReady().messages) {
        moved = true;
        sent.push(`${name}:${message.kind}`);
        to.exchanges.receive(exchange, message, 0);
      }
    }
  }
  return sent;
}

t.test('equal tables cost one message each way', async (t) => {
  const [a, b] = [new Side('a'), new Side('b')];
  converse(a, b);
  t.same(converse(a, b), ['a:digests', 'b:vectors']);
  t.equal(a.exchanges.activeCount + b.exchanges.activeCount, 0);
});

t.test('each side receives its missing writes in pages', async (t) => {
  const [a, b] = [new Side('a'), new Side('b')];
  a.fill(300, 4_000);
  b.fill(3, 10);
  const sent = converse(a, b);
  t.equal(a.table.recordsDigest(NET), b.table.recordsDigest(NET));
  t.same(sent.slice(0, 4), ['a:digests', 'b:vectors', 'a:vectors', 'a:page']);
  const pages = sent.filter((kind) => kind === 'a:page').length;
  t.ok(pages >= 5 && pages <= 7, `${pages} pages of 256 KiB for 1.2 MB`);
  t.equal(sent.filter((kind) => kind === 'b:page').length, 1);
  t.equal(
    sent.filter((kind) => kind === 'b:more').length,
    pages - 1,
    'each page follows a request',
  );
  a.table.publish(NET, 'k0', undefined, 0);
  t.equal(
    converse(a, b).filter((kind) => kind === 'a:page').length,
    1,
    'a later exchange sends only the difference',
  );
  t.equal(a.table.recordsDigest(NET), b.table.recordsDigest(NET));
});

t.test('an unexpected message aborts the exchange', async (t) => {
  const empty: ExchangeMessage = { kind: 'page', parts: [], last: true };
  const cases: readonly (readonly [string, boolean, ExchangeMessage])[] = [
    ['digests to the initiator', true, { kind: 'digests', topics: [] }],
    ['a page before vectors', true, empty],
    ['more before vectors', true, { kind: 'more' }],
    ['vectors before digests', false, { kind: 'vectors', topics: [], partial: false }],
    ['a page as the first message', false, empty],
  ];
  for (const [what, initiator, message] of cases) {
    const side = new Side('a');
    side.exchanges.open(1, 'b', initiator, 0);
    t.equal(side.exchanges.receive(1, message, 0), 'b');
    const { ends } = side.exchanges.takeReady();
    t.same(
      ends.map(({ outcome }) => outcome),
      ['unexpected'],
      what,
    );
    t.equal(side.exchanges.receive(1, message, 0), undefined, 'late messages are ignored');
  }
});

t.test('an idle exchange times out, but not after a pause of this process', async (t) => {
  const side = new Side('a');
  side.exchanges.open(1, 'b', true, 0);
  t.equal(side.exchanges.nextDeadlineMs(), 5_000);
  side.exchanges.timeout(4_999);
  t.equal(side.exchanges.activeCount, 1);
  side.exchanges.timeout(9_000, true);
  t.equal(side.exchanges.activeCount, 1, 'a message may wait in the socket');
  side.exchanges.timeout(10_000);
  t.same(
    side.exchanges.takeReady().ends.map(({ outcome }) => outcome),
    ['timeout'],
  );
});

t.test('limits concurrent exchanges opened by others', async (t) => {
  const side = new Side('a');
  for (let i = 1; i <= 33; i++) side.exchanges.open(-i, `m${i}`, false, 0);
  const { ends } = side.exchanges.takeReady();
  t.same(
    ends.map(({ exchange, outcome }) => [exchange, outcome]),
    [[-33, 'refused']],
  );
  side.exchanges.closed(-1);
  side.exchanges.open(-34, 'm34', false, 0);
  t.equal(side.exchanges.activeCount, 32);
});

t.test('an exchange with a frozen member ends although this process stays behind', async (t) => {
  const { exchanges } = new Side('a');
  exchanges.open(1, 'b', true, 0);
  let nowMs = 0;
  while (exchanges.activeCount > 0) {
    nowMs = exchanges.nextDeadlineMs() ?? Number.NaN;
    exchanges.timeout(nowMs, true);
  }
  t.equal(nowMs, 30_000);
});

const vectorsOf = (...topics: string[]): ExchangeMessage => ({
  kind: 'vectors',
  topics: topics.map((topic) => ({ topic, owners: [] })),
  partial: false,
});

/** Delivers a message of exchange 1. @returns The replies, and the outcome if it has ended. */
function deliver({ exchanges }: Side, message: ExchangeMessage) {
  exchanges.takeReady();
  exchanges.receive(1, message, 0);
  const { messages, ends } = exchanges.takeReady();
  return { replies: messages.map(({ message }) => message), outcome: ends[0]?.outcome };
}

/** Returns an initiator that has sent its only page, and awaits those of `b`. */
function awaitingPages(): Side {
  const side = new Side('a');
  side.exchanges.open(1, 'b', true, 0);
  deliver(side, vectorsOf(NET));
  return side;
}

/** A part of one large delta of `b`, with the writes after `from` up to `to`. */
function partOf(from: number, to: number, final: boolean, head = {}): DeltaPart {
  const { events, ...rest } = deltaOf('b', from, to, { from: 0, to: 5000 });
  const deletions = events.map((event) => (event.seq > 9 ? { ...event, value: undefined } : event));
  return { head: { ...rest, ...head }, events: deletions, final };
}

t.test('the parts of a delta are merged only if they are consistent and complete', async (t) => {
  const cases: [string, DeltaPart[], number | undefined][] = [
    ['three parts', [partOf(0, 1, false), partOf(1, 2, false), partOf(2, 3, true)], 3],
    ['empty parts', [partOf(0, 0, false), partOf(0, 2, false), partOf(2, 2, true)], 2],
    ['the most events', [partOf(0, 9, false), partOf(9, EVENTS_MAX, true)], 9],
    ['too many events', [partOf(0, 9, false), partOf(9, EVENTS_MAX + 1, true)], undefined],
    ['a repeated write', [partOf(0, 3, false), partOf(2, 4, true)], undefined],
    ['no final part', [partOf(0, 1, false)], undefined],
    ...[{ topic: '' }, { owner: 'c' }, { epoch: 11 }, { from: 1 }, { to: 6000 }].map(
      (head): [string, DeltaPart[], undefined] => [
        `another ${Object.keys(head)}`,
        [partOf(0, 1, false), partOf(1, 2, true, head)],
        undefined,
      ],
    ),
  ];
  for (const [name, parts, records] of cases) {
    const side = awaitingPages();
    const { outcome } = deliver(side, { kind: 'page', parts, last: true });
    t.equal(outcome, records === undefined ? 'unexpected' : 'complete', name);
    t.equal(side.table.records(NET).length, records ?? 0);
  }
});

t.test('a peer cannot prolong an exchange with endless pages', async (t) => {
  const side = awaitingPages();
  const page = { kind: 'page', parts: [], last: false } as const;
  for (let i = 1; i < 16_384; i++) side.exchanges.receive(1, page, 0);
  t.strictSame(deliver(side, page), { replies: [{ kind: 'more' }], outcome: undefined });
  t.equal(deliver(side, page).outcome, 'unexpected');
});

t.test('an exchange covers only the topics that this node still subscribes to', async (t) => {
  const side = new Side('a');
  side.fill(70, 4000);
  side.table.subscribe('other', 0);
  side.exchanges.open(1, 'b', true, 0);
  const [vectors] = deliver(side, vectorsOf(NET, 'unknown', 'other')).replies;
  t.strictSame(vectors?.kind === 'vectors' && vectors.topics.map(({ topic }) => topic), [
    NET,
    'other',
  ]);
  side.table.unsubscribe('other', 0);
  const [page] = deliver(side, { kind: 'more' }).replies;
  t.strictSame(page?.kind === 'page' && [page.parts.map(({ head }) => head.topic), page.last], [
    [NET],
    true,
  ]);
});

t.test(
  'a page ends at 256 KiB including its headers, and is last if nothing is missing',
  async (t) => {
    // With the header of 160 bytes, 64 writes fill a page exactly.
    const sizes = [4096 - 160, ...Array.from({ length: 63 }, () => 4096)];
    for (const [more, isOtherKnown, want] of [
      [[], true, [[64], true]],
      [[], false, [[64], false]],
      [[100], true, [[64], false]],
    ] as const) {
      const side = new Side('a');
      for (const [i, bytes] of [...sizes, ...more].entries())
        side.table.publish(NET, `${100 + i}`, new Uint8Array(bytes - 12), 0);
      side.table.merge(deltaOf('b', 0, 1), 0);
      const owners = side.table.vector(NET).filter(({ owner }) => isOtherKnown && owner === 'b');
      side.exchanges.open(1, 'b', true, 0);
      const vectors = {
        kind: 'vectors',
        topics: [{ topic: NET, owners }],
        partial: false,
      } as const;
      const [, page] = deliver(side, vectors).replies;
      t.strictSame(
        page?.kind === 'page' && [page.parts.map(({ events }) => events.length), page.last],
        want,
      );
    }
  },
);

t.test(
  'topics whose vectors do not fit into one message are left to another exchange',
  async (t) => {
    const { table, exchanges } = new Side('a');
    const owners = namesOf(VECTOR_OWNERS_MAX / 2 - 1);
    table.setAdmitted(new Set(owners));
    for (const topic of ['other', 'third']) table.subscribe(topic, 0);
    for (const topic of [NET, 'other'])
      for (const owner of owners) table.merge(deltaOf(owner, 0, 0, { topic }), 0);
    for (const [exchange, topics, partial] of [
      [1, [NET, 'other'], false],
      [2, [NET, 'other', 'third'], true],
    ] as const) {
      exchanges.open(exchange, 'b', false, 0);
      const digests = topics.map((topic) => ({ topic, digest: new Uint8Array(32) }));
      exchanges.receive(exchange, { kind: 'digests', topics: digests }, 0);
      const reply = exchanges.takeReady().messages[0]?.message;
      t.strictSame(reply?.kind === 'vectors' && [reply.topics.length, reply.partial], [2, partial]);
    }
  },
);

t.test('exchanges end independently, and outbound ones do not count as inbound', async (t) => {
  const { exchanges } = new Side('a');
  t.equal(exchanges.nextDeadlineMs(), undefined);
  exchanges.open(1, 'b', true, 0);
  for (let i = 1; i <= 32; i++) exchanges.open(-i, `m${i}`, false, 1000);
  t.equal(exchanges.nextDeadlineMs(), 5000);
  exchanges.closed(1);
  t.strictSame(exchanges.takeReady().ends, [
    {
      exchange: 1,
      member: 'b',
      initiator: true,
      outcome: 'closed',
      learned: false,
      partial: false,
    },
  ]);
  t.equal(exchanges.nextDeadlineMs(), 6000);
});
