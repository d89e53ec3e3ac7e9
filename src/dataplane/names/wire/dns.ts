import { decode, encode } from 'dns-packet';
import ipaddr from 'ipaddr.js';
import { assert } from '../../../base/assert.ts';
import { attempt } from '../../../base/attempt.ts';

/**
 * DNS messages, RFC 1035 §4, as needed by a stub resolver. `dns-packet` decodes. Encoding is done here, because
 * compression (§4.1.4) of the repeated question name fits twice as many records into a datagram.
 *
 *    0        1        2        3        4        6        8        10       12
 *   +--------+--------+--------+--------+--------+--------+--------+--------+-- - -
 *   |       id        |QOpcoATR|A00CRcod| QDCOUNT| ANCOUNT| NSCOUNT| ARCOUNT| question, records
 *   +--------+--------+--------+--------+--------+--------+--------+--------+-- - -
 */
export const HEADER_BYTES = 12;
/** Maximum datagram without EDNS, RFC 1035 §2.3.4. */
export const UDP_PAYLOAD_BYTES_MIN = 512;
/** Maximum datagram with EDNS; loopback carries it. */
export const UDP_PAYLOAD_BYTES_MAX = 4096;
/** Maximum length of a name as text (RFC 1035 §2.3.4, without the first length byte and the root) and of a label. */
export const NAME_BYTES_MAX = 253;
export const LABEL_BYTES_MAX = 63;

const FLAG_RESPONSE = 0x8000;
const FLAG_TRUNCATED = 0x0200;
const FLAG_RECURSION_DESIRED = 0x0100;
const FLAG_RECURSION_AVAILABLE = 0x0080;
const FLAG_CHECKING_DISABLED = 0x0010;
const OPCODE_MASK = 0x7800;

const TYPES = { A: 1, CNAME: 5, PTR: 12, AAAA: 28, SRV: 33 } as const;
const TYPE_OPT = 41;
const CLASS_IN = 1;
/** Marks a compression pointer; the other bits are the name's offset in the message. */
const POINTER = 0xc000;
const OPT_BYTES = 11;
const RECORD_FIXED_BYTES = 12;
/** Root name, type, class, TTL, empty data. */
const RECORD_BYTES_MIN = 11;

/** RFC 1035 §4.1.1; BADVERS: RFC 6891, its upper bits are in the OPT record. */
const RCODES = {
  NOERROR: 0,
  FORMERR: 1,
  SERVFAIL: 2,
  NXDOMAIN: 3,
  NOTIMP: 4,
  REFUSED: 5,
  BADVERS: 16,
};
export type Rcode = keyof typeof RCODES;

export interface DnsQuery {
  /** Header and question as received. Replies repeat them bit by bit (0x20 randomization). */
  readonly head: Buffer;
  /** The name keeps the client's letter case and has no trailing dot; the root is `.`. */
  readonly name: string;
  /** `A`, `AAAA`, `PTR`, …; `UNKNOWN_n` for others. */
  readonly type: string;
  readonly isInternet: boolean;
  /** `undefined` if the client does not support EDNS (RFC 6891). */
  readonly edns: { readonly payloadBytes: number; readonly version: number } | undefined;
}

/** Why a message got no reply; also the names of the counters. */
export type DnsDrop = 'dns_truncated' | 'dns_not_a_query';

/** A message that is answered with an error. `head` may lack the question. */
export interface DnsError {
  readonly rcode: 'FORMERR' | 'NOTIMP';
  readonly head: Buffer;
}

export type DnsRequest =
  | { readonly kind: 'query'; readonly query: DnsQuery }
  | { readonly kind: 'error'; readonly error: DnsError }
  | { readonly kind: 'drop'; readonly reason: DnsDrop };

/** @returns The end of the first question; `undefined` if it is incomplete. Its name cannot be compressed. */
export function questionEnd(message: Buffer): number | undefined {
  let offset = HEADER_BYTES;
  while (offset < message.length) {
    const length = message[offset] ?? 0;
    if (length === 0) return offset + 5 <= message.length ? offset + 5 : undefined;
    if (length > LABEL_BYTES_MAX) return undefined;
    offset += 1 + length;
  }
  return undefined;
}

