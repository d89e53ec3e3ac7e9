import { randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import { open, rm } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { medianOf } from '../../../base/quantile.ts';
import { measureSpace } from '../../../model/io/measure-space.ts';
import type { DiskFacts } from '../index.ts';

const FLUSHES = 5;
const MEASURE_MS_MAX = 5000;

/** Measures the file system that holds the folder, or would hold it. */
export async function measureDisk(folder: string): Promise<DiskFacts> {
  let path = resolve(folder);
  while (!existsSync(path)) path = dirname(path);
  const room = await measureSpace(path);
  const flush = await Promise.race([
    medianFlushMs(path).catch(({ code = 'EIO' }: NodeJS.ErrnoException) => code),
    delay(MEASURE_MS_MAX, MEASURE_MS_MAX / FLUSHES, { ref: false }),
  ]);
  return { ...room, flush };
}

async function medianFlushMs(folder: string): Promise<number> {
  const path = join(folder, `.doctor-${randomUUID()}`);
  const file = await open(path, 'wx', 0o600);
  try {
    await rm(path);
    const tookMs: number[] = [];
    while (tookMs.length < FLUSHES) {
      await file.write(Buffer.alloc(4096, 1));
      const startMs = performance.now();
      await file.datasync();
      tookMs.push(performance.now() - startMs);
    }
    return medianOf(tookMs) ?? 0;
  } finally {
    await file.close();
  }
}
