const TIMER_MS_MAX = 0x7fff_ffff;

/**
 * Limits the time of operations that wait for each other, here or in another process. An operation's time begins anew
 * whenever an earlier one ends. So a long queue that moves fails nothing, and an operation that hangs fails also while
 * later ones pass it.
 */
export class QueueLimits {
  /** The oldest operation comes first. Each has a function that restarts its time. */
  readonly #running = new Set<() => void>();

  /**
   * @param limitMs `undefined`: the operation has no limit, but later ones may wait for it.
   * @param operation Its signal aborts at the limit.
   */
  async run<Result>(
    limitMs: number | undefined,
    operation: (late: AbortSignal) => Promise<Result>,
  ): Promise<Result> {
    const late = new AbortController();
    let timer: NodeJS.Timeout | undefined;
    const restart = () => {
      clearTimeout(timer);
      if (limitMs === undefined) return;
      timer = setTimeout(() => late.abort(), Math.min(Math.ceil(limitMs), TIMER_MS_MAX));
    };
    restart();
    this.#running.add(restart);
    try {
      return await operation(late.signal);
    } finally {
      clearTimeout(timer);
      // A timeout is no progress: behind a queue that stands still, each operation would wait for one more limit.
      if (!late.signal.aborted) this.#restartAfter(restart);
      this.#running.delete(restart);
    }
  }

  #restartAfter(ended: () => void): void {
    let isLater = false;
    for (const restart of this.#running) {
      if (isLater) restart();
      isLater ||= restart === ended;
    }
  }
}
