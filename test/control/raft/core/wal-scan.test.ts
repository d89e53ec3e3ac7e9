/** Acknowledged state must survive (thesis, 3.8), so only an interrupted write may count as torn: see wal-format.md. */
import { crc32 } from 'node:zlib';
import t from 'tap';
import { NO_HARD_STATE, NO_SNAPSHOT } from '../../../../src/control/raft/core/wal-recovery.ts';
import { isZero, scanSegment } from '../../../../src/control/raft/core/wal-scan.ts';
import {
  finishFrame,
  frameBytes,
  SEGMENT_HEADER_BYTES,
  WAL_FRAME_HEADER_BYTES,
  WAL_TAG_BYTES,
  writeFrameHeader,
} from '../../../../src/control/raft/wire/wal-frame.ts';
import { encodeWalRecords, type WalRecord } from '../../../../src/control/raft/wire/wal-record.ts';

const SEQUENCE = 3;
const LINK = 77;
const SECTOR_BYTES = 512;
/** Frames are not encrypted here. The bytes of the tag name the key. */
const OWN_KEY = 1;

const head = {
  isReset: false,
  lastIndex: 0,
  lastTerm: 0,
  hardState: NO_HARD_STATE,
  base: NO_SNAPSHOT,
};
const HEAD: WalRecord = { kind: 'head', head };
const inTerm = (term: number): WalRecord => ({
  kind: 'hard_state',
  hardState: { ...NO_HARD_STATE, term },
});
const entryOf = (bytes: number): WalRecord => ({
  kind: 'entries',
  entries: [{ index: 1, term: 1, kind: 'command', data: Buffer.alloc(bytes, 'x') }],
});

interface FrameSpec {
  readonly content: readonly WalRecord[] | Buffer;
  readonly counter?: number;
  readonly link?: number;
  readonly key?: number;
}
const frame = (...content: WalRecord[]): FrameSpec => ({ content });

/** Returns a preallocated segment, and the start, end and checksum of its last frame. */
function write(...frames: FrameSpec[]) {
  const bytes = Buffer.alloc(8 * SECTOR_BYTES);
  let [start, end, crc] = [0, SEGMENT_HEADER_BYTES, LINK];
  for (const [i, { content, counter = i, link, key = OWN_KEY }] of frames.entries()) {
    const plain = Buffer.isBuffer(content) ? content : encodeWalRecords(content);
    start = end;
    end += frameBytes(plain.length);
    writeFrameHeader(bytes, start, plain.length, counter, link ?? crc);
    bytes.fill(key, start + WAL_FRAME_HEADER_BYTES, end).set(plain, start + WAL_FRAME_HEADER_BYTES);
    crc = finishFrame(bytes, start, SEQUENCE, crc32);
  }
  return { bytes, start, end, crc };
}

const scan = (bytes: Buffer) =>
  scanSegment(bytes, SEQUENCE, {
    crc32,
    decrypt: ({ offset, endOffset }) =>
      bytes[endOffset - 1] === OWN_KEY
        ? bytes.subarray(offset + WAL_FRAME_HEADER_BYTES, endOffset - WAL_TAG_BYTES)
        : undefined,
  });

t.test('returns the head, the records with their offsets, and both links', async (t) => {
  const { bytes, start, end, crc } = write(frame(HEAD, inTerm(1)), frame(inTerm(2), inTerm(3)));
  t.strictSame(scan(bytes), {
    head,
    records: [
      { offsetBytes: SEGMENT_HEADER_BYTES, record: inTerm(1) },
      { offsetBytes: start, record: inTerm(2) },
      { offsetBytes: start, record: inTerm(3) },
    ],
    link: LINK,
    endCrc: crc,
    usedBytes: end,
    end: { kind: 'clean' },
  });
  t.strictSame(scan(bytes.subarray(0, end)).end, { kind: 'clean' }, 'a full segment');
});

t.test('an unused segment is clean, and has no head', async (t) => {
  const { head, usedBytes, end } = scan(write().bytes);
  t.strictSame([head, usedBytes, end], [undefined, SEGMENT_HEADER_BYTES, { kind: 'clean' }]);
});

