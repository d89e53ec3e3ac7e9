import type { Brand } from '../../base/brand.ts';
import type { ByteReader, ByteWriter } from '../../base/bytes.ts';
import { decodeEndpoint, encodeEndpoint, endpointBytes, type MemberEndpoint } from './endpoint.ts';

/** 1 to `MEMBER_ID_BYTES_MAX` printable ASCII characters without spaces: the node's id. */
export type MemberId = Brand<string, 'MemberId'>;
/** A member's logical clock. Only the member itself increments it, to refute a suspicion. */
export type Incarnation = Brand<number, 'Incarnation'>;
export type MemberState = 'alive' | 'suspect' | 'dead' | 'left';

/** SWIM's membership update: the state of one member as of an incarnation. */
export interface MemberUpdate {
  readonly member: MemberId;
  readonly state: MemberState;
  readonly incarnation: Incarnation;
  /** Part of every update, so that any update can introduce a member. */
  readonly endpoint: MemberEndpoint;
  /** Source of a `suspect` or `dead` update. Distinct reporters confirm a suspicion. */
  readonly reporter?: MemberId;
  /** The process has exited: the member's host refused a TCP connection from the reporter. */
  readonly exited?: boolean;
  /** The host has just answered neither UDP nor TCP. Only broadcasts carry this, so it is never old. */
  readonly silent?: boolean;
  /** Time since the member died or left, so that all members forget it at the same time. */
  readonly ageSeconds?: number;
}

export const MEMBER_ID_BYTES_MAX = 64;
export const INCARNATION_MAX = 0xffff_ffff;

/** Numbers on the wire: append only. */
const STATES: readonly MemberState[] = ['alive', 'suspect', 'dead', 'left'];

const STATE_MASK = 0x03;
const FLAG_EXITED = 0x04;
const FLAG_REPORTER = 0x08;
const FLAG_AGE = 0x10;
const FLAG_SILENT = 0x20;

/**
 * Layout, big-endian. The flags announce the optional parts in brackets:
 *
 *  +--------+--------+--------+--------+--------+
 *  |..QARXSS|            incarnation            |   SS state, X exited, R reporter, A age, Q silent
 *  +--------+--------+--------+--------+--------+
 *  | length |  member ...   | endpoint ...
 *  +--------+---------------+--------------------
 *  [ length |  reporter ... ] [ age in seconds: 4 ]
 *
 * Other bits are sent as zero and ignored by the receiver.
 */
export function encodeUpdate(writer: ByteWriter, update: MemberUpdate): void {
  let head = STATES.indexOf(update.state);
  if (update.exited === true) head |= FLAG_EXITED;
  if (update.silent === true) head |= FLAG_SILENT;
  if (update.reporter !== undefined) head |= FLAG_REPORTER;
  if (update.ageSeconds !== undefined) head |= FLAG_AGE;
  writer.u8(head);
  writer.u32(update.incarnation);
  writer.text8(update.member);
  encodeEndpoint(writer, update.endpoint);
  if (update.reporter !== undefined) writer.text8(update.reporter);
  if (update.ageSeconds !== undefined) writer.u32(update.ageSeconds);
}

/** Returns `undefined` if malformed. */
export function decodeUpdate(reader: ByteReader): MemberUpdate | undefined {
  const head = reader.u8();
  const incarnation = reader.u32() as Incarnation;
  const member = decodeMemberId(reader);
  const endpoint = decodeEndpoint(reader);
  const reporter = (head & FLAG_REPORTER) === 0 ? undefined : decodeMemberId(reader);
  const ageSeconds = (head & FLAG_AGE) === 0 ? undefined : reader.u32();
  if (reader.failed || member === undefined || endpoint === undefined) return undefined;
  if ((head & FLAG_REPORTER) !== 0 && reporter === undefined) return undefined;
  return {
    member,
    state: STATES[head & STATE_MASK] as MemberState,
    incarnation,
    endpoint,
    ...(reporter === undefined ? {} : { reporter }),
    ...((head & FLAG_EXITED) === 0 ? {} : { exited: true }),
    ...((head & FLAG_SILENT) === 0 ? {} : { silent: true }),
    ...(ageSeconds === undefined ? {} : { ageSeconds }),
  };
}

/** Length of the output of `encodeUpdate`. */
export function updateBytes(update: MemberUpdate): number {
  return (
    6 +
    update.member.length +
    endpointBytes(update.endpoint) +
    (update.reporter === undefined ? 0 : 1 + update.reporter.length) +
    (update.ageSeconds === undefined ? 0 : 4)
  );
}

export function isMemberId(text: string): text is MemberId {
  return text.length >= 1 && text.length <= MEMBER_ID_BYTES_MAX && /^[\x21-\x7e]+$/.test(text);
}

/** Returns `undefined` if malformed. */
export function decodeMemberId(reader: ByteReader): MemberId | undefined {
  const text = reader.text8();
  return isMemberId(text) ? text : undefined;
}
