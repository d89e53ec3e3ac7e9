/** A link may send and not receive. So a holder needs evidence that it hears, and the standbys supply it. */
import { BEAT_MS, SILENCE_MS } from './timers.ts';

/** The node that sent the last receipt sends the next one this long after a heartbeat. */
const RECEIPT_MS = 2.5 * BEAT_MS;
/** The other nodes wait longer, each by its rank, so that one receipt silences them. */
const STAND_IN_MS = { min: 4 * BEAT_MS, spread: 2 * BEAT_MS };
/** A new holder gets its first receipt within this time. */
const WELCOME_MS = BEAT_MS / 2;
/** This time is enough for a stand-in's receipt. */
const UNHEARD_MS = STAND_IN_MS.min + STAND_IN_MS.spread + 2 * BEAT_MS;
/** A node that hears again first learns whether another one has taken the address meanwhile. */
const PROBATION_MS = 2.5 * BEAT_MS;

/** Tells whether this node hears others. A node that is alone on its link looks like a deaf one. */
export class Hearing {
  #heardMs: number;
  #provenMs = 0;

  constructor(nowMs: number) {
    this.#heardMs = nowMs;
  }

  onFrame(nowMs: number): void {
    if (this.isSilent(nowMs)) this.#provenMs = nowMs + PROBATION_MS;
    this.#heardMs = nowMs;
  }

  /** The node takes an address. If it has heard nothing, the fault may be its own and not the holder's. */
  onTake(nowMs: number): void {
    if (nowMs - this.#heardMs >= SILENCE_MS) this.#heardMs = -Infinity;
  }

  isSilent(nowMs: number): boolean {
    return nowMs - this.#heardMs > UNHEARD_MS;
  }

  isProven(nowMs: number): boolean {
    return !this.isSilent(nowMs) && nowMs >= this.#provenMs;
  }
}

/**
 * Decides when this node sends a *receipt* on one link: a message without entries, which a holder has to hear. Only one
 * node answers, and none if the holder has other frames to hear, so the frames do not grow with the nodes.
 */
export class Receipts {
  dueMs = Infinity;
  readonly #self: string;
  readonly #rank: number;
  #holder: string | undefined;
  #isSender = false;

  /** @param rank From 0 to 1. */
  constructor(self: string, rank: number) {
    this.#self = self;
    this.#rank = rank;
  }

  /** @param isNew The holder has heard no node since it took the address. */
  onHeartbeat(node: string, isNew: boolean, nowMs: number): void {
    if (node !== this.#holder) this.dueMs = Infinity;
    this.#holder = node;
    const usualMs = this.#isSender ? RECEIPT_MS : STAND_IN_MS.min + STAND_IN_MS.spread * this.#rank;
    this.dueMs = Math.min(this.dueMs, nowMs + (isNew ? WELCOME_MS * this.#rank : usualMs));
  }

  /** Any other message serves as a receipt. Of two nodes that send them, the one with the lower id goes on. */
  onMessage(node: string): void {
    if (node === this.#holder) return;
    this.dueMs = Infinity;
    if (node < this.#self) this.#isSender = false;
  }

  /** Returns whether a receipt is due, and clears the deadline if so. */
  takeDue(nowMs: number): boolean {
    if (nowMs < this.dueMs) return false;
    this.dueMs = Infinity;
    this.#isSender = true;
    return true;
  }
}