/** Decodes a client's message. Never throws. */
export function decodeRequest(message: Buffer): DnsRequest {
  if (message.length < HEADER_BYTES) return { kind: 'drop', reason: 'dns_truncated' };
  const flags = message.readUInt16BE(2);
  if ((flags & FLAG_RESPONSE) !== 0) return { kind: 'drop', reason: 'dns_not_a_query' };
  if ((flags & OPCODE_MASK) !== 0) return errorReply('NOTIMP', message);
  const end = questionEnd(message);
  if (end === undefined || message.readUInt16BE(4) !== 1 || announcesTooMuch(message, end)) {
    return errorReply('FORMERR', message);
  }
  const decoded = attempt(() => decode(message));
  const question = decoded?.questions?.[0];
  if (question === undefined) return errorReply('FORMERR', message);
  const opt = decoded?.additionals?.find((record) => record.type === 'OPT');
  const query = {
    head: message.subarray(0, end),
    name: question.name,
    type: question.type,
    isInternet: message.readUInt16BE(end - 2) === CLASS_IN,
    edns:
      opt?.type === 'OPT'
        ? { payloadBytes: opt.udpPayloadSize, version: opt.ednsVersion }
        : undefined,
  };
  return { kind: 'query', query };
}

/**
 * Returns whether the header announces more records than can follow. `dns-packet` allocates arrays for all announced records:
 * two megabytes for a datagram of twelve bytes.
 */
function announcesTooMuch(message: Buffer, end: number): boolean {
  const records = message.readUInt16BE(6) + message.readUInt16BE(8) + message.readUInt16BE(10);
  return records * RECORD_BYTES_MIN > message.length - end;
}

function errorReply(rcode: DnsError['rcode'], message: Buffer): DnsRequest {
  return { kind: 'error', error: { rcode, head: message.subarray(0, HEADER_BYTES) } };
}

/** A record in a reply; its name is the question's, or the target of the CNAME before it. */
export type DnsRecord =
  | { readonly type: 'A' | 'AAAA'; readonly address: string }
  | { readonly type: 'PTR' | 'CNAME'; readonly target: string }
  | { readonly type: 'SRV'; readonly target: string; readonly port: number };

/**
 * Encodes the reply to a query.
 *
 * @param bytesMax Maximum of the client's transport. Records that do not fit are omitted and TC is set: most clients
 *   retry
 *   over TCP, and those that cannot (musl) still get some addresses.
 */
export function encodeReply(
  query: DnsQuery,
  rcode: Rcode,
  records: readonly DnsRecord[],
  ttlSeconds: number,
  bytesMax: number,
): Buffer {
  const roomBytes = bytesMax - query.head.length - (query.edns === undefined ? 0 : OPT_BYTES);
  const encoded: Buffer[] = [];
  let usedBytes = 0;
  let ownerOffset = HEADER_BYTES;
  for (const record of records) {
    const bytes = encodeRecord(record, ownerOffset, ttlSeconds);
    if (usedBytes + bytes.length > roomBytes) break;
    encoded.push(bytes);
    if (record.type === 'CNAME') ownerOffset = query.head.length + usedBytes + RECORD_FIXED_BYTES;
    usedBytes += bytes.length;
  }
  const head = encodeHead(query.head, rcode, encoded.length < records.length);
  head.writeUInt16BE(encoded.length, 6);
  if (query.edns !== undefined) {
    head.writeUInt16BE(1, 10);
    encoded.push(encodeOpt(rcode));
  }
  return Buffer.concat([head, ...encoded]);
}

/** Encodes a recursive query with id 0. */
export function encodeAddressQuery(name: string, type: 'A' | 'AAAA'): Buffer {
  return encode({ type: 'query', flags: FLAG_RECURSION_DESIRED, questions: [{ name, type }] });
}

export function encodeDnsError(error: DnsError): Buffer {
  const head = encodeHead(error.head.subarray(0, HEADER_BYTES), error.rcode, false);
  head.writeUInt16BE(0, 4);
  return head;
}

function encodeHead(requestHead: Buffer, rcode: Rcode, truncated: boolean): Buffer {
  const head = Buffer.from(requestHead);
  const kept =
    head.readUInt16BE(2) & (OPCODE_MASK | FLAG_RECURSION_DESIRED | FLAG_CHECKING_DISABLED);
  const flags = FLAG_RESPONSE | FLAG_RECURSION_AVAILABLE | (truncated ? FLAG_TRUNCATED : 0) | kept;
  head.writeUInt16BE(flags | (RCODES[rcode] & 0xf), 2);
  head.fill(0, 6, HEADER_BYTES);
  return head;
}

