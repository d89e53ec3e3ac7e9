import { Socket, type TcpSocketConnectOpts } from 'node:net';

/** The first SYN and at least two repetitions. */
export const CONNECT_MS_MAX = 4000;

/** The caller destroys the socket. `result`: `ok` or an errno name. */
export function connectFrom(
  fd: number,
  target: TcpSocketConnectOpts,
  giveUp?: AbortSignal,
): Promise<{ socket: Socket; result: string; ms: number }> {
  return new Promise((resolve) => {
    const socket = new Socket({ fd, readable: true, writable: true });
    const startMs = performance.now();
    const end = (result: string) => {
      clearTimeout(timer);
      resolve({ socket, result, ms: performance.now() - startMs });
    };
    // After a stall of the event loop, a completed connection is seen first.
    const timer = setTimeout(() => setImmediate(end, 'ETIMEDOUT'), CONNECT_MS_MAX);
    giveUp?.addEventListener('abort', () => end('ETIMEDOUT'));
    // Only an established connection is reset; otherwise it is refused.
    socket.on('error', ({ code = 'EIO' }: NodeJS.ErrnoException) =>
      end(code === 'ECONNRESET' ? 'ok' : code),
    );
    socket.connect(target, () => end('ok'));
  });
}
