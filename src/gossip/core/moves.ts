/**
 * How members learn a new address that the broadcast has not brought them. The member that has moved cannot tell those
 * behind a NAT or firewall, because its mappings and streams are gone. A member that misses the address would declare
 * its owner dead, and behind a metered link it syncs only once an hour.
 */
import type { Prng } from '../../base/prng.ts';
import { type MemberEndpoint, sameEndpoint } from '../wire/endpoint.ts';
import type { MemberUpdate } from '../wire/update.ts';
import {
  currentUpdate,
  isActiveMember,
  isAlive,
  type KnownMember,
  type MemberTable,
} from './member-table.ts';
import { type SwimOutbox, updateMessage } from './outbox.ts';
import { directRoute, type GossipRoute, streamRoute } from './reachability.ts';
import type { StateSync } from './state-sync.ts';

/** Approximate number of members that forward a move to each of these members. */
const FORWARDERS = 8;
const DIGESTS_PER_FAILURE = 2;

/** Uses both detours: a NAT closes the mapping of a silent member, and the streams end if the hub has moved. */
export function forwardMove(
  move: MemberUpdate,
  table: MemberTable,
  out: SwimOutbox,
  prng: Prng,
): void {
  for (const member of table.members) {
    const { update, reachability } = member;
    if (!isActiveMember(member) || update.member === move.member) continue;
    if (!table.isMetered(member) && !reachability.isIndirect) continue;
    if (!prng.chance(FORWARDERS / table.activeCount)) continue;
    for (const route of [reachability.mapping ?? directRoute(update), streamRoute(update.member)])
      out.sendBare(route, [updateMessage(move)]);
  }
}

/** Answers a sender that has missed a member at an endpoint other than the known one. */
export function correctEndpoint(
  member: KnownMember | undefined,
  missedAt: MemberEndpoint,
  sender: GossipRoute,
  out: SwimOutbox,
  nowMs: number,
): void {
  if (member === undefined || !isActiveMember(member)) return;
  if (sameEndpoint(missedAt, member.update.endpoint)) return;
  out.sendBare(sender, [updateMessage(currentUpdate(member, nowMs))]);
}

/** Starts syncs after a failed probe across a metered link: others answer with the updates that this member has missed. */
export function requestMoves(table: MemberTable, sync: StateSync, prng: Prng): void {
  const isReachable = (member: KnownMember) => isAlive(member) && !member.reachability.isIndirect;
  for (const { update } of table.random(DIGESTS_PER_FAILURE, prng, isReachable))
    sync.sendDigest(directRoute(update));
}
