import { assert } from '../../../base/assert.ts';
import { nowMs } from '../../../base/io/driver.ts';
import { RaftError } from '../core/errors.ts';
import type { LogEntry, LogIndex, Membership, SnapshotMeta, Term } from '../core/types.ts';
import { decodeMembers } from '../wire/members.ts';
import type { RaftStorage } from './storage/storage.ts';

/** Time after which applying yields to the event loop. */
const SLICE_MS = 10;
/** Number of entries between checks of the clock. */
const SLICE_ENTRIES = 16;
/** Read size while restoring a snapshot. */
const READ_BYTES_MAX = 1 << 20;

/** The replicated application. Must be deterministic: every member applies the same entries. */
export interface StateMachine {
  /**
   * Called in index order, once per entry; skips entries covered by a restored snapshot. The result is returned to the
   * proposer. Must not throw.
   */
  apply(entry: {
    readonly index: LogIndex;
    readonly term: Term;
    readonly data: Uint8Array;
  }): unknown;
  /** Called after a batch of entries, to notify watchers. */
  applied?(index: LogIndex): void;
  /** Captures the current state synchronously. The chunks are encoded later, while further entries are applied. */
  capture(): Iterable<Uint8Array>;
  restore(data: Uint8Array, meta: SnapshotMeta): void;
}

export interface ApplierConfig {
  readonly machine: StateMachine;
  readonly storage: RaftStorage;
  /** Snapshot from which the state machine was restored at the start. */
  readonly snapshot: SnapshotMeta;
  /** Last entry before those that the core will deliver. */
  readonly deliveredIndex: LogIndex;
  /** Called for each entry. @param result `undefined` unless the entry is a command. */
  readonly onApplied: (entry: LogEntry, result: unknown) => void;
  readonly onRestored: (meta: SnapshotMeta) => void;
  /** Called after a batch of entries, or a restored snapshot. */
  readonly onProgress: () => void;
  readonly onFailed: (error: unknown) => void;
}

type Work =
  | { readonly kind: 'entries'; readonly entries: readonly LogEntry[] }
  | { readonly kind: 'restore'; readonly meta: SnapshotMeta };

/** Applies committed entries and received snapshots to the state machine, in order, without blocking the event loop. */
export class Applier {
  readonly #config: ApplierConfig;
  readonly #work: Work[] = [];
  /** Last entry delivered by the core. A restored snapshot may be ahead of it. */
  #deliveredIndex: LogIndex;
  /** Number of applied entries of `#work[0]`. */
  #done = 0;
  #appliedIndex: LogIndex;
  #appliedTerm: Term;
  #members: Membership;
  #bytes = 0;
  #busy = false;
  #stopped = false;

  constructor(config: ApplierConfig) {
    this.#config = config;
    this.#deliveredIndex = config.deliveredIndex;
    this.#appliedIndex = config.snapshot.index;
    this.#appliedTerm = config.snapshot.term;
    this.#members = config.snapshot.members;
  }

  get appliedIndex(): LogIndex {
    return this.#appliedIndex;
  }

