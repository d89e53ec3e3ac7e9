/**
 * Finds the headers in a tar stream, for filters that need its exact bytes. Everything else uses `io/tar.ts`, whose
 * library decodes names and attributes as UTF-8, and so loses those that are not.
 */

export const TAR_BLOCK_BYTES = 512;
const NAME_BYTES_MAX = 100;

export interface TarHeader {
  readonly name: string;
  /** `type` is `0` for a regular file, and `x` for the pax records of the next entry. */
  readonly type: string;
  readonly bytes: number;
}

export const tarPaddingBytes = (bytes: number): number =>
  (TAR_BLOCK_BYTES - (bytes % TAR_BLOCK_BYTES)) % TAR_BLOCK_BYTES;

/** The checksum is computed with spaces in its own field. */
export const checksumOf = (head: Buffer) =>
  head.reduce((total, byte, at) => total + (at >= 148 && at < 156 ? 0x20 : byte), 0);

/** Reads one block. Returns `undefined` if it is no header. The prefix of a name longer than 100 bytes is ignored. */
export function decodeTarHeader(head: Buffer): TarHeader | undefined {
  const text = (offset: number, length: number) =>
    head.toString('utf8', offset, offset + length).split('\0', 1)[0] ?? '';
  if (Number.parseInt(text(148, 8), 8) !== checksumOf(head)) return undefined;
  const bytes =
    head[124] === 0x80 ? Number(head.readBigUInt64BE(128)) : Number.parseInt(text(124, 12), 8);
  if (!Number.isSafeInteger(bytes) || bytes < 0) return undefined;
  return { name: text(0, NAME_BYTES_MAX), type: text(156, 1) || '0', bytes };
}
