/**
 * Frees the buffers of bulk streams while they are young.
 *
 * V8 starts a scavenge when its young generation is full, but a buffer's bytes lie outside the heap and hardly fill it.
 * They do count towards the limit of the old generation, which `OLD_GENERATION_FLAG` keeps near. A stream leaves several
 * dead copies of each chunk, so without this module it causes a full collection every few megabytes, at 100 times the cost
 * of a scavenge.
 */
import type { Readable } from 'node:stream';
import { getCollector } from './memory-settings.ts';

const CHECK_BYTES = 1 << 18;
/** Well below the 8 MiB by which V8 lets even a small heap grow. Much less would promote the chunks that are in flight. */
export const GARBAGE_BYTES_MAX = 3 << 20;

let uncheckedBytes = 0;
/** The lowest reading since the last scavenge. Live buffers raise it, so they cause no further scavenges. */
let floorBytes = Number.POSITIVE_INFINITY;

const readExternalBytes = () =>
  process.getBuiltinModule('node:v8').getHeapStatistics().external_memory;

/** Call it for each chunk of a bulk stream. Calling it at several stages of one stream does no harm. */
export function noteStreamed(bytes: number): void {
  uncheckedBytes += bytes;
  if (uncheckedBytes < CHECK_BYTES) return;
  uncheckedBytes = 0;
  const externalBytes = readExternalBytes();
  floorBytes = Math.min(floorBytes, externalBytes);
  if (externalBytes - floorBytes < GARBAGE_BYTES_MAX) return;
  getCollector()({ type: 'minor' });
  floorBytes = readExternalBytes();
}

/** Calls `noteStreamed` for each chunk. This makes the stream flow, so pipe it in the same tick. */
export const watchStreamed = <Stream extends Readable>(stream: Stream): Stream =>
  stream.on('data', (chunk: Buffer | string) => noteStreamed(chunk.length));
