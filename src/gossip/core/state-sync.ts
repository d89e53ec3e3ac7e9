import { backoffMs } from '../../base/backoff.ts';
import type { Prng } from '../../base/prng.ts';
import type { SwimMessage } from '../wire/packet.ts';
import type { MemberUpdate } from '../wire/update.ts';
import type { SwimConfig } from './config.ts';
import { currentUpdate, type KnownMember, type MemberTable } from './member-table.ts';
import { type SwimOutbox, updateMessage } from './outbox.ts';
import type { GossipRoute } from './reachability.ts';
import { bucketOf } from './update.ts';

interface Sync {
  readonly to: GossipRoute;
  readonly isJoin: boolean;
  rounds: number;
  nextMs: number;
}

/**
 * Repairs differences between two members' tables by push-pull anti-entropy. A member sends one hash per bucket of its
 * table, and both sides send only the updates of differing buckets. The answering side keeps no state. The initiator
 * repeats its digest until the tables are equal, so that lost packets don't matter.
 */
export class StateSync {
  readonly #config: SwimConfig;
  readonly #table: MemberTable;
  readonly #out: SwimOutbox;
  readonly #prng: Prng;
  readonly #own: () => MemberUpdate;
  readonly #syncs = new Map<string, Sync>();
  /** Token bucket that limits packets of updates. */
  #tokens: number;
  #tokensAtMs = 0;
  readonly stats = {
    exchanges: 0,
    exchangesRefused: 0,
    digestsEqual: 0,
    digestsDifferent: 0,
    /** Digests answered without updates because of the packet rate limit. */
    exchangesBusy: 0,
  };

  constructor(
    config: SwimConfig,
    table: MemberTable,
    out: SwimOutbox,
    prng: Prng,
    own: () => MemberUpdate,
  ) {
    this.#config = config;
    this.#table = table;
    this.#out = out;
    this.#prng = prng;
    this.#own = own;
    this.#tokens = config.syncPacketsPerSecondMax;
  }

  /** Starts a sync with the member at `to`, unless one is active. */
  start(to: GossipRoute, isJoin: boolean, nowMs: number): void {
    const key = keyOf(to);
    if (this.#syncs.has(key)) return;
    if (this.#syncs.size >= this.#config.syncsMax) {
      this.stats.exchangesRefused += 1;
      return;
    }
    this.stats.exchanges += 1;
    const sync = { to, isJoin, rounds: 0, nextMs: nowMs };
    this.#syncs.set(key, sync);
    this.#request(sync, nowMs);
  }

  /** Sends one digest, for instance to a seed that may be down. */
  sendDigest(to: GossipRoute): void {
    this.#out.send(to, [updateMessage(this.#own()), this.#digest(true, false)]);
  }

  /** Returns whether `from` answers our join: its updates are known to the rest of the cluster. */
  isJoining(from: GossipRoute): boolean {
    return this.#syncs.get(keyOf(from))?.isJoin === true;
  }

  onDigest(
    from: GossipRoute,
    digest: SwimMessage & { readonly kind: 'digest' },
    nowMs: number,
  ): void {
    const own = this.#table.digestWith(this.#own());
    const different = new Set<number>();
    for (const [i, bucket] of own.entries()) if (bucket !== digest.buckets[i]) different.add(i);

    if (different.size === 0) {
      this.stats.digestsEqual += 1;
      this.#syncs.delete(keyOf(from));
    } else {
      this.stats.digestsDifferent += 1;
    }
    const isBusy = different.size > 0 && !this.#sendDifferent(from, different, nowMs);
    if (digest.wantsReply) this.#out.send(from, [this.#digest(false, isBusy)]);
    else if (digest.busy) this.#postpone(from, nowMs);
  }

  onTimeout(nowMs: number): void {
    for (const [key, sync] of this.#syncs) {
      if (nowMs < sync.nextMs) continue;
      if (sync.rounds >= this.#config.syncRoundsMax) this.#syncs.delete(key);
      else this.#request(sync, nowMs);
    }
  }

  nextDeadlineMs(): number {
    let deadlineMs = Number.POSITIVE_INFINITY;
    for (const sync of this.#syncs.values()) deadlineMs = Math.min(deadlineMs, sync.nextMs);
    return deadlineMs;
  }

  #request(sync: Sync, nowMs: number): void {
    const intervalMs = backoffMs(this.#config.syncRetryMs, Math.max(0, sync.rounds - QUICK_ROUNDS));
    sync.rounds += 1;
    // Add jitter, because many members that join together would otherwise repeat their requests at the same time.
    sync.nextMs = nowMs + intervalMs * (0.75 + this.#prng.nextFloat() / 2);
    this.sendDigest(sync.to);
  }

  /**
   * Delays the next request: a member that answers N others needs about this time for all of them.
   */
  #postpone(from: GossipRoute, nowMs: number): void {
    const sync = this.#syncs.get(keyOf(from));
    if (sync === undefined) return;
    const spreadMs = BUSY_SPREAD_MS_PER_MEMBER * (this.#table.size + 1);
    sync.nextMs = nowMs + this.#config.syncRetryMs + this.#prng.nextFloat() * spreadMs;
  }

  /** @returns False if the rate limit is reached. */
  #sendDifferent(to: GossipRoute, buckets: ReadonlySet<number>, nowMs: number): boolean {
    const perSecond = this.#config.syncPacketsPerSecondMax;
    const refill = ((nowMs - this.#tokensAtMs) / 1000) * perSecond;
    this.#tokens = Math.min(perSecond, this.#tokens + refill);
    this.#tokensAtMs = nowMs;
    if (this.#tokens < 1) {
      this.stats.exchangesBusy += 1;
      return false;
    }
    const packetsMax = Math.min(this.#config.syncPacketsMax, Math.floor(this.#tokens));
    this.#tokens -= this.#out.sendUpdates(to, this.#updatesOf(buckets, nowMs), packetsMax);
    return true;
  }

  *#updatesOf(buckets: ReadonlySet<number>, nowMs: number): Iterable<MemberUpdate> {
    const own = this.#own();
    if (buckets.has(bucketOf(own.member))) yield own;
    const members: readonly KnownMember[] = this.#table.members;
    if (members.length === 0) return;
    // Start at a random member, so that the next reply contains others if not all updates fit.
    const start = this.#prng.nextBelow(members.length);
    for (let i = 0; i < members.length; i++) {
      const member = members[(start + i) % members.length] as KnownMember;
      if (buckets.has(member.bucket)) yield currentUpdate(member, nowMs);
    }
  }

  #digest(wantsReply: boolean, busy: boolean): SwimMessage {
    return { kind: 'digest', wantsReply, busy, buckets: this.#table.digestWith(this.#own()) };
  }
}

/**
 * After this many repetitions the intervals double. Tables that still differ are changing, or the other member is
 * overloaded, as a seed is when hundreds join through it.
 */
const QUICK_ROUNDS = 2;
const BUSY_SPREAD_MS_PER_MEMBER = 20;

function keyOf({ address, port, stream }: GossipRoute): string {
  return stream ?? `${address} ${port}`;
}
