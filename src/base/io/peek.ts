import type { Readable } from 'node:stream';

/** Reads at least `bytes` of a stream, or all of a shorter one. `whole` then yields the stream from its start. */
export async function peek(
  source: Readable,
  bytes: number,
): Promise<{ readonly start: Buffer; readonly whole: AsyncIterable<Buffer> }> {
  // A request must stay open for its answer when its reader gives up.
  const chunks: AsyncIterableIterator<Buffer> = source.iterator({ destroyOnReturn: false });
  let start = Buffer.alloc(0);
  while (start.length < bytes) {
    const { done, value } = await chunks.next();
    if (done) break;
    start = Buffer.concat([start, value]);
  }
  async function* whole() {
    yield start;
    yield* chunks;
  }
  return { start, whole: whole() };
}
