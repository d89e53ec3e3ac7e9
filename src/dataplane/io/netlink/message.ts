/**
 * Netlink messages and attributes, netlink(7). Numbers are in host byte order, which is little-endian on
 * x64 and arm64.
 */
const HEADER_BYTES = 16;
const ATTRIBUTE_HEADER_BYTES = 4;
/** The mask removes NLA_F_NESTED and NLA_F_NET_BYTEORDER. */
const ATTRIBUTE_TYPE_MASK = 0x3fff;

/** Newer requests are refused if a nested attribute's type lacks it. */
export const NLA_F_NESTED = 0x8000;

export const NLM_F_ECHO = 0x8;
export const NLM_F_REPLACE = 0x100;
export const NLM_F_EXCL = 0x200;
export const NLM_F_DUMP = 0x300;
export const NLM_F_CREATE = 0x400;

/** The message types of linux/rtnetlink.h. */
export const RTM = {
  NEWLINK: 16,
  DELLINK: 17,
  GETLINK: 18,
  SETLINK: 19,
  NEWADDR: 20,
  DELADDR: 21,
  GETADDR: 22,
  NEWROUTE: 24,
  DELROUTE: 25,
  GETROUTE: 26,
  NEWNEIGH: 28,
  DELNEIGH: 29,
  GETNEIGH: 30,
  NEWRULE: 32,
  DELRULE: 33,
  GETRULE: 34,
  NEWQDISC: 36,
  DELQDISC: 37,
  GETQDISC: 38,
  NEWTFILTER: 44,
  DELTFILTER: 45,
  GETTFILTER: 46,
  NEWNETCONF: 80,
  NEWCHAIN: 100,
  GETCHAIN: 102,
  NEWLINKPROP: 108,
};

/** The size of `struct nfgenmsg`, with which all messages of netfilter begin. */
export const NFGENMSG_BYTES = 4;

export interface NetlinkMessage {
  readonly type: number;
  readonly flags: number;
  /** The fixed header of the message's family, then attributes. */
  readonly body: Buffer;
}

const aligned = (bytes: number) => (bytes + 3) & ~3;

export const u8 = (...values: number[]): Buffer => Buffer.from(values);
export const be16 = (value: number): Buffer => u8(value >> 8, value & 0xff);
export const macBytes = (mac: string): Buffer => Buffer.from(mac.replaceAll(':', ''), 'hex');
export const netlinkText = (value: string): Buffer => Buffer.from(`${value}\0`);

export function u32(...values: number[]): Buffer {
  const bytes = Buffer.allocUnsafe(4 * values.length);
  for (let i = 0; i < values.length; i++) bytes.writeInt32LE(values[i]! | 0, 4 * i);
  return bytes;
}

export function readNetlinkText(value: Buffer | undefined): string {
  return value?.toString().split('\0', 1)[0] ?? '';
}

/** @param parts The value, or nested attributes. */
export function attribute(type: number, ...parts: readonly Uint8Array[]): Buffer {
  const length = parts.reduce((sum, part) => sum + part.length, ATTRIBUTE_HEADER_BYTES);
  return Buffer.concat([u32(type * 0x1_0000 + length), ...parts], aligned(length));
}

/** An attribute, if there is a value. */
export function optional<Value>(
  type: number,
  value: Value | undefined,
  encode: (value: Value) => Buffer,
): Buffer[] {
  return value === undefined ? [] : [attribute(type, encode(value))];
}

export function encodeNetlinkMessage({ type, flags, body }: NetlinkMessage): Buffer {
  return Buffer.concat([u32(HEADER_BYTES + body.length, flags * 0x1_0000 + type, 0, 0), body]);
}

/** Stops at a truncated message. */
export function decodeNetlinkMessages(bytes: Buffer): NetlinkMessage[] {
  const messages: NetlinkMessage[] = [];
  for (let at = 0; at + HEADER_BYTES <= bytes.length;) {
    const length = bytes.readUInt32LE(at);
    if (length < HEADER_BYTES || at + length > bytes.length) break;
    const body = bytes.subarray(at + HEADER_BYTES, at + length);
    messages.push({ type: bytes.readUInt16LE(at + 4), flags: bytes.readUInt16LE(at + 6), body });
    at += aligned(length);
  }
  return messages;
}

/** Values by type. Stops at a truncated attribute. */
export function decodeAttributes(bytes: Buffer | undefined, offset = 0): Map<number, Buffer> {
  return new Map(decodeAttributeList(bytes, offset));
}

/** Types and values, for a list in which a type repeats. */
export function decodeAttributeList(bytes: Buffer | undefined, offset = 0): [number, Buffer][] {
  const values: [number, Buffer][] = [];
  for (let at = offset; bytes !== undefined && at + ATTRIBUTE_HEADER_BYTES <= bytes.length;) {
    const length = bytes.readUInt16LE(at);
    if (length < ATTRIBUTE_HEADER_BYTES || at + length > bytes.length) break;
    const type = bytes.readUInt16LE(at + 2) & ATTRIBUTE_TYPE_MASK;
    values.push([type, bytes.subarray(at + ATTRIBUTE_HEADER_BYTES, at + length)]);
    at += aligned(length);
  }
  return values;
}
