/**
 * Layout of a log segment: a header, then frames, then zeros to the end of the file (docs/internals/wal-format.md). Integers are
 * big-endian.
 *
 *   header  0 "SHOALWAL" | 8 u32 version | 12 u48 sequence | 18 u16 0 | 20 key id (8) | 28 salt (32)
 *           | 60 u32 crc of bytes 0 to 59
 *   frame   0 "SHFR" | 4 u32 n | 8 u32 counter | 12 u32 link | 16 u32 crc | 20 u32 header crc
 *           | 24 ciphertext (n) | tag (16) | 0xff up to a multiple of 8
 *
 * - `crc` covers bytes 0 to 15, ciphertext and tag; `header crc` covers bytes 0 to 19. Both start from the segment's
 *   sequence number instead of 0, so a stale frame of another segment is invalid.
 * - `link` is the `crc` of the previous frame, also across segments.
 * - No aligned 8 bytes of a frame are all zeros, except with a probability of 2^-64: an unwritten sector is detected.
 */
export const WAL_VERSION = 1;
export const SEGMENT_HEADER_BYTES = 64;
export const WAL_FRAME_HEADER_BYTES = 24;
export const NONCE_BYTES = 12;
export const WAL_TAG_BYTES = 16;
/** Nonce and tag, stored with the ciphertext. Frames do not store their nonce. */
export const WAL_ENCRYPTION_OVERHEAD_BYTES = NONCE_BYTES + WAL_TAG_BYTES;
export const SALT_BYTES = 32;
export const KEY_ID_BYTES = 8;
/** Covered by `crc`, and authenticated with the ciphertext as associated data. */
export const FRAME_AAD_BYTES = 16;
const ALIGN_BYTES = 8;

const SEGMENT_MAGIC = new TextEncoder().encode('SHOALWAL');
const FRAME_MAGIC = 0x53484652;

/** CRC-32 (IEEE) continued from `value`; zlib's `crc32`. */
export type Crc32 = (bytes: Uint8Array, value: number) => number;

export interface SegmentHeader {
  readonly sequence: number;
  /** 16 hexadecimal digits. */
  readonly keyId: string;
  readonly salt: Uint8Array;
}

export type HeaderFault =
  { readonly kind: 'newer'; readonly version: number } | { readonly kind: 'damaged' };
export type HeaderRead<Header> = { readonly kind: 'header'; readonly header: Header } | HeaderFault;

/** Checks what the headers of segments and snapshots have in common: their size, magic, version and checksum. */
export function checkFileHeader(
  bytes: Buffer,
  magic: Uint8Array,
  supported: number,
  crc32: Crc32,
): HeaderFault | undefined {
  if (bytes.length < SEGMENT_HEADER_BYTES) return { kind: 'damaged' };
  if (!bytes.subarray(0, 8).equals(magic)) return { kind: 'damaged' };
  const version = bytes.readUInt32BE(8);
  // Checked before the checksum, which a newer version may have at another offset.
  if (version > supported) return { kind: 'newer', version };
  const isIntact = crc32(bytes.subarray(0, 60), 0) === bytes.readUInt32BE(60);
  return version === supported && isIntact ? undefined : { kind: 'damaged' };
}

export function encodeSegmentHeader(header: SegmentHeader, crc32: Crc32): Buffer {
  const bytes = Buffer.alloc(SEGMENT_HEADER_BYTES);
  bytes.set(SEGMENT_MAGIC, 0);
  bytes.writeUInt32BE(WAL_VERSION, 8);
  bytes.writeUIntBE(header.sequence, 12, 6);
  bytes.write(header.keyId, 20, KEY_ID_BYTES, 'hex');
  bytes.set(header.salt, 28);
  bytes.writeUInt32BE(crc32(bytes.subarray(0, 60), 0), 60);
  return bytes;
}

export function decodeSegmentHeader(bytes: Buffer, crc32: Crc32): HeaderRead<SegmentHeader> {
  const fault = checkFileHeader(bytes, SEGMENT_MAGIC, WAL_VERSION, crc32);
  if (fault !== undefined) return fault;
  const keyId = bytes.toString('hex', 20, 20 + KEY_ID_BYTES);
  const salt = bytes.subarray(28, 28 + SALT_BYTES);
  return { kind: 'header', header: { sequence: bytes.readUIntBE(12, 6), keyId, salt } };
}

