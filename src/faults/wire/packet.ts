/** The twin of bpf/divert.c. */

import ipaddr from 'ipaddr.js';
import { ENVELOPE_MARKER } from '../../dataplane/paths/wire/envelope.ts';
import { TCP_FLAGS_OFFSET, TCP_HEADER_BYTES, TCP_RST } from '../../dataplane/wire/tcp.ts';
import { UDP_HEADER_BYTES } from '../../dataplane/wire/udp.ts';
import type { FaultTarget, OwnPorts } from './messages.ts';

export const EXEMPT_PRIORITY = 0x5348_0000;

export const DIVERT_MAPS = {
  link: { type: 'array', keyBytes: 4, valueBytes: 24, entriesMax: 1 },
  targets: { type: 'trie', keyBytes: 24, valueBytes: 1, entriesMax: 65_536 },
} as const;

const PROTOCOL = { tcp: 6, udp: 17, fragment: 44 };

export interface DivertedLink {
  readonly tapIndex: number;
  readonly headerBytes: number;
  readonly scopeNumber: number;
  readonly index: number;
  readonly isIncoming: boolean;
}

export function encodeLink(leaseNs: bigint, link: DivertedLink): Buffer {
  const value = Buffer.alloc(DIVERT_MAPS.link.valueBytes);
  value.writeBigUInt64LE(leaseNs);
  value.writeUInt32LE(link.tapIndex, 8);
  value.writeUInt16LE(link.headerBytes, 12);
  value.writeUInt16LE(link.scopeNumber, 14);
  value.writeUInt32LE(link.index, 16);
  value.writeUInt32LE(Number(link.isIncoming), 20);
  return value;
}

export const faultAddressBytes = (address: string): Buffer =>
  Buffer.from(ipaddr.process(address).toByteArray());

export function encodeTarget(
  { address, prefixLength, port }: FaultTarget,
  scopeNumber: number,
): Buffer {
  const key = Buffer.alloc(DIVERT_MAPS.targets.keyBytes);
  const bytes = faultAddressBytes(address);
  const hostBits = prefixLength === undefined ? 0 : 8 * bytes.length - prefixLength;
  key.writeUInt32LE(8 * (key.length - 4) - hostBits);
  key.writeUInt16BE(port, 4);
  key.writeUInt16LE(scopeNumber, 6);
  key.writeUInt16BE(0xffff, 18);
  key.set(bytes, key.length - bytes.length);
  return key;
}

/** The remote end of a packet. An incoming packet is described like its reply. */
export interface Destination {
  readonly scope?: string;
  /** The name of the interface. */
  readonly link?: string;
  /** The 4 or 16 bytes of the address as Latin-1. */
  readonly host: string;
  /** Both 0 if the packet has none. */
  readonly sourcePort: number;
  readonly port: number;
  /** The offset of the header, for a TCP segment other than a reset. */
  readonly tcpAt?: number | undefined;
}

export const faultHost = (address: string): string => faultAddressBytes(address).toString('latin1');

/** @param at Offset of the IP header. @returns `undefined` if there is none. */
export function readDestination(
  frame: Buffer,
  at: number,
  isIncoming = false,
): Destination | undefined {
  const hostAt = (sourceAt: number, bytes: number) => {
    const start = at + sourceAt + (isIncoming ? 0 : bytes);
    return frame.toString('latin1', start, start + bytes);
  };
  const withPorts = (host: string, protocol: number | undefined, portsAt: number): Destination => {
    if ((protocol !== PROTOCOL.tcp && protocol !== PROTOCOL.udp) || frame.length < portsAt + 4)
      return { host, sourcePort: 0, port: 0 };
    const isSegment = protocol === PROTOCOL.tcp && frame.length >= portsAt + TCP_HEADER_BYTES;
    return {
      host,
      sourcePort: frame.readUInt16BE(portsAt + (isIncoming ? 2 : 0)),
      port: frame.readUInt16BE(portsAt + (isIncoming ? 0 : 2)),
      tcpAt:
        isSegment && !(frame.readUInt8(portsAt + TCP_FLAGS_OFFSET) & TCP_RST) ? portsAt : undefined,
    };
  };
  const first = frame[at] ?? 0;
  if (first >> 4 === 4 && frame.length >= at + 20) {
    const protocol = frame.readUInt16BE(at + 6) & 0x1fff ? undefined : frame[at + 9];
    return withPorts(hostAt(12, 4), protocol, at + (first & 15) * 4);
  }
  if (first >> 4 !== 6 || frame.length < at + 40) return undefined;
  const host = hostAt(8, 16);
  const isFirstFragment =
    frame[at + 6] === PROTOCOL.fragment &&
    frame.length >= at + 48 &&
    frame.readUInt16BE(at + 42) < 8;
  return isFirstFragment
    ? withPorts(host, frame[at + 40], at + 48)
    : withPorts(host, frame[at + 6], at + 40);
}

/**
 * Whether an underlay packet is Shoal's own, and not overlay traffic or that of a task on the host's network. In doubt
 * it is: ICMP errors and later fragments have no ports, and an envelope's encryption hides whether it relays a frame.
 *
 * @param at Offset of the IP header.
 */
export function isOwnPacket(frame: Buffer, at: number, to: Destination, own: OwnPorts): boolean {
  const ports = [to.port, to.sourcePort];
  if (!ports.includes(own.data))
    return ports.some((port) => port === 0 || own.agent.includes(port));
  const first = frame[at] ?? 0;
  const [protocolAt, headerBytes] = first >> 4 === 4 ? [9, (first & 15) * 4] : [6, 40];
  return (
    frame[at + protocolAt] !== PROTOCOL.udp ||
    frame[at + headerBytes + UDP_HEADER_BYTES] === ENVELOPE_MARKER
  );
}

/** Multicast is never diverted, so such a frame on a TAP is the kernel's own, for example an MLD report. */
export function isMulticast(frame: Buffer, headerBytes: number): boolean {
  const first = frame[0] ?? 0;
  if (headerBytes > 0) return (first & 1) === 1;
  return first >> 4 === 4 ? (frame[16] ?? 0) >> 4 === 14 : frame[24] === 0xff;
}
