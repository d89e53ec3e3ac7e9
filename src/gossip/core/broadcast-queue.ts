import { MultiMap } from '../../base/collections.ts';
import type { MemberId, MemberUpdate } from '../wire/update.ts';
import { overrides } from './update.ts';

interface Broadcast {
  readonly update: MemberUpdate;
  sentCount: number;
  /** Overridden by a newer update; removed when `take` reaches it. */
  isStale: boolean;
}

/**
 * Updates to piggyback on outgoing packets: first the least often sent, and of those the newest.
 *
 * Its size is bounded by the number of members: one update per member, or for a suspicion one per
 * reporter, of which `Suspicion.confirm` accepts only a few.
 */
export class BroadcastQueue {
  /** Current broadcasts by member. */
  readonly #byMember = new MultiMap<MemberId, Broadcast>();
  /** `#stacks[n]`: broadcasts sent n times, possibly with stale ones. */
  readonly #stacks: Broadcast[][] = [];
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** Adds an update and removes those about the same member that it overrides. */
  put(update: MemberUpdate): void {
    for (const queued of this.#byMember.get(update.member))
      if (isReplacedBy(queued.update, update)) this.#discard(queued);
    const broadcast = { update, sentCount: 0, isStale: false };
    this.#byMember.set(update.member, broadcast);
    this.#push(broadcast);
    this.#size += 1;
  }

  drop(member: MemberId): void {
    for (const queued of this.#byMember.get(member)) this.#discard(queued);
  }

  /**
   * Returns updates that fit into `bytesMax` and counts one transmission for each.
   *
   * @param bytesOf Size of an update in the packet.
   * @param retransmitLimit Transmissions after which an update is removed.
   */
  take(
    bytesMax: number,
    bytesOf: (update: MemberUpdate) => number,
    retransmitLimit: number,
  ): MemberUpdate[] {
    const taken: Broadcast[] = [];
    let bytes = 0;
    for (const stack of this.#stacks) {
      const skipped: Broadcast[] = [];
      while (stack.length > 0) {
        const broadcast = stack.pop() as Broadcast;
        if (broadcast.isStale) continue;
        const needed = bytesOf(broadcast.update);
        if (bytes + needed > bytesMax) {
          skipped.push(broadcast);
          // Updates are of similar size: after a few that don't fit, stop searching.
          if (skipped.length >= FIT_ATTEMPTS_MAX) break;
          continue;
        }
        bytes += needed;
        taken.push(broadcast);
      }
      while (skipped.length > 0) stack.push(skipped.pop() as Broadcast);
      if (bytesMax - bytes < UPDATE_BYTES_MIN) break;
    }
    for (const broadcast of taken) {
      broadcast.sentCount += 1;
      if (broadcast.sentCount < retransmitLimit) this.#push(broadcast);
      else this.#discard(broadcast);
    }
    return taken.map((broadcast) => broadcast.update);
  }

  #push(broadcast: Broadcast): void {
    while (this.#stacks.length <= broadcast.sentCount) this.#stacks.push([]);
    const stack = this.#stacks[broadcast.sentCount] as Broadcast[];
    stack.push(broadcast);
    // Without recipients nothing is taken: remove stale broadcasts here.
    if (stack.length <= 2 * this.#size + STALE_SLACK) return;
    this.#stacks[broadcast.sentCount] = stack.filter((queued) => !queued.isStale);
  }

  #discard(broadcast: Broadcast): void {
    broadcast.isStale = true;
    this.#byMember.set(broadcast.update.member, broadcast, false);
    this.#size -= 1;
  }
}

const FIT_ATTEMPTS_MAX = 3;
const STALE_SLACK = 64;
/** Smallest update with its message header. */
const UPDATE_BYTES_MIN = 16;

/** Transmissions per update, as in memberlist. */
export function retransmitLimit(mult: number, membersCount: number): number {
  return mult * Math.ceil(Math.log10(membersCount + 1));
}

function isReplacedBy(queued: MemberUpdate, update: MemberUpdate): boolean {
  if (overrides(update, queued)) return true;
  return queued.state === update.state && queued.reporter === update.reporter;
}
