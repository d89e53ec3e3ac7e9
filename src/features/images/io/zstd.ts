/** This file reads Zstandard (RFC 8878), which `node:zlib` lacks before Node 22.15. */
import { closeSync, openSync, readSync } from 'node:fs';

const FRAME_MAGIC = 0xfd2fb528;
/** The lowest four bits of a skippable frame's number may have any value. */
const SKIPPABLE_MAGIC = 0x184d2a50;
export const ZSTD_MAGIC_BYTES = 4;
const INPUT_BYTES = 1 << 14;
/** The decoder answers damage by empty outputs without end. In valid data each ends a frame, which has at least 8 bytes. */
const EMPTY_OUTPUTS_MAX = INPUT_BYTES / 4;

export function isZstd(start: Buffer): boolean {
  const magic = start.length < ZSTD_MAGIC_BYTES ? 0 : start.readUInt32LE();
  return magic === FRAME_MAGIC || (magic & ~0xf) === SKIPPABLE_MAGIC;
}

/** Takes a file, because the decoder cannot wait for input. @throws Error if the data is damaged or cut short. */
export async function* readZstdFile(path: string): AsyncGenerator<Uint8Array> {
  const decoder = new (await import('zstddec/stream')).ZSTDDecoder();
  await decoder.init();
  const file = openSync(path, 'r');
  let emptyOutputs = 0;
  function* inputs() {
    const buffer = Buffer.alloc(INPUT_BYTES);
    for (let bytes = readSync(file, buffer); bytes > 0; bytes = readSync(file, buffer)) {
      emptyOutputs = 0;
      yield buffer.subarray(0, bytes);
    }
  }
  try {
    for (const output of decoder.decodeStreaming(inputs())) {
      if (output.length > 0) yield output;
      else if (++emptyOutputs > EMPTY_OUTPUTS_MAX)
        throw new Error('a zstd layer is damaged: remove the image, and pull it again');
    }
  } finally {
    closeSync(file);
  }
}
