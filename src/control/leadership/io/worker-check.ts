import { backoffMs } from '../../../base/backoff.ts';

/** The pause between checks doubles from the first value to the second, for as long as the result stays the same. */
const PAUSE_FIRST_MS = 4_000;
const PAUSE_MS_MAX = 300_000;
/** The limit while checks fail, so that the reported problem ends soon after the repair. */
const FAILING_PAUSE_MS_MAX = 30_000;
/** One check asks workers in turn until one reaches this manager, and at most this many. */
const WITNESSES_MAX = 4;
const FAILED_CHECKS_MIN = 2;

/** The session of a trusted worker that is ready. */
export interface WorkerSession {
  readonly nodeId: string;
  /** The Raft ID of its manager. */
  readonly manager: number;
  /** The worker understands the request to dial this manager, and its link is not metered. */
  readonly canWitness: boolean;
}

/**
 * Finds out whether any worker reaches this manager. A session with it proves that at no cost. Without one, it has to
 * ask, because workers keep their manager, and may never have tried this one.
 */
export class WorkerCheck {
  readonly #ask: (witness: WorkerSession) => Promise<boolean | undefined>;
  /** Replaced by `reset`, which discards the result of a check in progress. */
  #run: { dueMs: number; pauseMs: number; failures: number } | undefined;
  #cursor = 0;
  #sessions: readonly WorkerSession[] = [];
  #isWanted = true;

  /** @param ask Resolves to whether the worker could dial this manager, or to `undefined` without a response. */
  constructor(ask: (witness: WorkerSession) => Promise<boolean | undefined>) {
    this.#ask = ask;
  }

  get isUnreached(): boolean {
    return (this.#run?.failures ?? 0) >= FAILED_CHECKS_MIN;
  }

  reset(): void {
    this.#run = undefined;
    this.request();
  }

  /** Makes the next check take place when it is due. Without a request, only a failure or a moved session does. */
  request(): void {
    this.#isWanted = true;
  }

  /** Call this regularly. */
  step(self: number, sessions: readonly WorkerSession[], nowMs: number): void {
    const before = this.#sessions;
    this.#sessions = sessions;
    if (sessions !== before && sessions.some(({ manager }, at) => manager !== before[at]?.manager))
      this.request();
    if (sessions.length === 0 || sessions.some(({ manager }) => manager === self)) {
      this.reset();
      return;
    }
    this.#run ??= { dueMs: nowMs + PAUSE_FIRST_MS, pauseMs: PAUSE_FIRST_MS, failures: 0 };
    const run = this.#run;
    if (nowMs < run.dueMs || !(this.#isWanted || run.failures > 0)) return;
    this.#isWanted = false;
    run.dueMs = Number.POSITIVE_INFINITY;
    void this.#fails(sessions.filter(({ canWitness }) => canWitness)).then((hasFailed) => {
      const isChange = hasFailed !== run.failures > 0;
      run.failures = hasFailed ? run.failures + 1 : 0;
      const maxMs = hasFailed ? FAILING_PAUSE_MS_MAX : PAUSE_MS_MAX;
      run.pauseMs = isChange ? PAUSE_FIRST_MS : backoffMs(run.pauseMs, 1, maxMs);
      run.dueMs = performance.now() + run.pauseMs;
    });
  }

  /** Resolves to true if each witness has failed to dial this manager. One that is silent may be about to move there. */
  async #fails(witnesses: readonly WorkerSession[]): Promise<boolean> {
    for (let left = Math.min(WITNESSES_MAX, witnesses.length); left > 0; left--) {
      const witness = witnesses[this.#cursor % witnesses.length];
      const isReached = witness && (await this.#ask(witness));
      // The next check begins with a worker that has reached this manager.
      if (isReached !== true) this.#cursor++;
      if (isReached !== false) return false;
    }
    return witnesses.length > 0;
  }
}
