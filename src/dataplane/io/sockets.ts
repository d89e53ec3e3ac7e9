/** Sockets and socket options that Node does not offer. x64 and arm64 are little-endian, and have the same numbers. */
import { isIP, isIPv4 } from 'node:net';
import ipaddr from 'ipaddr.js';
import { assert } from '../../base/assert.ts';
import { addressOf } from '../../base/io/ffi.ts';
import { ownFd } from '../../base/io/own-fd.ts';
import {
  encodeInstructions,
  FORGED_LOOPBACK_FILTER,
  type Instruction,
} from '../wire/socket-filters.ts';
import {
  calls,
  check,
  configured,
  encodeIfreq,
  IFNAMSIZ,
  int32,
  O_CLOEXEC,
  O_NONBLOCK,
} from './sys.ts';

export const AF = { UNIX: 1, INET: 2, INET6: 10, NETLINK: 16, PACKET: 17 } as const;
export const SOCK = { STREAM: 1, DGRAM: 2, RAW: 3 } as const;
const SOL = { IP: 0, SOCKET: 1, TCP: 6, UDP: 17, IPV6: 41, PACKET: 263, NETLINK: 270 };

/** The level and number of each option. */
const OPTIONS = {
  SO_REUSEADDR: [SOL.SOCKET, 2],
  SO_BROADCAST: [SOL.SOCKET, 6],
  SO_RCVBUF: [SOL.SOCKET, 8],
  SO_NO_CHECK: [SOL.SOCKET, 11],
  SO_PRIORITY: [SOL.SOCKET, 12],
  SO_REUSEPORT: [SOL.SOCKET, 15],
  SO_BINDTODEVICE: [SOL.SOCKET, 25],
  SO_ATTACH_FILTER: [SOL.SOCKET, 26],
  SO_ACCEPTCONN: [SOL.SOCKET, 30],
  SO_SNDBUFFORCE: [SOL.SOCKET, 32],
  SO_RCVBUFFORCE: [SOL.SOCKET, 33],
  SO_PROTOCOL: [SOL.SOCKET, 38],
  SO_DOMAIN: [SOL.SOCKET, 39],
  SO_ATTACH_REUSEPORT_CBPF: [SOL.SOCKET, 51],
  SO_MEMINFO: [SOL.SOCKET, 55],
  SO_COOKIE: [SOL.SOCKET, 57],
  IP_TTL: [SOL.IP, 2],
  IP_MTU_DISCOVER: [SOL.IP, 10],
  IP_FREEBIND: [SOL.IP, 15],
  IP_TRANSPARENT: [SOL.IP, 19],
  IP_BIND_ADDRESS_NO_PORT: [SOL.IP, 24],
  IPT_SO_GET_INFO: [SOL.IP, 64],
  IPV6_CHECKSUM: [SOL.IPV6, 7],
  IPV6_UNICAST_HOPS: [SOL.IPV6, 16],
  IPV6_MTU_DISCOVER: [SOL.IPV6, 23],
  IPV6_V6ONLY: [SOL.IPV6, 26],
  IP6T_SO_GET_INFO: [SOL.IPV6, 64],
  IPV6_TRANSPARENT: [SOL.IPV6, 75],
  TCP_MAXSEG: [SOL.TCP, 2],
  TCP_KEEPIDLE: [SOL.TCP, 4],
  TCP_REPAIR: [SOL.TCP, 19],
  TCP_REPAIR_QUEUE: [SOL.TCP, 20],
  TCP_QUEUE_SEQ: [SOL.TCP, 21],
  UDP_NO_CHECK6_RX: [SOL.UDP, 102],
  UDP_GRO: [SOL.UDP, 104],
  PACKET_STATISTICS: [SOL.PACKET, 6],
  PACKET_VNET_HDR: [SOL.PACKET, 15],
  NETLINK_NO_ENOBUFS: [SOL.NETLINK, 5],
  NETLINK_CAP_ACK: [SOL.NETLINK, 10],
  NETLINK_EXT_ACK: [SOL.NETLINK, 11],
  NETLINK_GET_STRICT_CHK: [SOL.NETLINK, 12],
} as const;

type SocketOption = keyof typeof OPTIONS;

// linux/sockios.h, linux/if.h and linux/tcp.h
const SIOCGIFFLAGS = 0x8913;
const SIOCSIFFLAGS = 0x8914;
const SIOCGIFINDEX = 0x8933;
const IFF_UP = 1;
const TCP_SEND_QUEUE = 2;
/** `SO_MEMINFO` returns nine 32-bit words; the last one counts drops. */
const MEMINFO_WORDS = 9;
const LISTEN_BACKLOG = 64;

