import { sameEndpoint } from '../wire/endpoint.ts';
import { DIGEST_BUCKETS } from '../wire/packet.ts';
import type { MemberState, MemberUpdate } from '../wire/update.ts';

const RANK: Readonly<Record<MemberState, number>> = { alive: 0, suspect: 1, dead: 2, left: 3 };

/**
 * Returns whether `update` overrides `current`, an earlier update about the same member.
 *
 * Updates are ordered by (incarnation, rank). Merging is therefore commutative, associative and
 * idempotent, and members converge despite lost, duplicated or reordered gossip (SWIM §4.2). Unlike
 * in SWIM, a dead member returns with a newer incarnation, as in memberlist.
 *
 * If two processes use the same member id and incarnation, the endpoint decides, so that all members
 * choose the same process.
 */
export function overrides(update: MemberUpdate, current: MemberUpdate): boolean {
  if (update.incarnation !== current.incarnation) return update.incarnation > current.incarnation;
  if (update.state !== current.state) return RANK[update.state] > RANK[current.state];
  const { address, port } = update.endpoint;
  if (address !== current.endpoint.address) return address > current.endpoint.address;
  return port > current.endpoint.port;
}

export function isInactive(update: MemberUpdate): boolean {
  return update.state === 'dead' || update.state === 'left';
}

export function isConfirmation(update: MemberUpdate, known: MemberUpdate): boolean {
  return (
    update.state === 'suspect' &&
    known.state === 'suspect' &&
    update.incarnation === known.incarnation &&
    sameEndpoint(update.endpoint, known.endpoint)
  );
}

export function bucketOf(member: string): number {
  return hashText(member, 0) & (DIGEST_BUCKETS - 1);
}

/** Position on the ring on which each member monitors its successor. */
export function ringPositionOf(member: string): number {
  return hashText(member, 0x9e3779b9);
}

/** Hashes the fields that `overrides` compares. */
export function updateHash(update: MemberUpdate): number {
  let hash = hashText(update.member, 0x85ebca6b);
  hash = mix(hash, update.incarnation);
  hash = mix(hash, RANK[update.state]);
  hash = mix(hash, hashText(update.endpoint.address, update.endpoint.port));
  return hash;
}

/** FNV-1a with the finalizer of MurmurHash3, which spreads ids that differ in few characters. */
function hashText(text: string, seed: number): number {
  let hash = (0x811c9dc5 ^ seed) >>> 0;
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193);
  return mix(hash >>> 0, text.length);
}

function mix(hash: number, value: number): number {
  let h = (Math.imul(hash, 31) ^ value) >>> 0;
  h = Math.imul(h ^ (h >>> 16), 0x85ebca6b);
  h = Math.imul(h ^ (h >>> 13), 0xc2b2ae35);
  return (h ^ (h >>> 16)) >>> 0;
}
