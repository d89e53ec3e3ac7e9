import { assert } from '../../../../base/assert.ts';
import { toError } from '../../../../base/error.ts';
import { quantileOf } from '../../../../base/quantile.ts';
import type { LogState } from '../../core/wal-recovery.ts';
import { entriesBytes } from '../../wire/entry.ts';
import { encodeWalRecords, type WalHead, type WalRecord } from '../../wire/wal-record.ts';
import type { KeySource } from './encryption.ts';
import { isSpaceError } from './files.ts';
import type { StorageFailure, StorageWrite } from './storage.ts';
import { type SegmentPool, type Spare, WalSegment } from './wal-segment.ts';

/** Largest flush of several writes. A single write may be larger. */
const FLUSH_BYTES_MAX = 1024 * 1024;
/**
 * Space at the end of a segment, at most an eighth of it, reserved for hard state while no next segment can be
 * allocated: with a full disk, a manager can still vote.
 */
const RESERVE_BYTES = 256 * 1024;
const FLUSH_SAMPLES = 256;

interface Queued {
  readonly write: StorageWrite;
  readonly durable: (failure?: StorageFailure) => void;
}

/** A segment that is no longer written. */
export interface ClosedSegment {
  readonly sequence: number;
  readonly path: string;
  readonly sizeBytes: number;
  readonly keyId: string;
  /** Largest index of its entries; 0 if they are void. */
  readonly lastIndex: number;
}

export interface WalWriterConfig {
  readonly pool: SegmentPool;
  readonly keys: KeySource;
  readonly segmentBytes: number;
  /** End of the recovered log. */
  readonly state: LogState;
  /** The log restarts with the first segment written. */
  readonly isReset: boolean;
  /** Number of the next segment. */
  readonly sequence: number;
  readonly link: number;
  /** Interval of checks for free space while the disk is full. */
  readonly spaceRetryMs: number;
  /** Called with false when the disk becomes full, and with true when it has space again. */
  readonly onDiskSpace: (free: boolean) => void;
  readonly onClosed: (segment: ClosedSegment) => void;
  /** The log restarted in segment `sequence`: earlier segments are void. */
  readonly onReset: (sequence: number) => void;
}

/** Group commit: writes queued during a flush share the next one. A flush writes one frame. */
export class WalWriter {
  readonly #config: WalWriterConfig;
  readonly #reserveBytes: number;
  /** The durations of the last flushes. */
  readonly #flushMs = new Float64Array(FLUSH_SAMPLES);
  readonly #queue: Queued[] = [];
  #running: Promise<void> | undefined;
  #closed = false;
  #state: LogState;
  /** End of the log after all queued writes. */
  #queuedIndex: number;
  #isReset: boolean;
  #segment: WalSegment | undefined;
  /** Key of a segment that is being created. */
  #nextKeyId: string | undefined;
  #segmentLastIndex = 0;
  #sequence: number;
  readonly #link: number;
  #failure: StorageFailure | undefined;
  #full = false;
  #retry: NodeJS.Timeout | undefined;
  #flushes = 0;
  #entriesWritten = 0;

  constructor(config: WalWriterConfig) {
    this.#config = config;
    this.#reserveBytes = Math.min(RESERVE_BYTES, Math.floor(config.segmentBytes / 8));
    this.#state = config.state;
    this.#queuedIndex = config.state.lastIndex;
    this.#isReset = config.isReset;
    this.#sequence = config.sequence;
    this.#link = config.link;
  }

  /** Returns `undefined` before the first write. */
  get segment(): WalSegment | undefined {
    return this.#segment;
  }

