import { close } from 'node:fs';
import { type Poll, pollReadable } from '../../base/io/ffi.ts';
import type { Instruction } from '../wire/socket-filters.ts';
import {
  AF,
  attachFilter,
  encodeLinkLayerAddress,
  findLinkIndex,
  openSocket,
  readSocketOption,
  SOCK,
  setSocketOption,
  trySocketOption,
} from './sockets.ts';
import { calls, check, configured, int32 } from './sys.ts';

const PACKET_OUTGOING = 4;
const ETH_P_ALL = 3;
const MSG_TRUNC = 0x20;
const SIOCGSTAMP = 0x8906;
const SOCKADDR_LL_BYTES = 20;
const SOCKADDR_LL_TYPE_OFFSET = 10;

/** A super-frame with its headers. */
const PACKET_BYTES_MAX = 65_536 + 64;
const DRAIN_PACKETS_MAX = 20_000;
const PACKETS_PER_TURN = 256;

/** A classic BPF program. Each instruction is: opcode, jump if true, jump if false, operand. */
type Filter = readonly Instruction[];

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
export class RawSocket implements Disposable {
  #fd: number;
  #poll: Poll | undefined;

  /** packet(7): sees packets before tc and the firewall when they arrive, and after both when they leave. */
  static onLink({ link, header, filter, etherType, bufferBytes }: LinkOptions): RawSocket {
    // Protocol 0 receives nothing until `bind`, so no packet bypasses the filter.
    const fd = openSocket(AF.PACKET, header === 'ip' ? SOCK.DGRAM : SOCK.RAW, 0);
    return new RawSocket(fd, filter, bufferBytes, () => {
      if (header === 'virtio') setSocketOption(fd, 'PACKET_VNET_HDR');
      const index = link === undefined ? 0 : findLinkIndex(fd, link);
      const address = encodeLinkLayerAddress(index, etherType ?? ETH_P_ALL);
      check(calls().bind(fd, address, address.length), 'bind');
    });
  }

  /** raw(7): sees the packets that the firewall has admitted; those of IPv6 without their IP header. */
  static behindFirewall(isIpv6: boolean, protocol: number, filter: Filter): RawSocket {
    return new RawSocket(openSocket(isIpv6 ? AF.INET6 : AF.INET, SOCK.RAW, protocol), filter);
  }

  private constructor(fd: number, filter?: Filter, bufferBytes = 16 << 20, prepare?: () => void) {
    this.#fd = fd;
    configured(fd, () => {
      if (filter !== undefined) attachFilter(fd, filter);
      // Refused in a user namespace, where the default sizes stay.
      trySocketOption(fd, 'SO_RCVBUFFORCE', bufferBytes);
      trySocketOption(fd, 'SO_SNDBUFFORCE', bufferBytes);
      // The first request turns time stamps on.
      this.#lastTimeUs();
      prepare?.();
    });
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
      isOutgoing: from[0] === AF.PACKET && from[SOCKADDR_LL_TYPE_OFFSET] === PACKET_OUTGOING,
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
      this.#poll?.resume();
    };
    this.#poll = pollReadable(this.#fd, onReadable);
  }

  /** Sends on the socket's link. @returns Whether the kernel took the frame. */
  send(frame: Uint8Array): boolean {
    return calls().send(this.#fd, frame, frame.length, 0) >= 0;
  }

  /** Packets that found the queue full, since the last call. */
  takeDrops(): number {
    return readSocketOption(this.#fd, 'PACKET_STATISTICS', new Uint32Array(2))[1] ?? 0;
  }

  close(): void {
    this.#poll?.close();
    this.#poll = undefined;
    const fd = this.#fd;
    this.#fd = -1;
    if (fd >= 0) closing = closing.then(() => new Promise((done) => close(fd, done)));
  }

  [Symbol.dispose](): void {
    this.close();
  }

  #lastTimeUs(): number {
    const time = new BigInt64Array(2);
    calls().ioctlPointer(this.#fd, SIOCGSTAMP, time);
    return Number(time[0]) * 1e6 + Number(time[1]);
  }
}
