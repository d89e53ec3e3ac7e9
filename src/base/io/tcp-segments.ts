import type { Server } from 'node:net';

const IPPROTO_TCP = 6;
const TCP_MAXSEG = 2;
/** With TCP and IPv6 headers this makes 1280 bytes, the minimum MTU of IPv6 (RFC 8200 §5). */
const SEGMENT_BYTES_MAX = 1220;

/**
 * @returns A function that makes the connections of a listening server independent of path MTU discovery, which fails
 *   where ICMP is dropped. The limit is announced in the handshake (tcp(7)), so it holds in both directions.
 */
export async function loadSegmentLimiter(): Promise<(server: Server) => void> {
  const { default: koffi } = await import('koffi');
  const types = ['int', 'int', 'int', 'void *', 'uint'];
  const setsockopt = koffi.load(null).func('setsockopt', 'int', types);
  return (server) => {
    // Node has no public access to the descriptor.
    const { fd } = Reflect.get(server, '_handle') as { readonly fd: number };
    setsockopt(fd, IPPROTO_TCP, TCP_MAXSEG, Int32Array.of(SEGMENT_BYTES_MAX), 4);
  };
}
