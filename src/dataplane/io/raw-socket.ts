import { close, closeSync } from 'node:fs';
import koffi from 'koffi';
import {
  calls,
  check,
  encodeIfreq,
  IFNAMSIZ,
  int32,
  O_CLOEXEC,
  O_NONBLOCK,
  openTcpSocket,
} from './sys.js';

const AF_INET = 2;
const AF_INET6 = 10;
const AF_PACKET = 17;
const SOCK_DGRAM = 2;
const SOCK_RAW = 3;
const SOL_SOCKET = 1;
const SO_ATTACH_FILTER = 26;
const SO_SNDBUFFORCE = 32;
const SO_RCVBUFFORCE = 33;
const SOL_TCP = 6;
const TCP_MAXSEG = 2;
const TCP_REPAIR = 19;
const TCP_REPAIR_QUEUE = 20;
const TCP_QUEUE_SEQ = 21;
const TCP_SEND_QUEUE = 2;
const SOL_PACKET = 263;
const PACKET_STATISTICS = 6;
const PACKET_VNET_HDR = 15;
const PACKET_OUTGOING = 4;
const ETH_P_ALL = 3;
const MSG_TRUNC = 0x20;
const SIOCGSTAMP = 0x8906;
const SIOCGIFINDEX = 0x8933;
const SOCKADDR_LL_BYTES = 20;
const SOCKADDR_LL_TYPE_OFFSET = 10;

/** A super-frame with its headers. */
const PACKET_BYTES_MAX = 65_536 + 64;
const DRAIN_PACKETS_MAX = 20_000;
const PACKETS_PER_TURN = 256;

/** Classic BPF: code, jump if true, jump if false, operand. */
type Filter = readonly (readonly [number, number, number, number])[];

export interface RawPacket {
  readonly bytes: Buffer;
  /** The packet's length before truncation. */
  readonly length: number;
  readonly isOutgoing: boolean;
  /** Unix time at which the kernel saw it. */
  readonly atUs: number;
}

interface LinkOptions {
  /** Without this, the socket sees all links. */
  readonly link?: string;
  /** The first header of a packet; `virtio`: `struct virtio_net_hdr` before the Ethernet header. */
  readonly header: 'ip' | 'ethernet' | 'virtio';
  readonly filter: Filter | undefined;
  /** The socket receives only arriving frames of this type, after tc. Other traffic then costs nothing. */
  readonly etherType?: number;
  readonly bufferBytes?: number;
}

let scratch: Buffer | undefined;
/** Closing a packet socket waits for an RCU grace period: off the event loop, and in one thread of the pool. */
let closing: Promise<unknown> = Promise.resolve();

/** Receives copies of packets in the current network namespace. They queue in the kernel until they are read. */
export class RawSocket {
  #fd: number;
  #poll: ReturnType<typeof koffi.node.poll> | undefined;

  /** packet(7): sees packets before tc and the firewall when they arrive, and after both when they leave. */
  static onLink({ link, header, filter, etherType, bufferBytes }: LinkOptions): RawSocket {
    const c = calls();
    const type = header === 'ip' ? SOCK_DGRAM : SOCK_RAW;
    // Protocol 0 receives nothing until `bind`, so no packet bypasses the filter.
    return new RawSocket([AF_PACKET, type, 0], filter, bufferBytes, (fd) => {
      if (header === 'virtio')
        check(c.setsockopt(fd, SOL_PACKET, PACKET_VNET_HDR, int32(1), 4), 'PACKET_VNET_HDR');
      const address = Buffer.alloc(SOCKADDR_LL_BYTES);
      address.writeUInt16LE(AF_PACKET, 0);
      address.writeUInt16BE(etherType ?? ETH_P_ALL, 2);
      if (link !== undefined) {
        const ifreq = encodeIfreq(link);
        check(c.ioctlPointer(fd, SIOCGIFINDEX, ifreq), `SIOCGIFINDEX ${link}`);
        ifreq.copy(address, 4, IFNAMSIZ, IFNAMSIZ + 4);
      }
      check(c.bind(fd, address, address.length), 'bind');
    });
  }

  /** raw(7): sees the packets that the firewall has admitted; those of IPv6 without their IP header. */
  static behindFirewall(isIpv6: boolean, protocol: number, filter: Filter): RawSocket {
    return new RawSocket([isIpv6 ? AF_INET6 : AF_INET, SOCK_RAW, protocol], filter);
  }

  private constructor(
    [family, type, protocol]: readonly [number, number, number],
    filter: Filter | undefined,
    bufferBytes = 16 << 20,
    prepare?: (fd: number) => void,
  ) {
    const c = calls();
    const fd = check(c.socket(family, type | O_NONBLOCK | O_CLOEXEC, protocol), 'raw socket');
    this.#fd = fd;
    try {
      if (filter !== undefined) attachFilter(fd, filter);
      // Refused in a user namespace, where the default sizes stay.
      for (const option of [SO_RCVBUFFORCE, SO_SNDBUFFORCE])
        c.setsockopt(fd, SOL_SOCKET, option, int32(bufferBytes), 4);
      // The first request turns time stamps on.
      this.#lastTimeUs();
      prepare?.(fd);
    } catch (error) {
      closeSync(fd);
      throw error;
    }
  }