/** Size of a frame in the segment. */
export function frameBytes(plainBytes: number): number {
  const bytes = WAL_FRAME_HEADER_BYTES + plainBytes + WAL_TAG_BYTES;
  return Math.ceil(bytes / ALIGN_BYTES) * ALIGN_BYTES;
}

/** Writes bytes 0 to 15. Call `finishFrame` after writing ciphertext and tag. */
export function writeFrameHeader(
  target: Buffer,
  offset: number,
  plainBytes: number,
  counter: number,
  link: number,
): void {
  target.writeUInt32BE(FRAME_MAGIC, offset);
  target.writeUInt32BE(plainBytes, offset + 4);
  target.writeUInt32BE(counter, offset + 8);
  target.writeUInt32BE(link, offset + 12);
}

/** Writes checksums and padding. @returns The frame's `crc`, for the `link` of the next frame. */
export function finishFrame(
  target: Buffer,
  offset: number,
  sequence: number,
  crc32: Crc32,
): number {
  const encryptedBytes = target.readUInt32BE(offset + 4) + WAL_TAG_BYTES;
  const crc = frameCrc(target, offset, encryptedBytes, sequence, crc32);
  target.fill(
    0xff,
    offset + WAL_FRAME_HEADER_BYTES + encryptedBytes,
    offset + frameBytes(encryptedBytes - WAL_TAG_BYTES),
  );
  target.writeUInt32BE(crc, offset + 16);
  const header = target.subarray(offset, offset + 20);
  target.writeUInt32BE(crc32(header, crcStart(sequence)), offset + 20);
  return crc;
}

export interface Frame {
  readonly offset: number;
  readonly counter: number;
  readonly link: number;
  readonly crc: number;
  readonly plainBytes: number;
  /** End of the tag, without padding. */
  readonly endOffset: number;
  /** Start of the next frame. */
  readonly nextOffset: number;
}

export type FrameRead =
  | { readonly kind: 'frame'; readonly frame: Frame }
  /** Valid header, invalid body. `nextOffset` may be beyond the end of the file. */
  | { readonly kind: 'broken'; readonly nextOffset: number }
  /** No valid header. */
  | { readonly kind: 'none' };

export function readWalFrame(
  bytes: Buffer,
  offset: number,
  sequence: number,
  crc32: Crc32,
): FrameRead {
  if (offset + WAL_FRAME_HEADER_BYTES > bytes.length) return { kind: 'none' };
  if (bytes.readUInt32BE(offset) !== FRAME_MAGIC) return { kind: 'none' };
  const header = bytes.subarray(offset, offset + 20);
  if (crc32(header, crcStart(sequence)) !== bytes.readUInt32BE(offset + 20))
    return { kind: 'none' };
  const plainBytes = bytes.readUInt32BE(offset + 4);
  const nextOffset = offset + frameBytes(plainBytes);
  if (nextOffset > bytes.length) return { kind: 'broken', nextOffset };
  const crc = bytes.readUInt32BE(offset + 16);
  if (frameCrc(bytes, offset, plainBytes + WAL_TAG_BYTES, sequence, crc32) !== crc)
    return { kind: 'broken', nextOffset };
  const counter = bytes.readUInt32BE(offset + 8);
  const link = bytes.readUInt32BE(offset + 12);
  const endOffset = offset + WAL_FRAME_HEADER_BYTES + plainBytes + WAL_TAG_BYTES;
  return {
    kind: 'frame',
    frame: { offset, counter, link, crc, plainBytes, endOffset, nextOffset },
  };
}

/** Offset of the first valid frame at or after `offset`. */
export function findFrame(
  bytes: Buffer,
  offset: number,
  sequence: number,
  crc32: Crc32,
): number | undefined {
  const magic = Buffer.alloc(4);
  magic.writeUInt32BE(FRAME_MAGIC);
  for (let at = bytes.indexOf(magic, offset); at !== -1; at = bytes.indexOf(magic, at + 1)) {
    if (at % ALIGN_BYTES !== 0) continue;
    if (readWalFrame(bytes, at, sequence, crc32).kind === 'frame') return at;
  }
  return undefined;
}

function frameCrc(
  bytes: Buffer,
  offset: number,
  encryptedBytes: number,
  sequence: number,
  crc32: Crc32,
): number {
  const start = crc32(bytes.subarray(offset, offset + FRAME_AAD_BYTES), crcStart(sequence));
  const body = offset + WAL_FRAME_HEADER_BYTES;
  return crc32(bytes.subarray(body, body + encryptedBytes), start);
}

function crcStart(sequence: number): number {
  return sequence % 2 ** 32;
}
