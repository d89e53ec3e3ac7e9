import type { RaftPersist } from '../core/types.ts';
import type { RaftStorage, StorageFailure } from './storage/storage.ts';

/** Retry interval while the disk is full. */
const PROBE_MS = 500;

export interface PersistQueueConfig {
  readonly storage: RaftStorage;
  /** Called for each write in order, when it is durable. */
  readonly onDurable: (persist: RaftPersist) => void;
  /** Called with true when the disk becomes full, and with false once writing continues. */
  readonly onFull: (full: boolean) => void;
  /** Called when the disk failed: the node must stop. */
  readonly onFailed: (error: Error) => void;
}

interface Pending {
  readonly persist: RaftPersist;
  state: 'waiting' | 'writing' | 'durable';
}

/**
 * Writes of the core to storage, in order. While the disk is full they are kept, and the oldest one is retried: later
 * writes depend on it.
 */
export class PersistQueue {
  readonly #config: PersistQueueConfig;
  readonly #pending: Pending[] = [];
  #full = false;
  #probe: NodeJS.Timeout | undefined;
  #stopped = false;

  constructor(config: PersistQueueConfig) {
    this.#config = config;
  }

  get full(): boolean {
    return this.#full;
  }

  /** A write that resets the log is not durable yet. */
  get resetting(): boolean {
    return this.#pending.some(({ persist }) => persist.reset !== undefined);
  }

  write(persist: RaftPersist): void {
    if (this.#stopped) return;
    if (isEmpty(persist)) {
      this.#queueMessages(persist);
      return;
    }
    const pending: Pending = { persist, state: 'waiting' };
    this.#pending.push(pending);
    if (!this.#full) this.#submit(pending);
  }

  /** No callbacks after this. */
  stop(): void {
    this.#stopped = true;
    clearTimeout(this.#probe);
  }

  /** Queues messages that are sent once all earlier writes are durable. */
  #queueMessages(persist: RaftPersist): void {
    const last = this.#pending.at(-1);
    if (last === undefined) {
      this.#config.onDurable(persist);
      return;
    }
    // While the disk is full, keep only the latest: raft tolerates lost replies, and the queue stays bounded.
    if (this.#full && isEmpty(last.persist)) this.#pending.pop();
    this.#pending.push({ persist, state: 'durable' });
  }

  #submit(pending: Pending): void {
    pending.state = 'writing';
    const { entries, reset, hardState } = pending.persist;
    this.#config.storage.write({ entries, reset, hardState }, (failure) =>
      this.#onWritten(pending, failure),
    );
  }

  #onWritten(pending: Pending, failure: StorageFailure | undefined): void {
    if (this.#stopped) return;
    if (failure?.kind === 'failed') {
      this.stop();
      this.#config.onFailed(failure.error);
    } else if (failure?.kind === 'full') this.#onFull(pending);
    else this.#onDurable(pending);
  }

  #onFull(pending: Pending): void {
    pending.state = 'waiting';
    this.#probe ??= setTimeout(() => {
      this.#probe = undefined;
      const oldest = this.#pending.find(({ state }) => state === 'waiting');
      if (oldest !== undefined) this.#submit(oldest);
    }, PROBE_MS);
    if (this.#full) return;
    this.#full = true;
    this.#config.onFull(true);
  }

  #onDurable(pending: Pending): void {
    pending.state = 'durable';
    const durable = this.#pending.findIndex(({ state }) => state !== 'durable');
    const released = this.#pending.splice(0, durable < 0 ? this.#pending.length : durable);
    for (const { persist } of released) this.#config.onDurable(persist);
    // While the disk is full, only the retried write is in flight.
    if (!this.#full || this.#stopped) return;
    this.#full = false;
    for (const waiting of this.#pending) if (waiting.state === 'waiting') this.#submit(waiting);
    this.#config.onFull(false);
  }
}

function isEmpty({ entries, reset, hardState }: RaftPersist): boolean {
  return entries.length === 0 && reset === undefined && hardState === undefined;
}
