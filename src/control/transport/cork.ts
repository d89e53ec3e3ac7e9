import type { Duplex } from 'node:stream';

/**
 * Batches all writes of the current event loop callback and its settled promises: one TLS record and one
 * system call for up to a hundred small messages.
 */
export function corkForThisTick(stream: Duplex): void {
  if (stream.writableCorked > 0 || stream.destroyed) return;
  stream.cork();
  // A tick runs after the settled promises; an immediate would run after the events of other sockets.
  process.nextTick(() => stream.uncork());
}