t.test('a complete frame that does not continue the segment is damage', async (t) => {
  const next = frame(inTerm(1));
  for (const [what, frames] of Object.entries({
    'a repeated counter': [frame(HEAD), { ...next, counter: 0 }],
    'a lower counter': [{ ...frame(HEAD), counter: 5 }, next],
    'a link to another frame': [frame(HEAD), { ...next, link: LINK }],
    'another key than that of the first frame': [frame(HEAD), { ...next, key: 2 }],
    'an unknown record': [frame(HEAD), { content: Buffer.of(99) }],
    'a head in a later frame': [frame(HEAD), frame(HEAD)],
    'two heads': [frame(HEAD, HEAD)],
    'a record before the head': [frame(inTerm(1), HEAD)],
    'an empty first frame': [frame()],
  })) {
    const { bytes, start } = write(...frames);
    const { end, usedBytes } = scan(bytes);
    t.strictSame([end, usedBytes], [{ kind: 'damaged', offsetBytes: start }, start], what);
  }
  const skipping = write(frame(HEAD), { ...next, counter: 9 });
  t.strictSame(scan(skipping.bytes).end, { kind: 'clean' }, 'a counter may skip values');
});

t.test('a first frame that cannot be decrypted means a wrong key', async (t) => {
  const { bytes, start } = write({ ...frame(HEAD), key: 2 });
  t.strictSame(scan(bytes).end, { kind: 'wrong_key', offsetBytes: start });
});

t.test('a bad last frame is torn only if one of its sectors was never written', async (t) => {
  const { bytes, start, end } = write(frame(HEAD), frame(entryOf(3 * SECTOR_BYTES)));
  for (const [what, from, to, kind] of [
    ['the first sector', start, SECTOR_BYTES, 'torn'],
    ['a middle sector', SECTOR_BYTES, 2 * SECTOR_BYTES, 'torn'],
    ['the last sector', 3 * SECTOR_BYTES, end, 'torn'],
    ['all but the first byte of a sector', SECTOR_BYTES + 1, 2 * SECTOR_BYTES, 'damaged'],
    ['all but the last byte of a sector', SECTOR_BYTES, 2 * SECTOR_BYTES - 1, 'damaged'],
    ['halves of two sectors', 1.5 * SECTOR_BYTES, 2.5 * SECTOR_BYTES, 'damaged'],
    ['a byte of the header', start, start + 1, 'damaged'],
  ] as const) {
    const scanned = scan(Buffer.from(bytes).fill(0, from, to));
    t.strictSame([scanned.end, scanned.records], [{ kind, offsetBytes: start }, []], what);
  }
});

// Whether the file has its preallocated size is for the caller to check.
t.test('a frame is torn if it reaches beyond the file, not if it ends with it', async (t) => {
  const { bytes, start, end } = write(frame(HEAD), frame(entryOf(100)));
  t.equal(scan(bytes.subarray(0, end - 1)).end.kind, 'torn');
  t.equal(scan(bytes.subarray(0, start + 10)).end.kind, 'torn', 'within its header');
  bytes.fill(0, start + 50, start + 51);
  t.equal(scan(bytes.subarray(0, end)).end.kind, 'damaged');
});

t.test('a missing sector before a valid frame is damage: that write had completed', async (t) => {
  const long = frame(entryOf(3 * SECTOR_BYTES));
  const { bytes } = write(frame(HEAD), long, frame(inTerm(1)));
  bytes.fill(0, SECTOR_BYTES, 2 * SECTOR_BYTES);
  t.strictSame(scan(bytes).end, { kind: 'damaged', offsetBytes: write(frame(HEAD)).end });
});

t.test('a range is zero if all of its bytes are, whatever surrounds it', async (t) => {
  const bytes = Uint8Array.of(0, 1, 0, 0, 0, 1, 1, 0);
  for (let start = 0; start <= bytes.length; start++)
    for (let end = start; end <= bytes.length; end++)
      t.equal(
        isZero(bytes, start, end),
        !bytes.subarray(start, end).includes(1),
        `${start}-${end}`,
      );
});
