import type { Socket } from 'node:net';

const IPPROTO_TCP = 6;
const TCP_INFO = 11;
/** One timeout is ordinary packet loss, and one probe may still be in flight. */
const UNANSWERED_MAX = 1;

/**
 * @returns A function that tells whether a socket's retransmissions or window probes go unanswered. The kernel of a
 *   reachable peer answers both, even while its process reads nothing.
 */
export async function loadBackoffCheck(): Promise<(socket: Socket) => boolean> {
  const { default: koffi } = await import('koffi');
  const types = ['int', 'int', 'int', 'void *', 'void *'];
  const getsockopt = koffi.load(null).func('getsockopt', 'int', types);
  return (socket) => {
    // Node has no public access to the descriptor. A destroyed socket has none.
    const handle = Reflect.get(socket, '_handle') as { readonly fd: number } | null;
    // `struct tcp_info` starts with one byte each for state, ca_state, retransmits and probes.
    const info = new Uint8Array(4);
    getsockopt(handle?.fd ?? -1, IPPROTO_TCP, TCP_INFO, info, Uint32Array.of(info.length));
    return info.subarray(2).some((count) => count > UNANSWERED_MAX);
  };
}
