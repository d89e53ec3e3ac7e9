import { backoffMs } from '../../../base/backoff.ts';
import type { UplinkObstacle, UplinkStatus } from '../../../model/uplinks.ts';
import type { UdpEndpoint } from '../wire/messages.ts';
import { LossWindow } from './uplink-loss.ts';

const NEVER = Number.NEGATIVE_INFINITY;
/** An uplink that has failed must work for this long before traffic returns. Each further failure doubles the time. */
const HOLD_MS = { first: 20_000, max: 640_000, forgotten: 1_800_000 };
/** More checks in a row without a reply restart that time. */
const STABLE_MISSES_MAX = 3;
/** Replies to this many checks are still accepted, because a saturated link can queue them for seconds. */
const PENDING_MAX = 128;
/** Round trips this much above the shortest show a full queue, whose drops the node's own traffic may cause. */
const QUEUED_MS = 300;
/** A queue that has drained can fill again in one burst, so it counts as full for this long. */
const QUEUE_MEMORY_MS = 30_000;
/** TCP overfills a queue for a round trip, and again after its retransmissions. */
const QUEUED_ROUND_TRIPS = 3;

/** What the checks have shown about one uplink. Times are monotonic milliseconds. */
export class Uplink {
  readonly name: string;
  obstacle: UplinkObstacle | undefined;
  /** The peer that replied last. */
  witness: string | undefined;
  /** This node's data port, as that peer saw it. */
  observed: UdpEndpoint | undefined;
  /** Counts the checks since the last routine one, to select other witnesses. */
  turn = 0;
  /** Counts the checks since the last reply, including one in flight. */
  misses = 0;
  sentMs = NEVER;
  answeredMs = NEVER;
  /** Cleared by the next reply. */
  failedMs: number | undefined;
  /** The shorter of the last two round trips, so that a stall is not taken for distance. */
  rttMs = 0;
  readonly loss = new LossWindow();
  /** Traffic has left this uplink because of its loss, which has not ended. */
  isLossy = false;
  #lastRttMs = 0;
  #shortestRttMs = Number.POSITIVE_INFINITY;
  /** The longest recent round trip through a full queue. */
  #queue: { readonly rttMs: number; readonly atMs: number } | undefined;
  #firstMissMs = NEVER;
  #stableSinceMs: number | undefined;
  #holdMs = HOLD_MS.first;
  #leftMs = NEVER;
  /** The key is the id of the check. */
  readonly #pending = new Map<number, { readonly peer: string; readonly sentMs: number }>();

  constructor(name: string) {
    this.name = name;
  }

  get state(): UplinkStatus['state'] {
    if (this.obstacle !== undefined || this.failedMs !== undefined) return 'failed';
    return this.answeredMs === NEVER ? 'unknown' : 'working';
  }

  /** Whether replies have arrived for the whole hold-down time, and with little loss. */
  get isStable(): boolean {
    const sinceMs = this.#stableSinceMs;
    if (this.isLossy) return false;
    return this.misses === 0 && sinceMs !== undefined && this.answeredMs - sinceMs >= this.#holdMs;
  }

  /** Replies may be missing for this long without any failure. */
  get delayMs(): number {
    return this.#queue === undefined ? this.rttMs : QUEUED_ROUND_TRIPS * this.#queue.rttMs;
  }

  /** Returns the time since the first check that has no reply. */
  silenceMs(nowMs: number): number {
    return this.misses === 0 ? 0 : nowMs - this.#firstMissMs;
  }

  onSent(id: number, peer: string, nowMs: number): void {
    if (this.misses++ === 0) {
      this.#firstMissMs = nowMs;
      if (this.#queue === undefined) this.loss.onSent(id, nowMs);
    }
    if (this.misses > STABLE_MISSES_MAX) this.#stableSinceMs = undefined;
    this.#pending.set(id, { peer, sentMs: nowMs });
    const [oldest = id] = this.#pending.keys();
    if (this.#pending.size > PENDING_MAX) this.#pending.delete(oldest);
  }

  /** @returns Whether the reply belongs to a check of this uplink. */
  onReply(id: number, peer: string, nowMs: number): boolean {
    const check = this.#pending.get(id);
    if (check?.peer !== peer) return false;
    this.#pending.delete(id);
    this.loss.onReply(id, check.sentMs);
    this.isLossy &&= !this.loss.isLow;
    this.rttMs = Math.min(nowMs - check.sentMs, this.#lastRttMs);
    this.#lastRttMs = nowMs - check.sentMs;
    this.#noteQueue(nowMs);
    this.witness = peer;
    this.misses = 0;
    this.answeredMs = nowMs;
    this.failedMs = undefined;
    this.#stableSinceMs ??= nowMs;
    return true;
  }

  /** Records that traffic has left this uplink because it failed. */
  holdDown(nowMs: number): void {
    const isRepeated = nowMs - this.#leftMs < HOLD_MS.forgotten;
    this.#holdMs = isRepeated ? backoffMs(this.#holdMs, 1, HOLD_MS.max) : HOLD_MS.first;
    this.#leftMs = nowMs;
  }

  /** Discards the results, and lets traffic move here at the next reply, unless the uplink fails first. */
  waiveHoldDown(): void {
    this.reset();
    this.#stableSinceMs = NEVER;
  }

  /** Makes a failure since that time not count as flapping. */
  forgive(sinceMs: number): void {
    if (this.#leftMs < sinceMs) return;
    this.#holdMs = HOLD_MS.first;
    this.#leftMs = NEVER;
  }

  /** Discards the results, and makes a check due. */
  reset(): void {
    this.misses = 0;
    this.sentMs = NEVER;
    this.answeredMs = NEVER;
    this.failedMs = undefined;
    this.#stableSinceMs = undefined;
    this.#pending.clear();
    this.#shortestRttMs = Number.POSITIVE_INFINITY;
    this.#queue = undefined;
    this.loss.clear();
    this.isLossy = false;
  }

  #noteQueue(nowMs: number): void {
    const { rttMs } = this;
    this.#shortestRttMs = Math.min(this.#lastRttMs, this.#shortestRttMs);
    if (this.#queue && nowMs - this.#queue.atMs > QUEUE_MEMORY_MS) this.#queue = undefined;
    if (rttMs - this.#shortestRttMs > QUEUED_MS && rttMs >= (this.#queue?.rttMs ?? 0))
      this.#queue = { rttMs, atMs: nowMs };
  }
}
