import t from 'tap';
import {
  type Delta,
  decodeGossip,
  decodeSubscription,
  encodeGossip,
  encodeSubscription,
} from '../../../src/gossip/wire/record-delta.ts';
import {
  decodeExchange,
  EXCHANGE_MESSAGE_BYTES_MAX,
  type ExchangeMessage,
  encodeExchange,
} from '../../../src/gossip/wire/record-exchange.ts';
import { fc } from '../../support/properties.ts';

const RUNS = { numRuns: 200 * Number(process.env['FUZZ_FACTOR'] ?? 1) };

const name = fc.string({ unit: 'grapheme', minLength: 1, maxLength: 6 });
const uint48 = fc.nat({ max: 2 ** 40 });
const value = fc.option(fc.uint8Array({ maxLength: 40 }), { nil: undefined });

const delta: fc.Arbitrary<Delta> = fc
  .tuple(
    fc.oneof(fc.constant(''), name),
    name,
    uint48,
    fc.nat({ max: 1e9 }),
    fc.array(fc.tuple(name, fc.integer({ min: 1, max: 9 }), value), { maxLength: 6 }),
    fc.nat({ max: 3 }),
  )
  .map(([topic, owner, epoch, from, writes, more]) => {
    let seq = from;
    const events = writes.map(([key, step, value]) => {
      seq += step;
      return { key, seq, value };
    });
    return { topic, owner, epoch: epoch + 1, from, to: seq + more, events };
  });

const exchange: fc.Arbitrary<ExchangeMessage> = fc.oneof(
  fc.record({
    kind: fc.constant('digests' as const),
    topics: fc.array(
      fc.record({ topic: name, digest: fc.uint8Array({ minLength: 32, maxLength: 32 }) }),
      { maxLength: 4 },
    ),
  }),
  fc.record({
    kind: fc.constant('vectors' as const),
    partial: fc.boolean(),
    topics: fc.array(
      fc.record({
        topic: name,
        owners: fc.array(fc.record({ owner: name, epoch: uint48, seq: uint48 }), { maxLength: 4 }),
      }),
      { maxLength: 4 },
    ),
  }),
  fc.record({
    kind: fc.constant('page' as const),
    last: fc.boolean(),
    parts: fc.array(
      fc
        .tuple(delta, fc.boolean())
        .map(([{ events, ...head }, final]) => ({ head, events, final })),
      { maxLength: 4 },
    ),
  }),
  fc.constant({ kind: 'more' as const }),
);

/** Plain arrays: a view of a Buffer is not deeply equal to a Uint8Array. */
const plain = (value: unknown): unknown =>
  JSON.parse(
    JSON.stringify(value, (_key, v) => (v instanceof Uint8Array ? [...v] : v), 0)
      // Buffer.toJSON runs before the replacer.
      .replaceAll(/\{"type":"Buffer","data":(\[[^\]]*\])\}/g, '$1'),
  );

t.test('decodes encoded messages', async (t) => {
  await fc.assert(
    fc.property(delta, (d) => {
      t.same(plain(decodeGossip(encodeGossip(d))), plain(d));
    }),
    RUNS,
  );
  await fc.assert(
    fc.property(exchange, (message) => {
      t.same(plain(decodeExchange(encodeExchange(message))), plain(message));
    }),
    RUNS,
  );
  const subscription = { epoch: 1_800_000_000_000, active: true };
  t.same(decodeSubscription(encodeSubscription(subscription)), subscription);
  t.equal(Buffer.from(encodeSubscription(subscription)).toString('hex'), '01a3185c50000101');
});

t.test('never throws on received bytes', async (t) => {
  const bytes = fc.uint8Array({ maxLength: 200 });
  await fc.assert(
    fc.property(bytes, (any) => {
      decodeGossip(any);
      decodeGossip(Buffer.concat([Buffer.from([1]), any]));
      decodeSubscription(any);
      for (const type of [1, 2, 3, 4]) decodeExchange(Buffer.concat([Buffer.from([type]), any]));
    }),
    RUNS,
  );
  const cutAndFlip = fc.tuple(exchange, delta, fc.nat(), fc.nat(), fc.nat({ max: 255 }));
  await fc.assert(
    fc.property(cutAndFlip, ([message, d, cut, at, xor]) => {
      for (const encoded of [encodeExchange(message), encodeGossip(d)]) {
        const damaged = Buffer.from(encoded.subarray(0, (cut % encoded.length) + 1));
        const index = at % damaged.length;
        damaged.writeUInt8(damaged.readUInt8(index) ^ xor, index);
        decodeExchange(damaged);
        decodeGossip(damaged);
      }
    }),
    RUNS,
  );
  t.pass('no exception');
});

t.test('rejects invalid deltas', async (t) => {
  const good: Delta = {
    topic: 'net',
    owner: 'a',
    epoch: 1,
    from: 2,
    to: 5,
    events: [{ key: 'k', seq: 4, value: Buffer.from('v') }],
  };
  const event = (key: string, seq: number) => ({ key, seq, value: undefined });
  const cases: readonly (readonly [string, Partial<Delta>, boolean])[] = [
    ['valid', {}, true],
    ['the directory has no name', { topic: '' }, true],
    ['an epoch without events', { from: 0, to: 0, events: [] }, true],
    ['no owner', { owner: '' }, false],
    ['an owner too long', { owner: 'x'.repeat(65) }, false],
    ['a topic too long', { topic: 'x'.repeat(65) }, false],
    ['epoch zero', { epoch: 0 }, false],
    ['start after end', { from: 6 }, false],
    ['an event before the start', { events: [event('k', 2)] }, false],
    ['an event after the end', { events: [event('k', 6)] }, false],
    ['descending sequences', { events: [event('k', 4), event('l', 3)] }, false],
    ['the same sequence twice', { events: [event('k', 4), event('l', 4)] }, false],
    ['an empty key', { events: [event('', 4)] }, false],
    ['a value too large', { events: [{ key: 'k', seq: 4, value: Buffer.alloc(4097) }] }, false],
    ['the largest value', { events: [{ key: 'k', seq: 4, value: Buffer.alloc(4096) }] }, true],
  ];
  for (const [what, change, taken] of cases) {
    const decoded = decodeGossip(encodeGossip({ ...good, ...change }));
    t.equal(decoded !== 'delta_malformed', taken, what);
  }
  const bytes = encodeGossip(good);
  t.equal(
    decodeGossip(Buffer.concat([bytes, Buffer.from([0])])),
    'delta_malformed',
    'trailing byte',
  );
  bytes.writeUInt8(2, 0);
  t.equal(decodeGossip(bytes), 'delta_version');
  t.equal(decodeExchange(Buffer.from([9])), 'exchange_type');
  t.equal(decodeExchange(Buffer.alloc(EXCHANGE_MESSAGE_BYTES_MAX + 1)), 'exchange_oversized');
  t.equal(decodeExchange(Buffer.from([4, 0])), 'exchange_malformed');
});
