import type { RaftConfig } from './config.ts';

/** Consecutive calm heartbeat rounds before a leader rests. A lossy link rarely gets that far. */
const CALM_ROUNDS_MIN = 20;

/** The heartbeat interval at rest. */
export const restIntervalMs = (config: RaftConfig): number => config.electionTimeoutMs / 2;

/** How much older the latest heartbeat or reply can be at rest. Limits on silence are extended by this much. */
export const restSlackMs = (config: RaftConfig): number =>
  restIntervalMs(config) - config.heartbeatMs;

/**
 * Decides when the leader of an idle group sends fewer heartbeats (ADR 105). It announces that with `rest_heartbeat`,
 * so that the followers adjust their timers (see `Election`). Only timing depends on this, never safety.
 */
export class Rest {
  readonly #config: RaftConfig;
  #calmRounds = 0;
  #isResting = false;
  #endedMs = Number.NEGATIVE_INFINITY;

  constructor(config: RaftConfig) {
    this.#config = config;
  }

  get isResting(): boolean {
    return this.#isResting;
  }

  /** Every follower has the whole log, and has replied to the previous heartbeat within `roundTripMs`. */
  onCalmRound(roundTripMs: number): void {
    // Election timeouts are less spread out at rest, so distant members would split the vote more often.
    const isNear = roundTripMs <= this.#config.heartbeatMs / 4;
    if (++this.#calmRounds >= CALM_ROUNDS_MIN && isNear) this.#isResting = true;
  }

  /** There is work, or a reply is missing. */
  end(nowMs: number): void {
    if (this.#isResting) this.#endedMs = nowMs;
    this.#isResting = false;
    this.#calmRounds = 0;
  }

  /** How long a follower counts as active after a reply at `contactMs`. */
  activeMs(contactMs: number): number {
    const wasResting = this.#isResting || contactMs < this.#endedMs;
    return this.#config.electionTimeoutMs + (wasResting ? restSlackMs(this.#config) : 0);
  }
}
