import type { Logger } from '../../../base/logger.ts';
import type { DetectedProblem } from '../../../model/problem-codes.ts';
import { formatProblem } from '../../../model/problem-texts.ts';
import { findSkew } from '../../core/clock-skew.ts';

/** The time of the managers, by which certificates expire. Setting this node's clock does not affect it. */
export class ManagerClock {
  readonly #log: Logger;
  /** The manager's time minus the monotonic time. */
  #originMs: number | undefined;
  #logged: string | undefined;

  constructor(log: Logger) {
    this.#log = log;
  }

  set(nowMs: number): void {
    this.#originMs = nowMs - performance.now();
    const skew = this.problem;
    const problem = skew && formatProblem(skew);
    if (problem !== undefined && problem !== this.#logged)
      this.#log.warn({ problem }, 'clock skew detected');
    this.#logged = problem;
  }

  /** Whether a manager has sent its time. */
  get isSet(): boolean {
    return this.#originMs !== undefined;
  }

  /** This node's time until a manager has sent its own. */
  nowMs(): number {
    return this.#originMs === undefined ? Date.now() : this.#originMs + performance.now();
  }

  get problem(): DetectedProblem | undefined {
    return findSkew(Date.now() - this.nowMs());
  }
}