  /** @returns `undefined` if no packet is queued, or the link is gone. */
  read(bytesMax = PACKET_BYTES_MAX): RawPacket | undefined {
    scratch ??= Buffer.alloc(PACKET_BYTES_MAX);
    const room = Math.min(bytesMax, scratch.length);
    const from = new Uint8Array(SOCKADDR_LL_BYTES);
    const length = calls().recvfrom(this.#fd, scratch, room, MSG_TRUNC, from, int32(from.length));
    if (length < 0) return undefined;
    return {
      bytes: Buffer.from(scratch.subarray(0, Math.min(length, room))),
      length,
      isOutgoing: from[0] === AF_PACKET && from[SOCKADDR_LL_TYPE_OFFSET] === PACKET_OUTGOING,
      atUs: this.#lastTimeUs(),
    };
  }

  drain(bytesMax?: number): RawPacket[] {
    const packets: RawPacket[] = [];
    while (packets.length < DRAIN_PACKETS_MAX) {
      const packet = this.read(bytesMax);
      if (packet === undefined) break;
      packets.push(packet);
    }
    return packets;
  }

  /** Reports each packet as it arrives, until `close`. */
  listen(onPacket: (packet: RawPacket) => void): void {
    const onReadable = () => {
      for (let i = 0; i < PACKETS_PER_TURN; i++) {
        const packet = this.read();
        if (packet === undefined) break;
        onPacket(packet);
      }
      // A link that goes down sets an error, which ends the polling. The read has cleared it.
      this.#poll?.start({ readable: true }, onReadable);
    };
    this.#poll = koffi.node.poll(this.#fd, { readable: true }, onReadable);
  }

  /** Sends on the socket's link. @returns Whether the kernel took the frame. */
  send(frame: Uint8Array): boolean {
    return calls().send(this.#fd, frame, frame.length, 0) >= 0;
  }

  /** Packets that found the queue full, since the last call. */
  takeDrops(): number {
    const stats = new Uint32Array(2);
    calls().getsockopt(this.#fd, SOL_PACKET, PACKET_STATISTICS, stats, int32(stats.byteLength));
    return stats[1] ?? 0;
  }

  close(): void {
    this.#poll?.close();
    this.#poll = undefined;
    const fd = this.#fd;
    this.#fd = -1;
    if (fd >= 0) closing = closing.then(() => new Promise((done) => close(fd, done)));
  }

  #lastTimeUs(): number {
    const time = new BigInt64Array(2);
    calls().ioctlPointer(this.#fd, SIOCGSTAMP, time);
    return Number(time[0]) * 1e6 + Number(time[1]);
  }
}

export function attachFilter(fd: number, filter: Filter, option = SO_ATTACH_FILTER): void {
  // `struct sock_fprog`, followed by the instructions that it points to. x64 and arm64 are little-endian.
  const head = 16;
  const program = Buffer.from(new ArrayBuffer(head + 8 * filter.length));
  program.writeUInt16LE(filter.length, 0);
  program.writeBigUInt64LE(koffi.address(program) + BigInt(head), 8);
  for (const [index, [code, ifTrue, ifFalse, operand]] of filter.entries()) {
    const at = head + 8 * index;
    program.writeUInt16LE(code, at);
    program.set([ifTrue, ifFalse], at + 2);
    program.writeUInt32LE(operand, at + 4);
  }
  check(calls().setsockopt(fd, SOL_SOCKET, option, program, head), 'packet filter');
}

/** Opens a TCP socket whose SYN announces this maximum segment size. */
export function openTcpSocketWithMss(address: string, mssBytes: number): number {
  const fd = openTcpSocket(address);
  // Fails only for a size outside 88 to 32,767.
  calls().setsockopt(fd, SOL_TCP, TCP_MAXSEG, int32(mssBytes), 4);
  return fd;
}

/** Opens a TCP socket whose SYN has this sequence number, which `connect` keeps unless it is 0. Needs CAP_NET_ADMIN. */
export function openTcpSocketWithSequence(address: string, sequence: number): number {
  const fd = openTcpSocket(address);
  const set = (option: number, value: number) =>
    check(calls().setsockopt(fd, SOL_TCP, option, int32(value), 4), 'setsockopt TCP_REPAIR');
  try {
    set(TCP_REPAIR, 1);
    set(TCP_REPAIR_QUEUE, TCP_SEND_QUEUE);
    set(TCP_QUEUE_SEQ, sequence);
    set(TCP_REPAIR, 0);
    return fd;
  } catch (error) {
    closeSync(fd);
    throw error;
  }
}