  /** Applied index to report to the core: at most what the core has delivered. */
  get reportedIndex(): LogIndex {
    return Math.min(this.#appliedIndex, this.#deliveredIndex);
  }

  /** Position and membership of the current state, for a snapshot of it. */
  get meta(): SnapshotMeta {
    return { index: this.#appliedIndex, term: this.#appliedTerm, members: this.#members };
  }

  /** A snapshot is waiting to be restored, or being restored. */
  get restoring(): boolean {
    return this.#work.some(({ kind }) => kind === 'restore');
  }

  /** Bytes of entries applied since the start. */
  get appliedBytes(): number {
    return this.#bytes;
  }

  apply(entries: readonly LogEntry[]): void {
    const last = entries.at(-1);
    if (last === undefined) return;
    this.#deliveredIndex = last.index;
    this.#work.push({ kind: 'entries', entries });
    this.#run();
  }

  /** The storage must have this snapshot, or a newer one. */
  restore(meta: SnapshotMeta): void {
    this.#deliveredIndex = meta.index;
    this.#work.push({ kind: 'restore', meta });
    this.#run();
  }

  stop(): void {
    this.#stopped = true;
  }

  #run(): void {
    if (this.#busy || this.#stopped) return;
    try {
      this.#applyBatch();
    } catch (error) {
      this.#fail(error);
    }
  }

  #fail(error: unknown): void {
    this.#stopped = true;
    this.#config.onFailed(error);
  }

  /** Applies entries for up to `SLICE_MS`, then continues in the next turn of the event loop. */
  #applyBatch(): void {
    const untilMs = nowMs() + SLICE_MS;
    for (let work = this.#work[0]; work !== undefined; work = this.#work[0]) {
      if (work.kind === 'restore') {
        this.#busy = true;
        void this.#restore(work.meta);
        return;
      }
      if (!this.#applySlice(work.entries, untilMs)) {
        this.#busy = true;
        setImmediate(() => {
          this.#busy = false;
          this.#run();
        });
        break;
      }
      this.#work.shift();
      this.#done = 0;
    }
    this.#report();
  }

  /** @returns False if the time is up. */
  #applySlice(entries: readonly LogEntry[], untilMs: number): boolean {
    while (this.#done < entries.length) {
      const stop = Math.min(this.#done + SLICE_ENTRIES, entries.length);
      while (this.#done < stop) this.#applyOne(entries[this.#done++] as LogEntry);
      if (this.#done < entries.length && nowMs() > untilMs) return false;
    }
    return true;
  }

  #applyOne(entry: LogEntry): void {
    // The restored snapshot was newer than the requested one.
    if (entry.index <= this.#appliedIndex) return;
    assert(entry.index === this.#appliedIndex + 1, 'entries are applied in order');
    const { machine, onApplied } = this.#config;
    let result: unknown;
    if (entry.kind === 'command') result = machine.apply(entry);
    else if (entry.kind === 'members') {
      const members = decodeMembers(entry.data);
      assert(members !== undefined, 'committed membership is valid');
      this.#members = members;
    }
    this.#appliedIndex = entry.index;
    this.#appliedTerm = entry.term;
    this.#bytes += entry.data.length;
    onApplied(entry, result);
  }

  #report(): void {
    this.#config.machine.applied?.(this.#appliedIndex);
    this.#config.onProgress();
  }

  async #restore(requested: SnapshotMeta): Promise<void> {
    try {
      if (requested.index > this.#appliedIndex) {
        const { meta, data } = await readSnapshot(this.#config.storage, requested);
        if (this.#stopped) return;
        this.#config.machine.restore(data, meta);
        this.#appliedIndex = meta.index;
        this.#appliedTerm = meta.term;
        this.#members = meta.members;
        this.#config.onRestored(meta);
      }
      this.#busy = false;
      this.#work.shift();
      this.#report();
      this.#run();
    } catch (error) {
      this.#fail(error);
    }
  }
}

/**
 * Reads the latest snapshot, which must be at least as new as `requested`.
 *
 * @throws RaftError RAFT_SNAPSHOT_MISSING; RaftStorageError if the snapshot is damaged.
 */
export async function readSnapshot(
  storage: RaftStorage,
  requested: SnapshotMeta,
): Promise<{ readonly meta: SnapshotMeta; readonly data: Uint8Array }> {
  const reader = await storage.openSnapshot();
  try {
    if (reader === undefined || reader.meta.index < requested.index) {
      const damage = `the snapshot at index ${requested.index} is missing`;
      throw new RaftError(
        { code: 'RAFT_SNAPSHOT_MISSING', damage },
        `${damage}; restore the data folder of this manager from a backup`,
      );
    }
    const data = new Uint8Array(reader.sizeBytes);
    for (let at = 0; at < data.length;) {
      const chunk = await reader.read(at, READ_BYTES_MAX);
      assert(chunk.length > 0, 'snapshot has its announced size');
      data.set(chunk, at);
      at += chunk.length;
    }
    return { meta: reader.meta, data };
  } finally {
    await reader?.close();
  }
}
