/** Finds out for how long an upstream server's response is valid. */
import { isTruncated, LABEL_BYTES_MAX, questionEnd } from './dns.ts';

const [NOERROR, NXDOMAIN] = [0, 3];
const [TYPE_SOA, TYPE_OPT] = [6, 41];
/** Type, class, TTL and data length, which follow a record's name. */
const FIXED_BYTES = 10;
/** Two root names and five numbers. */
const SOA_BYTES_MIN = 22;

export interface Lifetimes {
  /** The name or the type does not exist. */
  readonly isNegative: boolean;
  /** The shortest TTL. */
  readonly seconds: number;
  /** The position of each record's TTL in the message, and its value. */
  readonly ttls: readonly (readonly [offset: number, seconds: number])[];
}

/** Returns `undefined` for a response that must not be cached: an error, or a truncated or malformed one. Never throws. */
export function readLifetimes(response: Buffer): Lifetimes | undefined {
  const end = questionEnd(response);
  if (end === undefined || isTruncated(response) || response.readUInt16BE(4) !== 1)
    return undefined;
  const rcode = response.readUInt16BE(2) & 0xf;
  const records = readRecords(response, end);
  if (records === undefined || (rcode !== NOERROR && rcode !== NXDOMAIN)) return undefined;
  // The TTL of an OPT record holds flags, and starts with the upper bits of the response code (RFC 6891 §6.1.3).
  if (records.some(({ type, ttl }) => type === TYPE_OPT && ttl >>> 24 !== 0)) return undefined;
  const answerCount = response.readUInt16BE(6);
  const askedType = response.readUInt16BE(end - 4);
  const isNegative =
    rcode === NXDOMAIN || !records.slice(0, answerCount).some(({ type }) => type === askedType);
  const soa = records
    .slice(answerCount, answerCount + response.readUInt16BE(8))
    .find(({ type, dataBytes }) => type === TYPE_SOA && dataBytes >= SOA_BYTES_MIN);
  // Only the zone's SOA record says how long a negative response is valid: its TTL or its last field (RFC 2308 §5).
  if (isNegative && soa === undefined) return undefined;
  if (isNegative && soa) soa.ttl = Math.min(soa.ttl, response.readUInt32BE(soa.end - 4));
  // A TTL with its top bit set counts as 0 (RFC 2181 §8).
  const ttls = records
    .filter(({ type }) => type !== TYPE_OPT)
    .map(({ ttlOffset, ttl }) => [ttlOffset, ttl < 2 ** 31 ? ttl : 0] as const);
  const seconds = ttls.reduce((least, [, ttl]) => Math.min(least, ttl), Infinity);
  return { isNegative, seconds, ttls };
}

/** Returns the records of all three sections, or `undefined` unless they fill the rest of the message. */
function readRecords(message: Buffer, start: number) {
  const count = message.readUInt16BE(6) + message.readUInt16BE(8) + message.readUInt16BE(10);
  const records = [];
  let end = start;
  while (records.length < count) {
    const fixed = skipName(message, end);
    if (fixed + FIXED_BYTES > message.length) return undefined;
    const dataBytes = message.readUInt16BE(fixed + 8);
    end = fixed + FIXED_BYTES + dataBytes;
    const ttlOffset = fixed + 4;
    const type = message.readUInt16BE(fixed);
    records.push({ type, ttlOffset, ttl: message.readUInt32BE(ttlOffset), dataBytes, end });
  }
  return end === message.length ? records : undefined;
}

/** A name ends with the root or with a compression pointer. Returns `Infinity` for a malformed one. */
function skipName(message: Buffer, start: number): number {
  for (let offset = start; offset < message.length;) {
    const length = message[offset] ?? 0;
    if (length === 0) return offset + 1;
    if (length > LABEL_BYTES_MAX) return length >= 0xc0 ? offset + 2 : Infinity;
    offset += 1 + length;
  }
  return Infinity;
}
