/** Writes fixtures without the library that the product uses, so that tests can also patch single headers. */
import { assert } from '../../src/base/assert.ts';
import type { TarFile } from '../../src/base/io/tar.ts';
import { checksumOf, TAR_BLOCK_BYTES, tarPaddingBytes } from '../../src/base/tar-header.ts';

const NAME_BYTES_MAX = 100;
/** Eleven octal digits end here. Larger sizes are binary, with the field's first bit set, as GNU tar writes them. */
const OCTAL_SIZE_LIMIT = 8 ** 11;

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
