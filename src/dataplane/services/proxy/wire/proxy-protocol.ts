import { withoutZone } from '../../../../base/ip-address.ts';
import { parseAddress } from '../../../wire/address.ts';

export interface FlowAddress {
  /** May be IPv4-mapped, as reported by dual-stack sockets. */
  readonly address: string;
  readonly port: number;
}

export type ProxyProtocol = 'v1' | 'v2';

const SIGNATURE = Buffer.from('0d0a0d0a000d0a515549540a', 'hex');
/** Version 2, command PROXY. */
const VERSION_COMMAND = 0x21;
const FAMILY = { 4: 0x10, 16: 0x20 } as const;
const TRANSPORT = { tcp: 1, udp: 2 } as const;

/**
 * Encodes a PROXY protocol header, which tells a backend the client's address. Version 1 (§2.1) is a line of text;
 * version 2 (§2.2):
 *
 *  +----------------------+---------+---------+---------+-----------+-----------+---------------+
 *  | 12 bytes signature   | 0x21    | family, | length, | source    | target    | source port,  |
 *  |                      |         | kind    | 16 bits | address   | address   | target port   |
 *  +----------------------+---------+---------+---------+-----------+-----------+---------------+
 *
 * Version 1 supports TCP only. If an address is invalid or the families differ, the header contains no addresses
 * (`UNKNOWN`, family 0).
 */
export function proxyHeader(
  protocol: ProxyProtocol,
  transport: 'tcp' | 'udp',
  source: FlowAddress,
  target: FlowAddress,
): Buffer {
  const [from, to] = [bytesOf(source.address), bytesOf(target.address)];
  const isKnown = from !== undefined && to !== undefined && from.length === to.length;
  if (protocol === 'v1') {
    if (!isKnown) return Buffer.from('PROXY UNKNOWN\r\n', 'latin1');
    const family = from.length === 4 ? 'TCP4' : 'TCP6';
    const words = [family, textOf(from), textOf(to), source.port, target.port];
    return Buffer.from(`PROXY ${words.join(' ')}\r\n`, 'latin1');
  }
  const kind = isKnown ? FAMILY[from.length as 4 | 16] | TRANSPORT[transport] : 0;
  const addresses = isKnown ? [from, to, portsOf(source.port, target.port)] : [];
  const length = addresses.reduce((sum, { length }) => sum + length, 0);
  const head = Buffer.from([VERSION_COMMAND, kind, length >> 8, length & 0xff]);
  return Buffer.concat([SIGNATURE, head, ...addresses]);
}

/** @returns 4 or 16 bytes. */
function bytesOf(address: string): Uint8Array | undefined {
  const bytes = parseAddress(withoutZone(address));
  if (bytes === undefined) return undefined;
  const isMapped = bytes.subarray(0, 10).every((byte) => byte === 0) && bytes[10] === 0xff;
  return isMapped && bytes[11] === 0xff ? bytes.subarray(12) : bytes;
}

/** IPv6 without `::`, which all parsers accept. */
function textOf(bytes: Uint8Array): string {
  if (bytes.length === 4) return bytes.join('.');
  const view = Buffer.from(bytes);
  return Array.from({ length: 8 }, (_, i) => view.readUInt16BE(2 * i).toString(16)).join(':');
}

const portsOf = (...ports: number[]) =>
  Buffer.from(ports.flatMap((port) => [port >> 8, port & 0xff]));
