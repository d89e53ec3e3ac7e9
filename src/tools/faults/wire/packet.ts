/** The twin of bpf/divert.c. */
import ipaddr from 'ipaddr.js';
import type { FaultTarget } from './messages.js';

export const EXEMPT_PRIORITY = 0x5348_0000;

export const DIVERT_MAPS = {
  link: { type: 'array', keyBytes: 4, valueBytes: 16, entriesMax: 1 },
  targets: { type: 'hash', keyBytes: 20, valueBytes: 1, entriesMax: 32_768 },
} as const;

const PROTOCOL = { tcp: 6, udp: 17, fragment: 44 };

export interface DivertedLink {
  readonly tapIndex: number;
  readonly headerBytes: number;
  readonly scopeNumber: number;
}

export function encodeLink(leaseNs: bigint, link: DivertedLink): Buffer {
  const value = Buffer.alloc(DIVERT_MAPS.link.valueBytes);
  value.writeBigUInt64LE(leaseNs);
  value.writeUInt32LE(link.tapIndex, 8);
  value.writeUInt16LE(link.headerBytes, 12);
  value.writeUInt16LE(link.scopeNumber, 14);
  return value;
}

export const faultAddressBytes = (address: string): Buffer =>
  Buffer.from(ipaddr.process(address).toByteArray());

export function encodeTarget({ address, port }: FaultTarget, scopeNumber: number): Buffer {
  const key = Buffer.alloc(DIVERT_MAPS.targets.keyBytes);
  const bytes = faultAddressBytes(address);
  key.writeUInt16BE(0xffff, 10);
  key.set(bytes, 16 - bytes.length);
  key.writeUInt16BE(port, 16);
  key.writeUInt16LE(scopeNumber, 18);
  return key;
}

export interface Destination {
  /** The 4 or 16 bytes of the address as Latin-1. The shaper expects the link's scope before them. */
  readonly host: string;
  /** Both 0 if the packet has none. */
  readonly sourcePort: number;
  readonly port: number;
}

export const faultHost = (address: string, scope = ''): string =>
  scope + faultAddressBytes(address).toString('latin1');

/** @param at Offset of the IP header. @returns `undefined` if there is none. */
export function readDestination(frame: Buffer, at: number): Destination | undefined {
  const withPorts = (host: string, protocol: number | undefined, portsAt: number) =>
    (protocol === PROTOCOL.tcp || protocol === PROTOCOL.udp) && frame.length >= portsAt + 4
      ? { host, sourcePort: frame.readUInt16BE(portsAt), port: frame.readUInt16BE(portsAt + 2) }
      : { host, sourcePort: 0, port: 0 };
  const first = frame[at] ?? 0;
  if (first >> 4 === 4 && frame.length >= at + 20) {
    const protocol = frame.readUInt16BE(at + 6) & 0x1fff ? undefined : frame[at + 9];
    return withPorts(frame.toString('latin1', at + 16, at + 20), protocol, at + (first & 15) * 4);
  }
  if (first >> 4 !== 6 || frame.length < at + 40) return undefined;
  const host = frame.toString('latin1', at + 24, at + 40);
  const isFirstFragment =
    frame[at + 6] === PROTOCOL.fragment &&
    frame.length >= at + 48 &&
    frame.readUInt16BE(at + 42) < 8;
  return isFirstFragment
    ? withPorts(host, frame[at + 40], at + 48)
    : withPorts(host, frame[at + 6], at + 40);
}
