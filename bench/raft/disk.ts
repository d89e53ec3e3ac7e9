import { closeSync, fdatasyncSync, fsyncSync, openSync, rmSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { type Rate, rateOf } from '../support/statistics.ts';

const BLOCK_BYTES = 4_096;
const FILE_BYTES = 64 << 20;

/** Sequential writes of 4 KiB with fdatasync into a preallocated file: the upper limit of unbatched durable writes. */
export function measureDisk(folder: string, seconds: number): Rate {
  const path = join(folder, 'disk');
  const file = openSync(path, 'w');
  try {
    const megabyte = Buffer.alloc(1 << 20, 1);
    for (let at = 0; at < FILE_BYTES; at += megabyte.length)
      writeSync(file, megabyte, 0, megabyte.length, at);
    fsyncSync(file);
    const block = Buffer.alloc(BLOCK_BYTES, 2);
    const tookMs: number[] = [];
    const endMs = performance.now() + seconds * 1_000;
    for (
      let at = 0, nowMs = performance.now();
      nowMs < endMs;
      at = (at + BLOCK_BYTES) % FILE_BYTES
    ) {
      writeSync(file, block, 0, BLOCK_BYTES, at);
      fdatasyncSync(file);
      const afterMs = performance.now();
      tookMs.push(afterMs - nowMs);
      nowMs = afterMs;
    }
    return rateOf(tookMs, seconds);
  } finally {
    closeSync(file);
    rmSync(path);
  }
}
