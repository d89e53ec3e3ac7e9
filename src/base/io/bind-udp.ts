import type { BindOptions, Socket } from 'node:dgram';
import { once } from 'node:events';

/** Closes the socket if it cannot be bound. */
export async function bindUdp(socket: Socket, options: BindOptions): Promise<Socket> {
  // Subscribe first: without a look-up, `bind` may emit `listening` before it returns.
  const listening = once(socket, 'listening');
  try {
    socket.bind({ exclusive: true, ...options });
    await listening;
    return socket;
  } catch (error) {
    socket.close();
    throw error;
  }
}
