import { Scheduler } from '../raft/scheduler.ts';

/** A process that timers belong to. */
export interface Process {
  readonly id?: string;
  /** Wraps one event, with the promises that it settles. @returns Is called when they have run. */
  onEvent?(): () => void;
}

const EPOCH_MS = 1_800_000_000_000;
const nextTurn = setImmediate;

class Timer {
  #generation = 0;
  readonly #schedule: (act: () => void) => void;
  readonly #run: () => void;
  readonly #repeats: boolean;

  constructor(schedule: (act: () => void) => void, run: () => void, repeats: boolean) {
    this.#schedule = schedule;
    this.#run = run;
    this.#repeats = repeats;
    this.refresh();
  }

  refresh(): this {
    const generation = ++this.#generation;
    this.#schedule(() => {
      if (generation !== this.#generation) return;
      if (this.#repeats) this.refresh();
      this.#run();
    });
    return this;
  }

  cancel(): void {
    this.#generation++;
  }

  [Symbol.dispose](): void {
    this.cancel();
  }

  unref(): this {
    return this;
  }
}

/**
 * Replaces the timers and clocks of this thread, so that the shells around the cores run unchanged on virtual time. A
 * timer belongs to the process whose event has set it.
 */
export class VirtualTime {
  readonly #scheduler = new Scheduler(Number.POSITIVE_INFINITY);
  readonly #restore: () => void;
  #current: Process = {};
  #done: (() => void) | undefined;

  constructor(epochMs = EPOCH_MS) {
    const timer = (repeats: boolean) => (run: () => void, ms: number) => {
      const process = this.#current;
      return new Timer((act) => this.after(Math.max(1, ms), process, act), run, repeats);
    };
    const clearReal = clearTimeout;
    const clear = (one?: Timer | NodeJS.Timeout) =>
      one instanceof Timer ? one.cancel() : clearReal(one);
    const fakes = {
      setTimeout: timer(false),
      setInterval: timer(true),
      setImmediate: (run: () => void) =>
        new Timer((act) => this.after(0, this.#current, act), run, false),
      clearTimeout: clear,
      clearInterval: clear,
      clearImmediate: clear,
    };
    const real = Object.keys(fakes).map((name) => [name, Reflect.get(globalThis, name)]);
    const { now } = Date;
    Object.assign(globalThis, fakes);
    performance.now = () => this.nowMs;
    Date.now = () => epochMs + Math.floor(this.nowMs);
    this.#restore = () => {
      Object.assign(globalThis, Object.fromEntries(real));
      Reflect.deleteProperty(performance, 'now');
      Date.now = now;
    };
  }

  get nowMs(): number {
    return this.#scheduler.nowMs;
  }

  after(delayMs: number, process: Process, act: () => void): void {
    this.#scheduler.after(delayMs, () => {
      this.#current = process;
      this.#done = process.onEvent?.();
      act();
    });
  }

  /** Looks at `isDone` every 50 ms. @returns The time until it held; NaN if it did not. */
  async run(forMs: number, isDone = () => false): Promise<number> {
    const startMs = this.nowMs;
    while (!isDone()) {
      if (this.nowMs >= startMs + forMs) return Number.NaN;
      await this.advance(50);
    }
    return this.nowMs - startMs;
  }

  /** Runs the timers that become due within `ms`. */
  async advance(ms: number): Promise<void> {
    const untilMs = this.nowMs + ms;
    while (this.#scheduler.step(untilMs)) {
      await new Promise((resolve) => nextTurn(resolve));
      this.#done?.();
    }
  }

  /** Advances the clock without running timers; those that became due run late. */
  stall(ms: number): void {
    this.#scheduler.nowMs += ms;
  }

  close(): void {
    this.#restore();
  }
}
