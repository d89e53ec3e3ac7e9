import {
  type Crc32,
  type Frame,
  findFrame,
  readWalFrame,
  SEGMENT_HEADER_BYTES,
  WAL_FRAME_HEADER_BYTES,
} from '../wire/wal-frame.ts';
import { decodeWalRecords, type WalHead, type WalRecord } from '../wire/wal-record.ts';

/** Smallest unit that a disk writes atomically. Larger sectors are multiples of it. */
const SECTOR_BYTES = 512;

export interface ScanTools {
  readonly crc32: Crc32;
  /** Returns `undefined` if the frame was not encrypted with this segment's key. */
  decrypt(frame: Frame): Uint8Array | undefined;
}

/** State of the segment after its last valid frame. */
export type SegmentEnd =
  /** Zeros up to the end of the file. */
  | { readonly kind: 'clean' }
  /** A power failure interrupted the last write. The frame is incomplete and was never acknowledged. */
  | { readonly kind: 'torn'; readonly offsetBytes: number }
  | { readonly kind: 'damaged'; readonly offsetBytes: number }
  /** The first frame is valid but was encrypted with another key. */
  | { readonly kind: 'wrong_key'; readonly offsetBytes: number };

export interface SegmentScan {
  /** Undefined if the first frame is not valid. */
  readonly head: WalHead | undefined;
  /** All records except the head, in order, each with the offset of its frame. */
  readonly records: readonly { readonly offsetBytes: number; readonly record: WalRecord }[];
  /** `crc` of the last frame of the previous segment. */
  readonly link: number;
  /** `crc` of the last valid frame; the next segment links to it. */
  readonly endCrc: number;
  /** End of the last valid frame. */
  readonly usedBytes: number;
  readonly end: SegmentEnd;
}

/** Reads the frames of a segment with a valid header. */
export function scanSegment(bytes: Buffer, sequence: number, tools: ScanTools): SegmentScan {
  const records: { offsetBytes: number; record: WalRecord }[] = [];
  let head: WalHead | undefined;
  let link = 0;
  let endCrc = 0;
  let counter = -1;
  let offset = SEGMENT_HEADER_BYTES;
  const result = (end: SegmentEnd): SegmentScan => ({
    head,
    records,
    link,
    endCrc,
    usedBytes: offset,
    end,
  });
  for (;;) {
    const read = readWalFrame(bytes, offset, sequence, tools.crc32);
    if (read.kind !== 'frame') return result(endAt(bytes, offset, sequence, tools.crc32));
    const { frame } = read;
    const first = counter === -1;
    // Both checksums are valid, so the frame is as it was written: a frame before it is missing.
    if (frame.counter <= counter || (!first && frame.link !== endCrc))
      return result({ kind: 'damaged', offsetBytes: offset });
    const plain = tools.decrypt(frame);
    if (plain === undefined)
      return result({ kind: first ? 'wrong_key' : 'damaged', offsetBytes: offset });
    const content = decodeWalRecords(plain);
    if (content === undefined) return result({ kind: 'damaged', offsetBytes: offset });
    for (const [i, record] of content.entries()) {
      const isHead = record.kind === 'head';
      if (isHead !== (first && i === 0)) return result({ kind: 'damaged', offsetBytes: offset });
      if (isHead) head = record.head;
      else records.push({ offsetBytes: offset, record });
    }
    if (head === undefined) return result({ kind: 'damaged', offsetBytes: offset });
    if (first) link = frame.link;
    endCrc = frame.crc;
    counter = frame.counter;
    offset = frame.nextOffset;
  }
}

/**
 * Classifies the rest of a segment that has no valid frame at `offset`. Segments are filled with zeros in advance and
 * written one frame at a time. So a frame interrupted by a power failure has at least one sector that is still zero,
 * and no valid frame follows. Any other invalid frame was complete once and may have been acknowledged.
 */
function endAt(bytes: Buffer, offset: number, sequence: number, crc32: Crc32): SegmentEnd {
  if (isZero(bytes, offset, bytes.length)) return { kind: 'clean' };
  if (findFrame(bytes, offset + 1, sequence, crc32) !== undefined)
    return { kind: 'damaged', offsetBytes: offset };
  const torn =
    lacksSector(bytes, offset, offset + WAL_FRAME_HEADER_BYTES) ||
    lacksBody(bytes, offset, sequence, crc32);
  return { kind: torn ? 'torn' : 'damaged', offsetBytes: offset };
}

function lacksBody(bytes: Buffer, offset: number, sequence: number, crc32: Crc32): boolean {
  const read = readWalFrame(bytes, offset, sequence, crc32);
  return read.kind === 'broken' && lacksSector(bytes, offset, read.nextOffset);
}

/** Returns whether a sector in this range is all zeros or beyond the end of the file. */
function lacksSector(bytes: Buffer, start: number, end: number): boolean {
  if (end > bytes.length) return true;
  let at = start;
  while (at < end) {
    const next = Math.min(end, (Math.floor(at / SECTOR_BYTES) + 1) * SECTOR_BYTES);
    if (isZero(bytes, at, next)) return true;
    at = next;
  }
  return false;
}

export function isZero(bytes: Uint8Array, start: number, end: number): boolean {
  if (start >= end) return true;
  // Each byte equals the next: one memcmp for the megabytes of a preallocated segment.
  return (
    bytes[end - 1] === 0 &&
    Buffer.compare(bytes.subarray(start, end - 1), bytes.subarray(start + 1, end)) === 0
  );
}
