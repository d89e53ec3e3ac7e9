import type { Core } from '../../../base/core.js';
import { nowMs } from '../../../base/io/driver.js';
import type { RaftInput, RaftMessage, RaftPersist, RaftReady } from '../core/types.js';

/**
 * A mere update of the commit index waits this long for the next entry. Sent alone, it and its reply would double the
 * messages of a client that writes one entry after the other.
 */
const COMMIT_DELAY_MS = 2;

/** Callbacks that carry out a `Ready`, listed in the order in which they are called. */
export interface RaftEffects {
  /** Called before inputs are stepped; may add inputs. */
  beforeStep(): void;
  /** Handles status and proposal results, before any message is sent: new members are then known to the transport. */
  onResults(ready: RaftReady): void;
  /** Queues messages until `flush`. */
  send(messages: readonly RaftMessage[]): void;
  flush(): void;
  persist(persist: RaftPersist): void;
  /** Handles the rest: committed entries, reads and snapshots. */
  apply(ready: RaftReady): void;
  /** Called when the core or a callback has thrown. The loop has stopped. */
  failed(error: unknown): void;
}

/**
 * Runs the core on the real clock, at most once per turn of the event loop: steps all inputs of the turn, then
 * carries out one `Ready`. Proposals of the same turn thus share a message per peer and a disk write, and a single
 * proposal is not delayed.
 */
export class RaftLoop {
  readonly #core: Core<RaftInput, RaftReady>;
  readonly #effects: RaftEffects;
  readonly #inputs: RaftInput[] = [];
  readonly #durable: RaftPersist[] = [];
  #scheduled = false;
  #running = false;
  #stopped = false;
  /** Updates of the commit index are queued. */
  #flushDeferred = false;
  #flushTimer: NodeJS.Timeout | undefined;
  #timer: NodeJS.Timeout | undefined;
  #timerMs = Number.POSITIVE_INFINITY;

  constructor(core: Core<RaftInput, RaftReady>, effects: RaftEffects) {
    this.#core = core;
    this.#effects = effects;
  }

  /** Steps `input` in the current or next turn. */
  input(input: RaftInput): void {
    this.#inputs.push(input);
    this.wake();
  }

  /** Reports that `persist` and all earlier writes are durable. */
  durable(persist: RaftPersist): void {
    this.#durable.push(persist);
    this.wake();
  }

  /** Sends the updates of the commit index that wait for the next entry. */
  flushDeferred(): void {
    if (!this.#flushDeferred || this.#stopped) return;
    this.#flushDeferred = false;
    this.#effects.flush();
  }

  /** Schedules a turn. */
  wake(): void {
    if (this.#scheduled || this.#running || this.#stopped) return;
    this.#scheduled = true;
    // Runs after pending socket and file events, so that a late timeout is not handled before messages that have
    // arrived.
    setImmediate(() => this.#turn());
  }

  /** No input is stepped, and no callback is called, after this. */
  stop(): void {
    this.#stopped = true;
    clearTimeout(this.#timer);
    clearTimeout(this.#flushTimer);
    this.#inputs.length = 0;
    this.#durable.length = 0;
  }

  #turn(): void {
    this.#scheduled = false;
    if (this.#stopped) return;
    this.#running = true;
    try {
      do this.#stepAll();
      while (!this.#stopped && this.#inputs.length + this.#durable.length > 0);
      this.#running = false;
      if (this.#stopped) return;
      this.#arm();
      if (!this.#flushDeferred) return;
      this.#flushTimer =
        this.#flushTimer?.refresh() ?? setTimeout(() => this.flushDeferred(), COMMIT_DELAY_MS);
    } catch (error) {
      this.stop();
      this.#effects.failed(error);
    }
  }

  #stepAll(): void {
    const now = nowMs();
    const durable = this.#durable.splice(0);
    const last = durable.at(-1);
    if (last !== undefined) this.#core.step({ kind: 'persisted', persistId: last.persistId }, now);
    for (const { messages } of durable) this.#effects.send(messages);
    this.#effects.beforeStep();
    for (const input of this.#inputs.splice(0)) this.#core.step(input, now);
    if ((this.#core.nextDeadlineMs() ?? Number.POSITIVE_INFINITY) <= now)
      this.#core.step({ kind: 'timeout' }, now);
    const ready = this.#core.takeReady();
    this.#effects.onResults(ready);
    this.#effects.send(ready.messages);
    this.#flush(ready.messages, durable);
    if (ready.persist !== undefined) this.#effects.persist(ready.persist);
    this.#effects.apply(ready);
  }

  #flush(messages: readonly RaftMessage[], durable: readonly RaftPersist[]): void {
    const urgent =
      durable.some((persist) => persist.messages.length > 0) || !messages.every(isCommitUpdate);
    if (urgent) {
      this.#flushDeferred = false;
      this.#effects.flush();
    } else if (messages.length > 0) this.#flushDeferred = true;
  }

  /** Keeps a timer that fires too early: deadlines usually move on before they expire. */
  #arm(): void {
    const deadlineMs = this.#core.nextDeadlineMs() ?? Number.POSITIVE_INFINITY;
    if (deadlineMs >= this.#timerMs || deadlineMs === Number.POSITIVE_INFINITY) return;
    clearTimeout(this.#timer);
    this.#timerMs = deadlineMs;
    this.#timer = setTimeout(
      () => {
        this.#timerMs = Number.POSITIVE_INFINITY;
        this.wake();
      },
      Math.max(0, Math.ceil(deadlineMs - nowMs())),
    );
  }
}

/** An append without entries only updates the commit index. */
function isCommitUpdate(message: RaftMessage): boolean {
  return message.kind === 'append' && message.entries.length === 0;
}

/** A periodic timer that reports how late it fires: the event loop was blocked, or the process did not run. */
export class Ticker {
  readonly #onTick: (lateMs: number) => void;
  #timer: NodeJS.Timeout | undefined;

  constructor(onTick: (lateMs: number) => void) {
    this.#onTick = onTick;
  }

  /** Also changes the interval. */
  start(intervalMs: number): void {
    this.stop();
    let lastMs = nowMs();
    this.#timer = setInterval(() => {
      const dueMs = lastMs + intervalMs;
      lastMs = nowMs();
      this.#onTick(lastMs - dueMs);
    }, intervalMs);
  }

  stop(): void {
    clearInterval(this.#timer);
  }
}
