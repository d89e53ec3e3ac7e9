import { assert } from './assert.ts';

export const TAR_BLOCK_BYTES = 512;
const NAME_BYTES_MAX = 100;
/** Eleven octal digits end here. Larger sizes are binary, with the field's first bit set, as GNU tar writes them. */
const OCTAL_SIZE_LIMIT = 8 ** 11;

export interface TarFile {
  /** The path has at most 100 bytes. */
  readonly name: string;
  readonly mode: number;
  readonly content: Uint8Array;
}

export interface TarHeader {
  readonly name: string;
  /** `type` is `0` for a regular file, and `x` for the pax records of the next entry. */
  readonly type: string;
  readonly bytes: number;
}

export const tarPaddingBytes = (bytes: number): number =>
  (TAR_BLOCK_BYTES - (bytes % TAR_BLOCK_BYTES)) % TAR_BLOCK_BYTES;

/** The checksum is computed with spaces in its own field. */
const checksumOf = (head: Buffer) =>
  head.reduce((total, byte, at) => total + (at >= 148 && at < 156 ? 0x20 : byte), 0);

/** Writes the POSIX ustar header of a regular file that root owns. */
export function encodeTarHeader(name: string, mode: number, bytes: number, modifiedAtMs = 0) {
  assert(Buffer.byteLength(name) <= NAME_BYTES_MAX, 'the name fits the header');
  const head = Buffer.alloc(TAR_BLOCK_BYTES);
  const octal = (value: number, offset: number, digits: number) =>
    head.write(`${value.toString(8).padStart(digits, '0')}\0`, offset);
  head.write(name, 0);
  octal(mode, 100, 7);
  octal(0, 108, 7);
  octal(0, 116, 7);
  if (bytes < OCTAL_SIZE_LIMIT) octal(bytes, 124, 11);
  else head.fill(0x80, 124, 125).writeBigUInt64BE(BigInt(bytes), 128);
  octal(Math.floor(modifiedAtMs / 1000), 136, 11);
  head.write(' 0', 155);
  head.write('ustar\x0000', 257);
  octal(checksumOf(head), 148, 6);
  return head;
}

export function encodeTar(files: readonly TarFile[], modifiedAtMs = 0): Buffer {
  const blocks = files.flatMap(({ name, mode, content }) => [
    encodeTarHeader(name, mode, content.length, modifiedAtMs),
    content,
    Buffer.alloc(tarPaddingBytes(content.length)),
  ]);
  return Buffer.concat([...blocks, Buffer.alloc(2 * TAR_BLOCK_BYTES)]);
}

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
