import type { Socket } from 'node:net';

/**
 * Closes a connection with a reset, which tells the peer that it failed and did not simply end.
 *
 * libuv refuses a reset while a shutdown is pending (EINVAL). Node then never closes the descriptor, and waits for it
 * in a busy loop when the process exits. A shutdown takes one turn of the event loop, so the reset follows it.
 */
export function resetSocket(socket: Socket): void {
  if (socket.destroyed) return;
  if (socket.connecting) socket.destroy();
  else if (socket.writableEnded && socket.writableLength === 0 && !socket.writableFinished)
    socket.once('finish', () => resetSocket(socket));
  else socket.resetAndDestroy();
}
