import { setTimeout as delay } from 'node:timers/promises';

/** Added to each flush of this thread by the fault `disk-slow`. */
let latencyMs = 0;
let untilMs = 0;

/** Ends by itself, because blocking flushes may keep the thread from reading a message. */
export function slowDownDisk(ms: number, forMs: number): void {
  latencyMs = ms;
  untilMs = performance.now() + forMs;
}

const waitMs = () => latencyMs && Math.min(latencyMs, untilMs - performance.now());

/** A flush, with the injected latency. */
export function flushed(flush: Promise<void>): Promise<void> {
  const ms = waitMs();
  return ms > 0 ? flush.then(() => delay(ms)) : flush;
}

/** Blocks for the injected latency, as a synchronous flush would. */
export function flushedSync(): void {
  const ms = waitMs();
  if (ms > 0) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}
