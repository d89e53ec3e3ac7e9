/** Blocks of a pcapng file (draft-ietf-opsawg-pcapng), little-endian, with times in microseconds. */
import { addressBytes } from './packets.ts';

const BLOCK = { section: 0x0a0d_0d0a, link: 1, names: 4, statistics: 5, packet: 6 } as const;
const OPTION = { application: 4, linkName: 2, linkDescription: 3, flags: 2, drops: 7 } as const;
const BYTE_ORDER = 0x1a2b_3c4d;
const VERSION = 1;
const UNKNOWN = 0xffff_ffff;
const LINKTYPE_ETHERNET = 1;
const [INBOUND, OUTBOUND] = [1, 2];
const [RECORD_IPV4, RECORD_IPV6] = [1, 2];

function words(...values: readonly number[]): Buffer {
  const bytes = Buffer.allocUnsafe(4 * values.length);
  for (const [index, value] of values.entries()) bytes.writeUInt32LE(value, 4 * index);
  return bytes;
}

const high = (value: number) => Math.floor(value / 2 ** 32);
const low = (value: number) => value >>> 0;
const padded = (bytes: Uint8Array) => Buffer.concat([bytes], (bytes.length + 3) & ~3);

/** Name records have the same layout. */
function option(code: number, value: Uint8Array | string): Buffer {
  const bytes = Buffer.from(value);
  return Buffer.concat([words(code + bytes.length * 0x1_0000), padded(bytes)]);
}

/** Ends the list of options or records in `parts`. */
function block(type: number, ...parts: readonly Buffer[]): Buffer {
  const length = parts.reduce((sum, part) => sum + part.length, 16);
  return Buffer.concat([words(type, length), ...parts, words(0, length)]);
}

export function section(application: string): Buffer {
  return block(
    BLOCK.section,
    words(BYTE_ORDER, VERSION, UNKNOWN, UNKNOWN),
    option(OPTION.application, application),
  );
}

/** Interfaces are numbered from 0 in the order of these blocks. */
export function link(name: string, description: string, snapBytes: number): Buffer {
  return block(
    BLOCK.link,
    words(LINKTYPE_ETHERNET, snapBytes),
    option(OPTION.linkName, name),
    option(OPTION.linkDescription, description),
  );
}

export function nameBlock(address: string, text: string): Buffer {
  const bytes = addressBytes(address);
  const record = Buffer.concat([bytes, Buffer.from(`${text}\0`)]);
  return block(BLOCK.names, option(bytes.length === 4 ? RECORD_IPV4 : RECORD_IPV6, record));
}

interface Packet {
  readonly atUs: number;
  readonly bytes: Uint8Array;
  /** The packet's length before truncation. */
  readonly length: number;
  readonly isOutgoing: boolean;
}

export function packet(linkNumber: number, { atUs, bytes, length, isOutgoing }: Packet): Buffer {
  return block(
    BLOCK.packet,
    words(linkNumber, high(atUs), low(atUs), bytes.length, length),
    padded(bytes),
    option(OPTION.flags, words(isOutgoing ? OUTBOUND : INBOUND)),
  );
}

export function statistics(linkNumber: number, atUs: number, drops: number): Buffer {
  return block(
    BLOCK.statistics,
    words(linkNumber, high(atUs), low(atUs)),
    option(OPTION.drops, words(low(drops), high(drops))),
  );
}
