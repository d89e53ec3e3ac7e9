import { nowMs } from '../../../base/io/driver.ts';
import type { Logger } from '../../../base/logger.ts';
import { closedError } from '../core/errors.ts';
import type { LogIndex, SnapshotMeta } from '../core/types.ts';
import type { Applier, StateMachine } from './applier.ts';
import type { RaftStorage } from './storage/storage.ts';

/** Time after which encoding yields to the event loop. */
const SLICE_MS = 5;
/** After a snapshot that took `n` ms, the next one starts `PAUSE_FACTOR * n` ms later at the earliest. */
const PAUSE_FACTOR = 10;
/** Skip that pause if the log has grown to this many times the size that triggers a snapshot. */
const OVERDUE_FACTOR = 10;
/** Delay after a failure, usually a full disk. */
const RETRY_MS = 5_000;

export interface SnapshotterConfig {
  readonly machine: StateMachine;
  readonly applier: Applier;
  readonly storage: RaftStorage;
  readonly log: Logger;
  /** Entries, or bytes of entries, since the last snapshot that trigger the next one. */
  readonly snapshotEntries: () => number;
  readonly snapshotBytes: number;
  /** Index of the latest snapshot at the start. */
  readonly lastIndex: LogIndex;
  /** Called when a snapshot is durable. */
  readonly onSaved: (meta: SnapshotMeta) => void;
}

/**
 * Takes snapshots of the state machine in the background: captures the state at once, encodes and writes it in
 * slices.
 */
export class Snapshotter {
  readonly #config: SnapshotterConfig;
  readonly #stats = { saved: 0, failed: 0, lastIndex: 0, lastDurationMs: 0 };
  #lastBytes = 0;
  #notBeforeMs = 0;
  /** Consecutive failures. */
  #failures = 0;
  #running: Promise<SnapshotMeta> | undefined;
  #next: Promise<SnapshotMeta> | undefined;
  #stopped = false;

  constructor(config: SnapshotterConfig) {
    this.#config = config;
    this.#stats.lastIndex = config.lastIndex;
  }

  stats() {
    return { ...this.#stats };
  }

  /** Takes a snapshot if one is due. To be called after applying entries. */
  poll(): void {
    const { applier, snapshotEntries, snapshotBytes, log } = this.#config;
    const size = Math.max(
      (applier.appliedIndex - this.#stats.lastIndex) / snapshotEntries(),
      (applier.appliedBytes - this.#lastBytes) / snapshotBytes,
    );
    if (size < 1 || this.#running !== undefined || this.#stopped) return;
    const overdue = size >= OVERDUE_FACTOR && this.#failures === 0;
    if (!overdue && nowMs() < this.#notBeforeMs) return;
    this.take().catch((error: unknown) => {
      if (!this.#stopped) log.warn({ err: error }, 'snapshot not taken, will retry');
    });
  }

  /** A snapshot of the leader was restored: the log now starts after it. */
  onRestored(meta: SnapshotMeta): void {
    this.#stats.lastIndex = Math.max(this.#stats.lastIndex, meta.index);
    this.#lastBytes = this.#config.applier.appliedBytes;
  }

  /** Takes a snapshot that starts after this call. @throws RaftError RAFT_CLOSED, or an error of the storage. */
  take(): Promise<SnapshotMeta> {
    if (this.#stopped) return Promise.reject(closedError());
    if (this.#running === undefined) return this.#start();
    this.#next ??= this.#running
      .catch(() => {})
      .then(() => {
        this.#next = undefined;
        return this.take();
      });
    return this.#next;
  }

  /** Resolves when no write is in progress. */
  async stop(): Promise<void> {
    this.#stopped = true;
    await this.#running?.catch(() => {});
  }

  #start(): Promise<SnapshotMeta> {
    this.#running = this.#save().finally(() => {
      this.#running = undefined;
    });
    return this.#running;
  }

  async #save(): Promise<SnapshotMeta> {
    const { applier, machine, storage, onSaved } = this.#config;
    const { meta, appliedBytes } = applier;
    // Nothing is applied yet.
    if (meta.index === 0) return meta;
    const startMs = nowMs();
    const capture = machine.capture();
    try {
      await storage.saveSnapshot(meta, this.#paced(capture));
    } catch (error) {
      this.#stats.failed++;
      this.#failures++;
      this.#notBeforeMs = nowMs() + RETRY_MS;
      throw error;
    }
    if (this.#stopped) throw closedError();
    this.#stats.saved++;
    this.#failures = 0;
    this.#stats.lastDurationMs = nowMs() - startMs;
    this.#notBeforeMs = nowMs() + PAUSE_FACTOR * this.#stats.lastDurationMs;
    this.#stats.lastIndex = Math.max(this.#stats.lastIndex, meta.index);
    this.#lastBytes = Math.max(this.#lastBytes, appliedBytes);
    onSaved(meta);
    return meta;
  }

  async *#paced(capture: Iterable<Uint8Array>): AsyncIterable<Uint8Array> {
    let sinceMs = nowMs();
    for (const chunk of capture) {
      yield chunk;
      if (this.#stopped) throw closedError();
      if (nowMs() - sinceMs < SLICE_MS) continue;
      await new Promise((resolve) => setImmediate(resolve));
      sinceMs = nowMs();
    }
  }
}
