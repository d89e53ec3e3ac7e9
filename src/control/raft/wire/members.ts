import { assert } from '../../../base/assert.ts';
import type { ByteCodec } from '../../../base/codec.ts';
import { codec } from '../../../base/codec.ts';
import type { Member, Membership, RaftId } from './records.ts';

const { flag, list, struct, u48, varint, where } = codec;

/** Voters and learners. */
export const MEMBERS_MAX = 64;
export const CONTEXT_BYTES_MAX = 1_024;

/** Returns whether `members` is within the limits that `encodeMembers` asserts. */
export function membersFit(members: Membership): boolean {
  return (
    members.length <= MEMBERS_MAX &&
    members.every(({ context }) => Buffer.byteLength(context) <= CONTEXT_BYTES_MAX)
  );
}

export const RAFT_ID = where(u48 as ByteCodec<RaftId>, (id) => id !== 0);

const CONTEXT = codec.define<string>(
  (writer, text) => writer.block(Buffer.from(text)),
  (reader) => reader.block(CONTEXT_BYTES_MAX).toString(),
);

const MEMBERS = where(
  list(varint(), MEMBERS_MAX, struct<Member>({ id: RAFT_ID, voter: flag, context: CONTEXT })),
  (members) => new Set(members.map(({ id }) => id)).size === members.length,
);

/** The data of a `members` entry. */
export const MEMBERSHIP = codec.define<Membership>((writer, members) => {
  assert(membersFit(members), 'membership is within its limits');
  MEMBERS.write(writer, members);
}, MEMBERS.read);

export const encodeMembers = (members: Membership): Uint8Array => codec.encode(MEMBERSHIP, members);
/** Returns `undefined` if malformed, or if an id occurs twice. */
export const decodeMembers = (bytes: Uint8Array) => codec.decode(MEMBERSHIP, bytes);
