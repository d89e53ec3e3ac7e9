import { performance } from 'node:perf_hooks';
import type { Core } from '../core.ts';

/** Monotonic clock in milliseconds, for the `nowMs` of cores. */
export function nowMs(): number {
  return performance.now();
}

/**
 * Runs a core on the real clock: steps it with inputs and timeouts, and passes each `Ready` to `perform`, synchronously
 * and in order. Inputs from within `perform` are queued.
 */
export class CoreDriver<Input, Ready> {
  readonly #core: Core<Input | { readonly kind: 'timeout' }, Ready>;
  readonly #perform: (ready: Ready) => void;
  readonly #now: () => number;
  readonly #queue: (Input | { readonly kind: 'timeout' })[] = [];
  #running = false;
  #stopped = false;
  #timer: NodeJS.Timeout | undefined;
  #timerMs: number | undefined;

  /** @param now Monotonic clock in milliseconds. */
  constructor(
    core: Core<Input | { readonly kind: 'timeout' }, Ready>,
    perform: (ready: Ready) => void,
    now: () => number = nowMs,
  ) {
    this.#core = core;
    this.#perform = perform;
    this.#now = now;
  }

  /** Performs the initial effects of the core and schedules its first deadline. */
  start(): void {
    this.input({ kind: 'timeout' });
  }

  /** Steps the core and performs its effects. Reentrant calls are queued and handled in order. */
  input(input: Input | { readonly kind: 'timeout' }): void {
    if (this.#stopped) return;
    this.#queue.push(input);
    if (this.#running) return;
    this.#running = true;
    try {
      for (let next = this.#queue.shift(); next !== undefined; next = this.#queue.shift()) {
        this.#core.step(next, this.#now());
        this.#perform(this.#core.takeReady());
      }
    } finally {
      this.#running = false;
      // The core's timers go on after an effect has failed, as for lack of a file descriptor.
      this.#schedule();
    }
  }

  /** No steps or effects follow. */
  stop(): void {
    this.#stopped = true;
    clearTimeout(this.#timer);
  }

  #schedule(): void {
    const deadlineMs = this.#core.nextDeadlineMs();
    if (deadlineMs === this.#timerMs) return;
    clearTimeout(this.#timer);
    this.#timerMs = deadlineMs;
    if (this.#stopped || deadlineMs === undefined) return;
    // Node's timers count whole milliseconds, and fire up to one early: that would need a second wake-up.
    const delayMs = Math.max(0, Math.ceil(deadlineMs - this.#now()) + 1);
    this.#timer = setTimeout(
      () => {
        this.#timerMs = undefined;
        this.input({ kind: 'timeout' });
      },
      Math.min(delayMs, 0x7fff_ffff),
    );
  }
}