/** @returns 0, or -1 if the kernel refuses the option. */
export function trySocketOption(
  fd: number,
  name: SocketOption,
  value: number | Buffer = 1,
): number {
  const bytes = typeof value === 'number' ? int32(value) : value;
  return calls().setsockopt(fd, ...OPTIONS[name], bytes, bytes.byteLength);
}

export function setSocketOption(fd: number, name: SocketOption, value: number | Buffer = 1): void {
  check(trySocketOption(fd, name, value), `setsockopt ${name}`);
}

/** Fills `value`, which stays as it is if the call fails. */
export function readSocketOption<Value extends ArrayBufferView>(
  fd: number,
  name: SocketOption,
  value: Value,
): Value {
  calls().getsockopt(fd, ...OPTIONS[name], value, int32(value.byteLength));
  return value;
}

/** Counts the messages that found the socket's receive buffer full; 0 if the kernel does not report it. */
export function socketDrops(fd: number): number {
  return readSocketOption(fd, 'SO_MEMINFO', new Uint32Array(MEMINFO_WORDS)).at(-1) ?? 0;
}

export function attachFilter(
  fd: number,
  filter: readonly Instruction[],
  option: SocketOption = 'SO_ATTACH_FILTER',
): void {
  // `struct sock_fprog`, followed by the instructions that it points to.
  const head = 16;
  const program = Buffer.from(new ArrayBuffer(head + 8 * filter.length));
  program.writeUInt16LE(filter.length, 0);
  program.writeBigUInt64LE(addressOf(program) + BigInt(head), 8);
  program.set(encodeInstructions(filter), head);
  setSocketOption(fd, option, program.subarray(0, head));
}

/** Opens a non-blocking socket. @throws SysError SYS_CALL_FAILED */
export function openSocket(family: number, type: number, protocol = 0): number {
  return check(calls().socket(family, type | O_NONBLOCK | O_CLOEXEC, protocol), 'socket');
}

export const addressFamily = (address: string) => (isIPv4(address) ? AF.INET : AF.INET6);

/** Encodes a `sockaddr_in` or `sockaddr_in6`. */
export function encodeSocketAddress(address: string, port: number): Buffer {
  const target = Buffer.alloc(isIPv4(address) ? 16 : 28);
  target.writeUInt16LE(addressFamily(address));
  target.writeUInt16BE(port, 2);
  target.set(ipaddr.parse(address).toByteArray(), isIPv4(address) ? 4 : 8);
  return target;
}

/** Encodes a `sockaddr_ll`, packet(7). @param index 0: all links. */
export function encodeLinkLayerAddress(index: number, etherType: number): Buffer {
  const address = Buffer.alloc(20);
  address.writeUInt16LE(AF.PACKET);
  address.writeUInt16BE(etherType, 2);
  address.writeUInt32LE(index, 4);
  return address;
}

export function bindSocket(fd: number, address: string, port: number): void {
  const target = encodeSocketAddress(address, port);
  check(calls().bind(fd, target, target.length), `bind ${address} port ${port}`);
}

export function boundPort(fd: number): number {
  const address = Buffer.alloc(28);
  check(calls().getsockname(fd, address, int32(address.length)), 'getsockname');
  return address.readUInt16BE(2);
}

/** Looks up a link in the socket's namespace. @throws SysError `ENODEV` */
export function findLinkIndex(fd: number, name: string): number {
  const ifreq = encodeIfreq(name);
  check(calls().ioctlPointer(fd, SIOCGIFINDEX, ifreq), `find link ${name}`);
  return ifreq.readInt32LE(IFNAMSIZ);
}

/** Opens a bound UDP socket, for `dgram`'s `bind({ fd })`. */
export function openUdpSocket(address: string, port: number): number {
  return configured(openSocket(addressFamily(address), SOCK.DGRAM), (fd) =>
    bindServer(fd, address, port),
  );
}

/** Opens a TCP listener, for `net`'s `listen({ fd })`. */
export function openTcpListener(address: string, port: number): number {
  return configured(openTcpSocket(address), (fd) => {
    bindServer(fd, address, port);
    check(calls().listen(fd, LISTEN_BACKLOG), 'listen');
  });
}

function bindServer(fd: number, address: string, port: number): void {
  assert(isIP(address) !== 0, 'the address is a literal');
  // Allows a restarted agent to bind its port while old connections are in TIME-WAIT, and a server in
  // the namespace to bind the wildcard address beside this UDP socket, if it sets the option too.
  setSocketOption(fd, 'SO_REUSEADDR');
  if (!isIPv4(address)) setSocketOption(fd, 'IPV6_V6ONLY');
  if (ipaddr.parse(address).range() === 'loopback') raiseLoopbackLink(fd);
  bindSocket(fd, address, port);
}

/**
 * Brings `lo` up in the socket's namespace. Until `lo` has been up there are no local routes, and the
 * kernel treats every address as broadcast: binding succeeds, but replies come from another address.
 */
