/** The socket options that Node does not expose. */
import { closeSync } from 'node:fs';
import { isIPv4, type Server, Socket } from 'node:net';
import type { PeerSource, TcpProgress } from '../peer-path.ts';

const AF = { INET: 2, INET6: 10 };
const SOCK = { STREAM: 1, NONBLOCK: 0x800, CLOEXEC: 0x80000 };
const SOL_SOCKET = 1;
const SO_BINDTODEVICE = 25;
const IPPROTO_TCP = 6;
const TCP_MAXSEG = 2;
const TCP_INFO = 11;
/** Offsets in `struct tcp_info` (linux/tcp.h). */
const INFO = { retransmits: 2, probes: 3, bytesAcked: 120, end: 128 };
/** With TCP and IPv6 headers this makes 1280 bytes, the minimum MTU of IPv6 (RFC 8200 §5). */
const SEGMENT_BYTES_MAX = 1220;

export interface TcpCalls {
  /**
   * Makes the connections of a listening server independent of path MTU discovery, which fails where ICMP is dropped.
   * The limit is announced in the handshake (tcp(7)), so it holds in both directions.
   */
  limitSegments(server: Server): void;
  /** Returns zeros for a closed socket. */
  readProgress(socket: Socket): TcpProgress;
  /** Returns an unconnected socket that is bound to the source's interface. @throws Error with the errno as `code` */
  openOnDevice(source: PeerSource): Socket;
}

let loading: Promise<TcpCalls> | undefined;

export function loadTcpCalls(): Promise<TcpCalls> {
  loading ??= load();
  return loading;
}

/** Node has no public access to the descriptor. A destroyed socket has none. */
function descriptorOf(owner: Socket | Server): number {
  return (Reflect.get(owner, '_handle') as { readonly fd: number } | null)?.fd ?? -1;
}

async function load(): Promise<TcpCalls> {
  const { libcFunction, readErrnoName } = await import('./ffi.ts');
  const openSocket = libcFunction('socket', 'int', ['int', 'int', 'int']);
  const setsockopt = libcFunction('setsockopt', 'int', ['int', 'int', 'int', 'void *', 'uint']);
  const getsockopt = libcFunction('getsockopt', 'int', ['int', 'int', 'int', 'void *', 'void *']);
  const info = Buffer.alloc(INFO.end);
  const infoBytes = Uint32Array.of(INFO.end);
  return {
    limitSegments(server) {
      setsockopt(
        descriptorOf(server),
        IPPROTO_TCP,
        TCP_MAXSEG,
        Int32Array.of(SEGMENT_BYTES_MAX),
        4,
      );
    },
    readProgress(socket) {
      getsockopt(descriptorOf(socket), IPPROTO_TCP, TCP_INFO, info.fill(0), infoBytes);
      return {
        unanswered: Math.max(info.readUInt8(INFO.retransmits), info.readUInt8(INFO.probes)),
        ackedBytes: Number(info.readBigUInt64LE(INFO.bytesAcked)),
      };
    },
    openOnDevice({ localAddress, device }) {
      const family = isIPv4(localAddress) ? AF.INET : AF.INET6;
      const name = Buffer.from(device);
      const fd: number = openSocket(family, SOCK.STREAM | SOCK.NONBLOCK | SOCK.CLOEXEC, 0);
      if (fd >= 0 && setsockopt(fd, SOL_SOCKET, SO_BINDTODEVICE, name, name.length) === 0)
        return new Socket({ fd, readable: true, writable: true });
      const code = readErrnoName();
      if (fd >= 0) closeSync(fd);
      throw Object.assign(new Error(`cannot use the interface ${device}: ${code}`), { code });
    },
  };
}
