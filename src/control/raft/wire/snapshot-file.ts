import { codec } from '../../../base/codec.ts';
import { SNAPSHOT_META } from './entry.ts';
import type { SnapshotMeta } from './records.ts';
import {
  type Crc32,
  checkFileHeader,
  type HeaderRead,
  KEY_ID_BYTES,
  SALT_BYTES,
  WAL_ENCRYPTION_OVERHEAD_BYTES,
} from './wal-frame.ts';

/**
 * Layout of a snapshot file (docs/internals/wal-format.md). Integers are big-endian. An encrypted part is a random nonce (12),
 * ciphertext and tag (16); its kind and number are authenticated as associated data.
 *
 *   header       0 "SHOALSNP" | 8 u32 version | 12 u32 n, size of the encrypted description | 16 key id (8)
 *                | 24 salt (32) | 56 u32 0 | 60 u32 crc of bytes 0 to 59
 *   description  n bytes, encrypted: snapshot metadata, n announced bytes, n length, announced digest (0 or 32)
 *   chunks       encrypted, 256 KiB of content each; the last may be shorter
 *   trailer      encrypted: u48 content bytes | SHA-256 of the content
 */
export const SNAPSHOT_VERSION = 1;
export const SNAPSHOT_HEADER_BYTES = 64;
export const CHUNK_BYTES = 256 * 1024;
export const SNAPSHOT_DIGEST_BYTES = 32;
export const TRAILER_BYTES = 6 + SNAPSHOT_DIGEST_BYTES;
/** The limit is enough for `MEMBERS_MAX` members with a context of 1 KiB each. */
export const DESCRIPTION_BYTES_MAX = 1024 * 1024;

const MAGIC = new TextEncoder().encode('SHOALSNP');

export interface SnapshotHeader {
  readonly descriptionBytes: number;
  readonly keyId: string;
  readonly salt: Uint8Array;
}

/** Position and membership; for a snapshot received from a leader, also the announced size and digest. */
export interface SnapshotDescription {
  readonly meta: SnapshotMeta;
  /** 0 for a local snapshot, whose size is not known in advance. */
  readonly sizeBytes: number;
  /** SHA-256 of the content; empty if not announced. */
  readonly digest: Uint8Array;
}

export function encodeSnapshotHeader(header: SnapshotHeader, crc32: Crc32): Buffer {
  const bytes = Buffer.alloc(SNAPSHOT_HEADER_BYTES);
  bytes.set(MAGIC, 0);
  bytes.writeUInt32BE(SNAPSHOT_VERSION, 8);
  bytes.writeUInt32BE(header.descriptionBytes, 12);
  bytes.write(header.keyId, 16, KEY_ID_BYTES, 'hex');
  bytes.set(header.salt, 24);
  bytes.writeUInt32BE(crc32(bytes.subarray(0, 60), 0), 60);
  return bytes;
}

export function decodeSnapshotHeader(bytes: Buffer, crc32: Crc32): HeaderRead<SnapshotHeader> {
  const fault = checkFileHeader(bytes, MAGIC, SNAPSHOT_VERSION, crc32);
  if (fault !== undefined) return fault;
  const descriptionBytes = bytes.readUInt32BE(12);
  if (descriptionBytes > DESCRIPTION_BYTES_MAX) return { kind: 'damaged' };
  const keyId = bytes.toString('hex', 16, 16 + KEY_ID_BYTES);
  const salt = bytes.subarray(24, 24 + SALT_BYTES);
  return { kind: 'header', header: { descriptionBytes, keyId, salt } };
}

export const SNAPSHOT_DESCRIPTION = codec.struct<SnapshotDescription>({
  meta: SNAPSHOT_META,
  sizeBytes: codec.varint(),
  digest: codec.block(SNAPSHOT_DIGEST_BYTES),
});

export const SNAPSHOT_TRAILER = codec.struct<Omit<SnapshotDescription, 'meta'>>({
  sizeBytes: codec.u48,
  digest: codec.bytes(SNAPSHOT_DIGEST_BYTES),
});

/** Content bytes in `chunksBytes` of encrypted chunks; `undefined` if no content has that size. */
export function contentBytes(chunksBytes: number): number | undefined {
  if (chunksBytes < 0) return undefined;
  const whole = Math.floor(chunksBytes / (CHUNK_BYTES + WAL_ENCRYPTION_OVERHEAD_BYTES));
  const rest = chunksBytes - whole * (CHUNK_BYTES + WAL_ENCRYPTION_OVERHEAD_BYTES);
  if (rest === 0) return whole * CHUNK_BYTES;
  return rest > WAL_ENCRYPTION_OVERHEAD_BYTES
    ? whole * CHUNK_BYTES + rest - WAL_ENCRYPTION_OVERHEAD_BYTES
    : undefined;
}

/** Associated data of an encrypted part: parts cannot be reordered or exchanged. */
export function partAad(kind: 'description' | 'chunk' | 'trailer', number: number): Buffer {
  const bytes = Buffer.alloc(7);
  bytes[0] = kind.charCodeAt(0);
  bytes.writeUIntBE(number, 1, 6);
  return bytes;
}
