import type { Prng } from '../../../base/prng.ts';

/**
 * The segments of a batch, as shares of the path MTU. Kernels and NICs treat a shorter last segment separately, and
 * each shape has had bugs of its own. The tail is never tiny, which is reported to crash some NIC firmware.
 */
const SHAPES = [
  [1, 1, 1],
  [1, 1, 0.5],
] as const;
const STRIKES_MAX = 20;
/** A check gives up when trials with lost controls outnumber the strikes by this much. */
const LOSSY_TRIALS_MAX = 4;

/** Probes that leave one socket back to back: first as one GSO batch, then as single datagrams of the same sizes. */
export interface GsoTrial {
  readonly shape: readonly number[];
  readonly batchIds: readonly number[];
  /** Empty until a batch has been lost. */
  readonly controlIds: readonly number[];
}

/**
 * Finds out whether GSO batches reach one peer. Each segment is an ordinary authenticated probe, so a damaged one gets
 * no answer, just like a lost one.
 *
 * One complete batch clears its shape. A strike is a trial whose batch is incomplete although all its controls arrived.
 * Loss that is unrelated to GSO is at least as likely to spare the batch as the controls: they have the same sizes, and
 * come later, when a queue is fuller. So at any loss rate, the chance of `STRIKES_MAX` strikes before one complete batch
 * is below 2^-20. One trial is in flight at a time, and late answers count until the check ends.
 */
export class GsoCheck {
  /** Stays `undefined` if the check ends without evidence for either. */
  result: 'intact' | 'broken' | undefined;
  readonly #prng: Prng;
  readonly #isRetry: boolean;
  readonly #shapes: GsoTrial['shape'][];
  readonly #unanswered = new Set<number>();
  /** The trials of the current shape. */
  #trials: GsoTrial[] = [];

  /** @param isRetry GSO is off. Each shape must then pass twice, and the first loss ends the check. */
  constructor(prng: Prng, isRetry: boolean) {
    this.#prng = prng;
    this.#isRetry = isRetry;
    this.#shapes = isRetry ? [...SHAPES, ...SHAPES] : [...SHAPES];
  }

  /** @returns Whether the trial is complete. That of the last strike waits for its timeout, in case of reordering. */
  onAnswer(id: number): boolean {
    if (!this.#unanswered.delete(id)) return false;
    const controlIds = this.#trials.at(-1)?.controlIds ?? [];
    return this.#isCleared || (this.#haveArrived(controlIds) && this.#strikes < STRIKES_MAX);
  }

  /** Returns `undefined` when the check is over. */
  nextTrial(): GsoTrial | undefined {
    if (this.#isCleared) {
      this.#shapes.shift();
      this.#trials = [];
    }
    const [shape] = this.#shapes;
    const strikes = this.#strikes;
    if (shape === undefined || strikes >= STRIKES_MAX) {
      this.result = shape === undefined ? 'intact' : 'broken';
      return undefined;
    }
    const hasLoss = this.#trials.length > 0;
    const lossy = this.#trials.length - 1 - strikes;
    if ((hasLoss && this.#isRetry) || lossy - strikes >= LOSSY_TRIALS_MAX) return undefined;
    const newIds = () => shape.map(() => this.#prng.nextUint32() || 1);
    const trial = { shape, batchIds: newIds(), controlIds: hasLoss ? newIds() : [] };
    for (const id of [...trial.batchIds, ...trial.controlIds]) this.#unanswered.add(id);
    this.#trials.push(trial);
    return trial;
  }

  get #isCleared(): boolean {
    return this.#trials.some(({ batchIds }) => this.#haveArrived(batchIds));
  }

  get #strikes(): number {
    return this.#trials.filter(({ controlIds }) => this.#haveArrived(controlIds)).length;
  }

  #haveArrived(ids: readonly number[]): boolean {
    return ids.length > 0 && !ids.some((id) => this.#unanswered.has(id));
  }
}
