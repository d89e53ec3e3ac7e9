import { nowMs } from '../../../base/io/driver.ts';
import type { Raft } from '../core/raft.ts';
import { SendBatcher } from '../core/send-batcher.ts';
import type { LogIndex, RaftInput, RaftMessage, RaftPersist, RaftReady } from '../core/types.ts';

/**
 * Delayed appends are sent when the loop has been idle for this long: the writes have ended, or the quorum has stalled.
 * A busy loop checks their deadlines in each turn, which is cheaper than setting a timer for each batch.
 */
const IDLE_FLUSH_MS = 4;
/** After this share of its interval, a tick joins any turn, which saves it a wake-up of its own. */
const EARLY_TICK_SHARE = 0.75;

/** Callbacks that carry out a `Ready`, listed in the order in which they are called. */
export interface RaftEffects {
  /** Called before inputs are stepped; may add inputs. */
  beforeStep(): void;
  /** Handles status and proposal results, before any message is sent: new members are then known to the transport. */
  onResults(ready: RaftReady): void;
  /** Queues a message until `flush`. */
  send(message: RaftMessage): void;
  flush(): void;
  persist(persist: RaftPersist): void;
  /** Handles the rest: committed entries, reads and snapshots. */
  apply(ready: RaftReady): void;
  /**
   * Called periodically; may add inputs.
   *
   * @param lateMs How overdue the turn is: the event loop was blocked, or the process did not run.
   */
  tick(lateMs: number): void;
  /** Called when the core or a callback has thrown. The loop has stopped. */
  failed(error: unknown): void;
}

/**
 * Runs the core on the real clock, at most once per turn of the event loop: steps all inputs of the turn, then
 * carries out one `Ready`. Proposals of the same turn thus share a message per peer and a disk write, and a single
 * proposal is not delayed.
 */
export class RaftLoop {
  readonly #core: Raft;
  readonly #effects: RaftEffects;
  readonly #batcher: SendBatcher;
  readonly #inputs: RaftInput[] = [];
  readonly #durable: RaftPersist[] = [];
  #appliedIndex: LogIndex = 0;
  #scheduled = false;
  #running = false;
  #stopped = false;
  #flushTimer: NodeJS.Timeout | undefined;
  #timer: NodeJS.Timeout | undefined;
  #timerMs = Number.POSITIVE_INFINITY;
  /** When the next turn is due. The timer may fire earlier. */
  #deadlineMs = Number.POSITIVE_INFINITY;
  #tickIntervalMs = Number.POSITIVE_INFINITY;
  #lastTickMs = nowMs();

  constructor(core: Raft, effects: RaftEffects) {
    this.#core = core;
    this.#effects = effects;
    this.#batcher = new SendBatcher(
      (follower) => core.isTrailing(follower),
      (message) => effects.send(message),
    );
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

  /** Records the state machine's progress. During a turn, this causes no further `Ready`. */
  applied(index: LogIndex): void {
    this.#appliedIndex = index;
    // Outside a turn, a snapshot may have been restored, and `apply` must run to accept the next one.
    this.wake();
  }

  /** Immediately sends the appends that `SendBatcher` is delaying. */
  flushDeferred(): void {
    if (this.#stopped) return;
    this.#batcher.release();
    this.#effects.flush();
  }

  /** Sets the longest time between two ticks. */
  setTickInterval(intervalMs: number): void {
    this.#tickIntervalMs = intervalMs;
    this.wake();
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
      if (this.#batcher.isEmpty) return;
      this.#flushTimer =
        this.#flushTimer?.refresh() ?? setTimeout(() => this.flushDeferred(), IDLE_FLUSH_MS);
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
    for (const { messages } of durable)
      for (const message of messages) this.#batcher.add(message, now);
    this.#core.step({ kind: 'applied', index: this.#appliedIndex }, now);
    this.#effects.beforeStep();
    for (const input of this.#inputs.splice(0)) this.#core.step(input, now);
    if ((this.#core.nextDeadlineMs() ?? Number.POSITIVE_INFINITY) <= now)
      this.#core.step({ kind: 'timeout' }, now);
    const ready = this.#core.takeReady();
    this.#effects.onResults(ready);
    for (const message of ready.messages) this.#batcher.add(message, now);
    this.#batcher.release(now);
    this.#effects.flush();
    if (ready.persist !== undefined) this.#effects.persist(ready.persist);
    this.#effects.apply(ready);
    if (now - this.#lastTickMs < EARLY_TICK_SHARE * this.#tickIntervalMs) return;
    this.#lastTickMs = now;
    this.#effects.tick(now - this.#deadlineMs);
  }

  /** Keeps a timer that fires too early: deadlines usually move on before they expire. */
  #arm(): void {
    this.#deadlineMs = Math.min(
      this.#core.nextDeadlineMs() ?? Number.POSITIVE_INFINITY,
      this.#lastTickMs + this.#tickIntervalMs,
    );
    if (this.#deadlineMs >= this.#timerMs) return;
    clearTimeout(this.#timer);
    this.#setTimer();
  }

  #setTimer(): void {
    this.#timerMs = this.#deadlineMs;
    // Node's timers count whole milliseconds, and fire up to one early: that would need a second wake-up.
    const delayMs = Math.max(0, Math.ceil(this.#deadlineMs - nowMs()) + 1);
    this.#timer = setTimeout(this.#onTimer, delayMs);
  }

  readonly #onTimer = (): void => {
    this.#timerMs = Number.POSITIVE_INFINITY;
    if (nowMs() < this.#deadlineMs) this.#setTimer();
    else this.wake();
  };
}
