import type { Prng } from '../../base/prng.js';
import type { MemberId } from '../wire/update.js';
import type { SwimConfig } from './config.js';
import type { Awareness } from './lifeguard.js';
import type { KnownMember, MemberTable } from './member-table.js';
import type { Outbox } from './outbox.js';
import { ringPositionOf } from './update.js';

/** A heartbeat is overdue after this many intervals. */
const OVERDUE_INTERVALS = 1.05;
/** A member finds this many lost hosts that follow it on the ring in a row. */
const SUCCESSORS = 8;

/**
 * Each member watches its successor on a ring of hashed ids, so that silence is noticed within one interval.
 *
 * At rest, a heartbeat (a packet without messages) replaces ping and ack. A successor that sends none is pinged.
 * If it does not answer, the next one is pinged too, because that one's watcher may be lost.
 */
export class RingWatch {
  readonly #intervalMs: number;
  readonly #position: number;
  readonly #table: MemberTable;
  readonly #out: Outbox;
  readonly #awareness: Awareness;
  #watched: MemberId | undefined;
  #ringVersion = -1;
  #predecessor: KnownMember | undefined;
  #successors: KnownMember[] = [];
  #checkAtMs = Number.POSITIVE_INFINITY;
  #heartbeatAtMs = Number.POSITIVE_INFINITY;

  constructor(
    config: SwimConfig,
    self: MemberId,
    table: MemberTable,
    out: Outbox,
    awareness: Awareness,
  ) {
    this.#intervalMs = config.watchIntervalMs;
    this.#position = ringPositionOf(self);
    this.#table = table;
    this.#out = out;
    this.#awareness = awareness;
  }

  get isResting(): boolean {
    return Number.isFinite(this.#heartbeatAtMs);
  }

  /** Returns the next members on the ring, the nearest first. */
  get successors(): readonly KnownMember[] {
    this.#findNeighbors();
    return this.#successors;
  }

  /** Does nothing if the watch has started. */
  start(nowMs: number, prng: Prng): void {
    if (!Number.isFinite(this.#checkAtMs))
      this.#checkAtMs = nowMs + prng.nextFloat() * this.#intervalMs;
  }

  stop(): void {
    this.#checkAtMs = Number.POSITIVE_INFINITY;
    this.wake();
  }

  rest(nowMs: number): void {
    this.#heartbeatAtMs = nowMs;
  }

  wake(): void {
    this.#heartbeatAtMs = Number.POSITIVE_INFINITY;
  }

  onPacket(from: MemberId, nowMs: number): void {
    if (this.isResting && from === this.#watched)
      this.#checkAtMs = nowMs + OVERDUE_INTERVALS * this.#intervalMs;
  }

  /** @returns The successor, if it must be checked now. */
  onTimeout(nowMs: number): KnownMember | undefined {
    if (nowMs >= this.#heartbeatAtMs) {
      this.#heartbeatAtMs = nowMs + this.#intervalMs;
      this.#findNeighbors();
      if (this.#predecessor !== undefined)
        this.#out.sendBare(this.#predecessor.update.endpoint, []);
    }
    if (nowMs < this.#checkAtMs) return undefined;
    this.#checkAtMs = nowMs + this.#awareness.scale(this.#intervalMs);
    const [successor] = this.successors;
    this.#watched = successor?.update.member;
    return successor;
  }

  nextDeadlineMs(): number {
    return Math.min(this.#checkAtMs, this.#heartbeatAtMs);
  }

  #findNeighbors(): void {
    const table = this.#table;
    if (table.ringVersion === this.#ringVersion) return;
    this.#ringVersion = table.ringVersion;
    this.#predecessor = table.neighborOf(this.#position, -1);
    this.#successors = [];
    for (let position = this.#position; this.#successors.length < SUCCESSORS; ) {
      const next = table.neighborOf(position, 1);
      if (next === undefined || this.#successors.includes(next)) return;
      this.#successors.push(next);
      position = next.ringPosition;
    }
  }
}
