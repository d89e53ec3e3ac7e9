import { assert } from './assert.js';

const BLOCK_BYTES = 512;
const NAME_BYTES_MAX = 100;

export interface TarFile {
  /** The path has at most 100 bytes. */
  readonly name: string;
  readonly mode: number;
  readonly content: Uint8Array;
}

/** Writes a POSIX ustar archive of regular files that root owns. */
export function encodeTar(files: readonly TarFile[], modifiedAtMs = 0): Buffer {
  const blocks = files.flatMap(({ name, mode, content }) => {
    assert(Buffer.byteLength(name) <= NAME_BYTES_MAX, 'the name fits the header');
    const head = Buffer.alloc(BLOCK_BYTES);
    const octal = (value: number, offset: number, digits: number) =>
      head.write(`${value.toString(8).padStart(digits, '0')}\0`, offset);
    head.write(name, 0);
    octal(mode, 100, 7);
    octal(0, 108, 7);
    octal(0, 116, 7);
    octal(content.length, 124, 11);
    octal(Math.floor(modifiedAtMs / 1000), 136, 11);
    // The checksum is computed with spaces in its own field.
    head.write('        ', 148);
    head.write('0', 156);
    head.write('ustar\x0000', 257);
    octal(
      head.reduce((total, byte) => total + byte, 0),
      148,
      6,
    );
    return [
      head,
      content,
      Buffer.alloc((BLOCK_BYTES - (content.length % BLOCK_BYTES)) % BLOCK_BYTES),
    ];
  });
  return Buffer.concat([...blocks, Buffer.alloc(2 * BLOCK_BYTES)]);
}
