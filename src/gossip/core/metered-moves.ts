/**
 * How a member behind a metered link learns a new address. It syncs only once an hour, and if the hub has moved, the
 * streams that carried its gossip are gone.
 */
import type { Prng } from '../../base/prng.js';
import type { MemberUpdate } from '../wire/update.js';
import { isActive, isAlive, type KnownMember, type MemberTable } from './member-table.js';
import { type Outbox, updateMessage } from './outbox.js';
import type { StateSync } from './state-sync.js';

/** Approximate number of members that forward a move to each metered member. */
const FORWARDERS = 8;
const DIGESTS_PER_FAILURE = 2;

/** Reaches those whose NAT still has a mapping for this member. */
export function forwardMove(move: MemberUpdate, table: MemberTable, out: Outbox, prng: Prng): void {
  for (const member of table.members) {
    if (!isActive(member) || !table.isMetered(member)) continue;
    if (prng.chance(FORWARDERS / table.activeCount))
      out.sendBare(member.reachability.mapping ?? member.update.endpoint, [updateMessage(move)]);
  }
}

/** Starts syncs after a failed probe: others answer with the updates that this member has missed. */
export function requestMoves(table: MemberTable, sync: StateSync, prng: Prng): void {
  const isReachable = (member: KnownMember) => isAlive(member) && !member.reachability.isIndirect;
  for (const { update } of table.random(DIGESTS_PER_FAILURE, prng, isReachable))
    sync.sendDigest(update.endpoint);
}
