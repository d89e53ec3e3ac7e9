import { Duplex } from 'node:stream';
import { setTimeout as delay } from 'node:timers/promises';

/** Streams take turns of this length, so that a short request does not wait for a long transfer. */
const SLICE_MS = 50;

/** Limits the sum of all traffic of its streams, in both directions. */
export class Throttle {
  readonly #bytesPerMs: number;
  /** When the bytes admitted so far have used up their time. */
  #freeAtMs = 0;

  constructor(bytesPerSecond: number) {
    this.#bytesPerMs = bytesPerSecond / 1000;
  }

  /** @returns The stream to use instead. Destroying either destroys the other. */
  wrap(inner: Duplex): Duplex {
    const source = this.limit(inner.iterator({ destroyOnReturn: false }));
    const outer: Duplex = new Duplex({
      read: () =>
        void source.next().then(
          ({ value }) => outer.push(value ?? null),
          (error) => outer.destroy(error),
        ),
      write: (chunk: Buffer, _encoding, done) =>
        void this.#write(inner, chunk).then(() => done(), done),
      final: (done) => void inner.end(done),
      destroy: (error, done) => {
        inner.destroy();
        done(error);
      },
    });
    inner.on('error', (error) => outer.destroy(error));
    inner.once('close', () => inner.readableEnded || outer.destroy());
    return outer.on('error', () => undefined);
  }

  async #write(inner: Duplex, chunk: Buffer): Promise<void> {
    for await (const slice of this.limit([chunk]))
      await new Promise<void>((resolve, reject) =>
        inner.write(slice, (error) => (error ? reject(error) : resolve())),
      );
  }

  /** Passes the chunks on in slices, each when it is due. */
  async *limit(
    chunks: AsyncIterable<Buffer> | Iterable<Buffer>,
  ): AsyncGenerator<Buffer, undefined> {
    const sliceBytes = Math.ceil(SLICE_MS * this.#bytesPerMs);
    for await (const chunk of chunks)
      for (let at = 0; at < chunk.length; at += sliceBytes) {
        const slice = chunk.subarray(at, at + sliceBytes);
        const waitMs = this.reserve(slice.length, performance.now());
        if (waitMs > 0) await delay(waitMs);
        yield slice;
      }
  }

  /** @returns The time to wait before sending. One slice of credit makes up for late timers. */
  reserve(bytes: number, nowMs: number): number {
    this.#freeAtMs = Math.max(this.#freeAtMs, nowMs - SLICE_MS) + bytes / this.#bytesPerMs;
    return Math.max(0, this.#freeAtMs - nowMs);
  }
}
