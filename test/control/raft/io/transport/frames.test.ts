import t from 'tap';
import {
  CHUNK_BYTES_MAX,
  decodeHello,
  decodeSnapshotFrame,
  encodeHello,
  encodeSnapshotFrame,
  SNAPSHOT_FRAME_BYTES_MAX,
  type SnapshotFrame,
} from '../../../../../src/control/raft/io/transport/frames.ts';
import { fuzzRuns } from '../../../../support/fuzz.ts';
import { fc } from '../../../../support/properties.ts';
import { idOf } from '../cluster.ts';

const HEADER_BYTES = 4;
const id = fc.integer({ min: 1, max: 2 ** 48 - 1 }).map(idOf);
const number = fc.maxSafeNat();
const member = fc.record({ id, voter: fc.boolean(), context: fc.string({ maxLength: 40 }) });

const frame: fc.Arbitrary<SnapshotFrame> = fc.oneof(
  fc.record({
    kind: fc.constant('offer' as const),
    term: number,
    meta: fc.record({
      index: number,
      term: number,
      members: fc.uniqueArray(member, { maxLength: 5, selector: (one) => one.id }),
    }),
    sizeBytes: number,
    digest: fc.uint8Array({ minLength: 32, maxLength: 32 }),
  }),
  fc.record({ kind: fc.constantFrom('accept' as const, 'ack' as const), offsetBytes: number }),
  fc.record({
    kind: fc.constant('chunk' as const),
    offsetBytes: number,
    data: fc.uint8Array({ minLength: 1, maxLength: 300 }),
  }),
  fc.constant({ kind: 'done' as const }),
  fc.record({
    kind: fc.constant('reject' as const),
    reason: fc.constantFrom(
      'stale' as const,
      'busy' as const,
      'damaged' as const,
      'disk' as const,
      'too_large' as const,
    ),
  }),
);

const body = (encoded: Uint8Array) => encoded.subarray(HEADER_BYTES);

/** Comparable form: views and arrays with the same bytes are equal, and key order does not matter. */
const plain = (value: unknown): string =>
  JSON.stringify(value, function (this: Record<string, unknown>, key, part: unknown) {
    // Called after Buffer.toJSON, so use the original value.
    const original = this[key];
    if (original instanceof Uint8Array) return [...original];
    if (typeof part !== 'object' || part === null || Array.isArray(part)) return part;
    return Object.fromEntries(Object.entries(part).sort(([a], [b]) => (a < b ? -1 : 1)));
  });

t.test('frames are decoded to what was encoded', async (t) => {
  await fc.assert(
    fc.property(frame, (one) => {
      const encoded = encodeSnapshotFrame(one);
      const length = Buffer.from(encoded).readUInt32BE();
      return (
        length === encoded.length - HEADER_BYTES &&
        plain(decodeSnapshotFrame(body(encoded))) === plain(one)
      );
    }),
    { numRuns: fuzzRuns(200) },
  );
  await fc.assert(
    fc.property(id, id, (from, to) => {
      return plain(decodeHello(body(encodeHello({ from, to })))) === plain({ from, to });
    }),
    { numRuns: fuzzRuns(20) },
  );
  t.pass('round trip');
});

t.test('rejects truncated frames and trailing bytes', async (t) => {
  await fc.assert(
    fc.property(frame, fc.nat(), (one, seed) => {
      const encoded = body(encodeSnapshotFrame(one));
      const cut = encoded.subarray(0, seed % encoded.length);
      const longer = Buffer.concat([encoded, Buffer.alloc(1)]);
      return decodeSnapshotFrame(cut) === undefined && decodeSnapshotFrame(longer) === undefined;
    }),
    { numRuns: fuzzRuns(100) },
  );
  t.pass('rejected');
});

t.test('detects every flipped bit in a chunk', async (t) => {
  await fc.assert(
    fc.property(fc.uint8Array({ minLength: 1, maxLength: 50 }), fc.nat(), (data, at) => {
      const encoded = Buffer.from(
        body(encodeSnapshotFrame({ kind: 'chunk', offsetBytes: 0, data })),
      );
      const bit = at % (8 * data.length);
      const position = encoded.length - data.length + (bit >> 3);
      encoded[position] = (encoded[position] as number) ^ (1 << (bit & 7));
      return decodeSnapshotFrame(encoded) === undefined;
    }),
    { numRuns: fuzzRuns(100) },
  );
  t.pass('detected');
});

t.test('never throws on received bytes', async (t) => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 200 }), (bytes) => {
      decodeSnapshotFrame(bytes);
      decodeHello(bytes);
    }),
    { numRuns: fuzzRuns(500) },
  );
  t.pass('no exception');
});

t.test('the largest chunk fits into a frame', async (t) => {
  const data = new Uint8Array(CHUNK_BYTES_MAX);
  const encoded = encodeSnapshotFrame({
    kind: 'chunk',
    offsetBytes: Number.MAX_SAFE_INTEGER,
    data,
  });
  t.ok(encoded.length - HEADER_BYTES <= SNAPSHOT_FRAME_BYTES_MAX);
  t.ok(decodeSnapshotFrame(body(encoded)));
  const larger = encodeSnapshotFrame({
    kind: 'chunk',
    offsetBytes: 0,
    data: new Uint8Array(CHUNK_BYTES_MAX + 1),
  });
  t.equal(decodeSnapshotFrame(body(larger)), undefined);
});