function encodeRecord(record: DnsRecord, ownerOffset: number, ttlSeconds: number): Buffer {
  const data = encodeData(record);
  const type = TYPES[record.type];
  assert(type !== TYPES.A || data.length === 4, 'an A record holds an IPv4 address');
  assert(type !== TYPES.AAAA || data.length === 16, 'an AAAA record holds an IPv6 address');
  const target = Buffer.alloc(RECORD_FIXED_BYTES + data.length);
  target.writeUInt16BE(POINTER | ownerOffset, 0);
  target.writeUInt16BE(type, 2);
  target.writeUInt16BE(CLASS_IN, 4);
  target.writeUInt32BE(ttlSeconds, 6);
  target.writeUInt16BE(data.length, 10);
  target.set(data, RECORD_FIXED_BYTES);
  return target;
}

function encodeData(record: DnsRecord): Buffer {
  switch (record.type) {
    case 'CNAME':
    case 'PTR':
      return encodeName(record.target);
    case 'SRV': {
      // RFC 2782: priority 0, and weight 0 for no preference.
      const fixed = Buffer.alloc(6);
      fixed.writeUInt16BE(record.port, 4);
      return Buffer.concat([fixed, encodeName(record.target)]);
    }
    default:
      return Buffer.from(ipaddr.parse(record.address).toByteArray());
  }
}

export function isEncodableName(name: string): boolean {
  if (name === '' || Buffer.byteLength(name) > NAME_BYTES_MAX) return false;
  return name.split('.').every((label) => {
    const bytes = Buffer.byteLength(label);
    return bytes > 0 && bytes <= LABEL_BYTES_MAX;
  });
}

function encodeName(name: string): Buffer {
  assert(isEncodableName(name), 'names were checked when the table was made');
  const labels = name.split('.').map((label) => Buffer.from(label));
  return Buffer.concat([
    ...labels.flatMap((label) => [Buffer.of(label.length), label]),
    Buffer.of(0),
  ]);
}

/** RFC 6891 §6.1.2. */
function encodeOpt(rcode: Rcode): Buffer {
  const opt = Buffer.alloc(OPT_BYTES);
  opt.writeUInt16BE(TYPE_OPT, 1);
  opt.writeUInt16BE(UDP_PAYLOAD_BYTES_MAX, 3);
  opt.writeUInt8(RCODES[rcode] >> 4, 5);
  return opt;
}

export function messageId(message: Buffer): number {
  return message.readUInt16BE(0);
}

export function withMessageId(message: Buffer, id: number): Buffer {
  const copy = Buffer.from(message);
  copy.writeUInt16BE(id, 0);
  return copy;
}

/** Returns whether `response` has the id and question of `request`; otherwise it may be forged. */
export function isResponseTo(response: Buffer, request: Buffer): boolean {
  const end = questionEnd(request);
  if (end === undefined || response.length < end) return false;
  return (
    messageId(response) === messageId(request) &&
    (response.readUInt16BE(2) & FLAG_RESPONSE) !== 0 &&
    response.readUInt16BE(4) === 1 &&
    response.subarray(HEADER_BYTES, end).equals(request.subarray(HEADER_BYTES, end))
  );
}

/** Returns whether an upstream server's error suggests trying another one (SERVFAIL, NOTIMP, REFUSED). */
export function isLameResponse(response: Buffer): boolean {
  const rcode = response.readUInt16BE(2) & 0xf;
  return rcode === 2 || rcode === 4 || rcode === 5;
}

export const hasAnswers = (response: Buffer) =>
  response.length >= HEADER_BYTES && response.readUInt16BE(6) > 0;

export const isTruncated = (response: Buffer) => (response.readUInt16BE(2) & FLAG_TRUNCATED) !== 0;

export const isNoError = (response: Buffer) => (response.readUInt16BE(2) & 0xf) === RCODES.NOERROR;

/** Returns the addresses in an upstream server's response, each with its canonical name. Never throws. */
export function decodeAddresses(response: Buffer, type: 'A' | 'AAAA') {
  const end = questionEnd(response);
  if (end === undefined || announcesTooMuch(response, end)) return [];
  const family = type === 'A' ? ipaddr.IPv4 : ipaddr.IPv6;
  return (attempt(() => decode(response).answers) ?? []).flatMap((record) => {
    const address = record.type === type && 'data' in record ? String(record.data) : '';
    const { name } = record;
    return family.isValid(address) && isEncodableName(name) ? [{ type, name, address }] : [];
  });
}
