/** Measures the loss of uplinks, and decides whether a standby is clearly better than a lossy one (ADR 110). */
import { backoffMs } from '../../../base/backoff.ts';
import type { UplinkStatus } from '../../../model/uplinks.ts';

/** Loss is counted over this many checks, of at most this age. */
const WINDOW = { checks: 50, ms: 600_000 };
/** Lost round trips in a window. An uplink is left at about 13 % each way, and taken again at 4 %. */
const LOST = { high: 12, low: 4 };
/** A standby is clearly better if it loses at most this share of what the active uplink does. */
const BETTER_SHARE = 0.2;
const TRIAL_MS_MAX = 30_000;
/** A trial costs the standby up to 13 kB, so the pause after each one that fails doubles. */
const PAUSE_MS = { first: 60_000, max: 3_600_000 };

interface Measured {
  readonly state: UplinkStatus['state'];
  readonly loss: LossWindow;
  witness: string | undefined;
}

interface Sample {
  readonly id: number;
  readonly sentMs: number;
  isAnswered: boolean;
}

/**
 * Counts lost checks. It is given only those that follow a reply, so a stall counts as one loss however long it lasts. A
 * check is lost only while a later one has been answered, so a queue that delays replies loses none.
 */
export class LossWindow {
  #samples: Sample[] = [];
  /** The latest check that was answered was sent then. */
  #settledMs = Number.NEGATIVE_INFINITY;

  get checks(): number {
    return this.#settled().length;
  }

  get lost(): number {
    return this.#settled().filter(({ isAnswered }) => !isAnswered).length;
  }

  get isHigh(): boolean {
    return this.lost >= LOST.high;
  }

  get isLow(): boolean {
    return this.checks >= WINDOW.checks / 2 && this.lost <= LOST.low;
  }

  onSent(id: number, sentMs: number): void {
    const recent = this.#samples.filter((one) => sentMs - one.sentMs < WINDOW.ms);
    this.#samples = [...recent.slice(-2 * WINDOW.checks), { id, sentMs, isAnswered: false }];
  }

  onReply(id: number, sentMs: number): void {
    const sample = this.#samples.findLast((one) => one.id === id);
    if (sample !== undefined) sample.isAnswered = true;
    this.#settledMs = Math.max(this.#settledMs, sentMs);
  }

  clear(): void {
    this.#samples = [];
  }

  #settled(): Sample[] {
    return this.#samples.filter(({ sentMs }) => sentMs <= this.#settledMs).slice(-WINDOW.checks);
  }
}

/** While the active uplink is lossy, has the others checked often enough to compare them with it. */
export class LossTrials<Uplink extends Measured> {
  #trial: { readonly of: Uplink; readonly lostMax: number; readonly endMs: number } | undefined;
  #rivals: readonly Uplink[] = [];
  #nextMs = Number.NEGATIVE_INFINITY;
  #pauseMs = PAUSE_MS.first;

  isTesting(uplink: Uplink): boolean {
    return this.#rivals.includes(uplink);
  }

  /** @returns The uplink that has just proved clearly better than `active`. */
  step(active: Uplink, others: readonly Uplink[], nowMs: number): Uplink | undefined {
    const isLossy = active.loss.isHigh;
    if (this.#trial === undefined && isLossy && nowMs >= this.#nextMs)
      this.#start(active, others, nowMs);
    if (this.#trial === undefined) return undefined;
    const { of, lostMax, endMs } = this.#trial;
    const isRunning = of === active && nowMs < endMs;
    this.#rivals = this.#rivals.filter(
      ({ state, loss }) => isRunning && state !== 'failed' && loss.lost <= lostMax,
    );
    const finisher = this.#rivals.find(({ loss }) => loss.checks >= WINDOW.checks);
    if (finisher === undefined && this.#rivals.length > 0) return undefined;
    // The loss may have ended during the trial.
    const winner = isLossy ? finisher : undefined;
    this.#trial = undefined;
    this.#rivals = [];
    if (winner !== undefined || nowMs - this.#nextMs > PAUSE_MS.max) this.#pauseMs = PAUSE_MS.first;
    this.#nextMs = nowMs + this.#pauseMs;
    this.#pauseMs = backoffMs(this.#pauseMs, 1, PAUSE_MS.max);
    return winner;
  }

  #start(active: Uplink, others: readonly Uplink[], nowMs: number): void {
    const { lost, checks } = active.loss;
    const lostMax = (BETTER_SHARE * WINDOW.checks * lost) / checks;
    this.#trial = { of: active, lostMax, endMs: nowMs + TRIAL_MS_MAX };
    this.#rivals = others;
    for (const rival of others) {
      rival.loss.clear();
      // With the same witness, loss at the far end affects both uplinks alike.
      rival.witness = active.witness;
    }
  }
}