  /** Keys of the current segment, and of one being created. */
  keyIds(): string[] {
    return [this.#segment?.keyId, this.#nextKeyId].filter((id) => id !== undefined);
  }

  counters() {
    const sorted = this.#flushMs.slice(0, this.#flushes).sort();
    return {
      flushes: this.#flushes,
      entriesWritten: this.#entriesWritten,
      flushMsP50: quantileOf(sorted, 0.5),
      flushMsMax: quantileOf(sorted, 1),
      full: this.#full,
    };
  }

  write(write: StorageWrite, durable: (failure?: StorageFailure) => void): void {
    assert(!this.#closed, 'no write after close');
    if (this.#failure === undefined) this.#check(write);
    this.#queue.push({ write, durable });
    // Lets other writes of this turn join the batch.
    this.#running ??= Promise.resolve().then(() => this.#run());
  }

  /** Writes the head of a new log: an empty folder then means that the log was never opened. */
  writeHead(): Promise<StorageFailure | undefined> {
    return this.#flush([]);
  }

  async close(): Promise<void> {
    if (this.#running) await this.#running;
    this.#closed = true;
    clearTimeout(this.#retry);
    await this.#config.pool.close();
    await this.#segment?.close();
  }

  #check({ entries, reset, hardState }: StorageWrite): void {
    if (reset !== undefined) this.#queuedIndex = reset.index;
    const [first] = entries;
    if (first !== undefined) {
      assert(first.index <= this.#queuedIndex + 1, 'entries are contiguous');
      this.#queuedIndex = first.index + entries.length - 1;
    }
    if (hardState !== undefined)
      assert(hardState.commitIndex <= this.#queuedIndex, 'committed entries are in the log');
  }

  async #run(): Promise<void> {
    while (this.#queue.length > 0) {
      const batch = this.#takeBatch();
      const failure = this.#failure ?? (await this.#flush(batch));
      if (failure !== undefined) {
        // Later writes depend on the failed one.
        batch.push(...this.#queue.splice(0));
        this.#queuedIndex = this.#state.lastIndex;
      }
      for (const { durable } of batch) durable(failure);
    }
    this.#running = undefined;
  }

  /** A write with `reset` starts a batch, because it starts a segment. */
  #takeBatch(): Queued[] {
    let count = 0;
    let sizeBytes = 0;
    for (const { write } of this.#queue) {
      sizeBytes += entriesBytes(write.entries);
      const fits = write.reset === undefined && sizeBytes <= FLUSH_BYTES_MAX;
      if (count > 0 && !fits) break;
      count++;
    }
    return this.#queue.splice(0, count);
  }

  async #flush(batch: readonly Queued[]): Promise<StorageFailure | undefined> {
    const startMs = performance.now();
    const reset = batch[0]?.write.reset;
    let state = this.#state;
    if (reset !== undefined)
      state = { ...state, base: reset, lastIndex: reset.index, lastTerm: reset.term };
    const startState = state;
    const records: WalRecord[] = [];
    for (const { write } of batch) {
      state = stateAfter(state, write);
      const { hardState, entries } = write;
      if (hardState !== undefined) records.push({ kind: 'hard_state', hardState });
      if (entries.length > 0) records.push({ kind: 'entries', entries });
    }
    if (records.length === 0 && reset === undefined && batch.length > 0) return undefined;
    try {
      const isReset = this.#isReset || reset !== undefined;
      const content = encodeWalRecords(records);
      if (!(await this.#append(content, startState, isReset, isHardStateOnly(batch))))
        return this.#onFull();
    } catch (error) {
      if (isSpaceError(error)) return this.#onFull();
      this.#failure = { kind: 'failed', error: toError(error) };
      return this.#failure;
    }
    this.#state = state;
    for (const { write } of batch) {
      const end = write.entries[write.entries.length - 1]?.index ?? 0;
      this.#segmentLastIndex = Math.max(this.#segmentLastIndex, end);
      this.#entriesWritten += write.entries.length;
    }
    this.#flushMs[this.#flushes++ % FLUSH_SAMPLES] = performance.now() - startMs;
    return undefined;
  }

  /** @returns False if the disk is full. */
  async #append(
    content: Uint8Array,
    state: LogState,
    isReset: boolean,
    hardStateOnly: boolean,
  ): Promise<boolean> {
    const { pool, keys } = this.#config;
    const current = this.#segment;
    const key = keys.currentKey();
    const usable = current !== undefined && !isReset;
    const fits = current?.hasSpace(content.length, hardStateOnly ? 0 : this.#reserveBytes) === true;
    if (usable && fits && current.keyId === key.id) {
      await current.append([content]);
      return true;
    }
    this.#nextKeyId = key.id;
    const spare = await this.#takeSpare();
    if (spare === undefined) {
      if (!usable || !hardStateOnly || !fits) return false;
      await current.append([content]);
      return true;
    }
    const next = new WalSegment(spare, key, current?.endCrc ?? this.#link);
    const { hardState, base, lastIndex, lastTerm } = state;
    const head: WalHead = { isReset, lastIndex, lastTerm, hardState, base };
    try {
      await next.append([encodeWalRecords([{ kind: 'head', head }]), content]);
    } catch (error) {
      if (isSpaceError(error)) await pool.discard(spare);
      throw error;
    }
    await this.#switchTo(next, isReset);
    return true;
  }

  async #takeSpare(): Promise<Spare | undefined> {
    const { pool } = this.#config;
    const spare = await pool.take();
    // While the disk is full, `#checkSpace` retries; not every write.
    if (spare !== undefined || this.#full) return spare;
    await pool.prepare(this.#sequence);
    return pool.take();
  }

  async #switchTo(next: WalSegment, isReset: boolean): Promise<void> {
    const previous = this.#segment;
    this.#segment = next;
    this.#nextKeyId = undefined;
    this.#isReset = false;
    this.#sequence = next.sequence + 1;
    void this.#config.pool.prepare(this.#sequence);
    if (previous !== undefined) {
      const { sequence, sizeBytes, keyId, spare } = previous;
      const lastIndex = isReset ? 0 : this.#segmentLastIndex;
      this.#config.onClosed({ sequence, path: spare.path, sizeBytes, keyId, lastIndex });
      await previous.close();
    }
    this.#segmentLastIndex = 0;
    if (isReset) this.#config.onReset(next.sequence);
  }

  #onFull(): StorageFailure {
    this.#setFull(true);
    return { kind: 'full' };
  }

  #setFull(full: boolean): void {
    if (full && this.#retry === undefined && !this.#closed) {
      this.#retry = setTimeout(() => void this.#checkSpace(), this.#config.spaceRetryMs);
      this.#retry.unref();
    }
    if (full === this.#full) return;
    this.#full = full;
    this.#config.onDiskSpace(!full);
  }

  /** The disk has space again once the next segment can be allocated. */
  async #checkSpace(): Promise<void> {
    const { pool } = this.#config;
    await pool.prepare(this.#sequence);
    this.#retry = undefined;
    if (!this.#closed) this.#setFull(!pool.hasSpare);
  }
}

function stateAfter(state: LogState, write: StorageWrite): LogState {
  const end = write.entries[write.entries.length - 1];
  return {
    base: state.base,
    hardState: write.hardState ?? state.hardState,
    lastIndex: end?.index ?? state.lastIndex,
    lastTerm: end?.term ?? state.lastTerm,
  };
}

function isHardStateOnly(batch: readonly Queued[]): boolean {
  return batch.every(({ write }) => write.entries.length === 0 && write.reset === undefined);
}