function raiseLoopbackLink(fd: number): void {
  const ifreq = encodeIfreq('lo');
  check(calls().ioctlPointer(fd, SIOCGIFFLAGS, ifreq), 'SIOCGIFFLAGS lo');
  const flags = ifreq.readUInt16LE(IFNAMSIZ);
  if ((flags & IFF_UP) === 0)
    check(
      calls().ioctlPointer(fd, SIOCSIFFLAGS, encodeIfreq('lo', flags | IFF_UP)),
      'SIOCSIFFLAGS lo',
    );
}

/**
 * Binds a published port's socket to an address that the host need not have (IP_FREEBIND, ip(7)).
 *
 * @param address May name a link as its zone. `::` includes the IPv4 addresses.
 */
export function openFreeSocket(protocol: 'tcp' | 'udp', address: string, port: number): number {
  const type = protocol === 'tcp' ? SOCK.STREAM : SOCK.DGRAM;
  const [literal = '', zone] = address.split('%');
  return configured(openSocket(addressFamily(literal), type), (fd) => {
    // For UDP the option would let another program bind the same port.
    if (protocol === 'tcp') trySocketOption(fd, 'SO_REUSEADDR');
    else attachFilter(fd, FORGED_LOOPBACK_FILTER);
    if (!isIPv4(literal)) setSocketOption(fd, 'IPV6_V6ONLY', 0);
    if (zone !== undefined) setSocketOption(fd, 'SO_BINDTODEVICE', Buffer.from(zone));
    setSocketOption(fd, 'IP_FREEBIND');
    bindSocket(fd, literal, port);
  });
}

/** Opens an unbound TCP socket for the family of `address`, for `net.Socket`'s `fd`. */
export const openTcpSocket = (address: string) => openSocket(addressFamily(address), SOCK.STREAM);

/**
 * Opens a TCP socket bound to a foreign address (IP_TRANSPARENT, ip(7)), for `net.Socket`'s `fd`.
 * Replies must be routed to this host. Requires CAP_NET_ADMIN.
 *
 * @param port 0: chosen by the kernel.
 * @throws SysError SYS_CALL_FAILED: `EPERM`, `EADDRINUSE`, …
 */
export function openTcpSocketAs(address: string, port: number, link?: string): number {
  return configured(openTcpSocket(address), (fd) => {
    if (link !== undefined) setSocketOption(fd, 'SO_BINDTODEVICE', Buffer.from(link));
    setSocketOption(fd, 'SO_REUSEADDR');
    setSocketOption(fd, isIPv4(address) ? 'IP_TRANSPARENT' : 'IPV6_TRANSPARENT');
    // The kernel chooses the port on connect, so that one port can serve several destinations.
    if (port === 0) setSocketOption(fd, 'IP_BIND_ADDRESS_NO_PORT');
    bindSocket(fd, address, port);
  });
}

/** Opens a UDP socket bound to a foreign address, as in `openTcpSocketAs`. */
export function openUdpSocketAs(address: string, link?: string, port = 0): number {
  return configured(openSocket(addressFamily(address), SOCK.DGRAM), (fd) => {
    if (link !== undefined) setSocketOption(fd, 'SO_BINDTODEVICE', Buffer.from(link));
    setSocketOption(fd, isIPv4(address) ? 'IP_TRANSPARENT' : 'IPV6_TRANSPARENT');
    bindSocket(fd, address, port);
  });
}

/** Opens a TCP socket whose SYN announces this maximum segment size. A size outside 88 to 32,767 is ignored. */
export function openTcpSocketWithMss(address: string, mssBytes: number): number {
  return configured(openTcpSocket(address), (fd) => trySocketOption(fd, 'TCP_MAXSEG', mssBytes));
}

/** Opens a TCP socket whose SYN has this sequence number, which `connect` keeps unless it is 0. Needs CAP_NET_ADMIN. */
export function openTcpSocketWithSequence(address: string, sequence: number): number {
  return configured(openTcpSocket(address), (fd) => {
    setSocketOption(fd, 'TCP_REPAIR', 1);
    setSocketOption(fd, 'TCP_REPAIR_QUEUE', TCP_SEND_QUEUE);
    setSocketOption(fd, 'TCP_QUEUE_SEQ', sequence);
    setSocketOption(fd, 'TCP_REPAIR', 0);
  });
}

/** Node has no unix datagram sockets. @param path Abstract if it begins with NUL. @throws SysError SYS_CALL_FAILED */
export function sendUnixDatagram(path: string, data: Uint8Array): void {
  using socket = ownFd(openSocket(AF.UNIX, SOCK.DGRAM));
  const target = Buffer.concat([Buffer.of(AF.UNIX, 0), Buffer.from(path)]);
  check(calls().connect(socket.fd, target, target.length), 'connect');
  check(calls().send(socket.fd, data, data.length, 0), 'send');
}
