import { assert } from '../../base/assert.ts';
import type { Delta, RecordEvent } from '../wire/record-delta.ts';
import { encodeSealedWrite, SEAL_KEY } from '../wire/record-seal.ts';

/** A collision-resistant hash of 32 bytes, such as SHA-256. */
export type Hash = (bytes: Uint8Array) => Uint8Array;

interface Entry {
  readonly seq: number;
  /** `undefined` in a tombstone. */
  readonly value: Uint8Array | undefined;
  /** When this node stored a tombstone. */
  readonly deletedMs: number;
  /** Cached for `digest`. */
  hash?: Uint8Array;
}

/** `gap`: earlier writes are missing. */
export type Fit = 'fits' | 'stale' | 'gap';

/**
 * One owner's records of one topic.
 *
 * Invariant: the log always reflects all writes 1 to `seq` of `epoch`, never a subset. Two nodes
 * with the same (epoch, seq) therefore have the same live records, version vectors fully describe a
 * table, and a deleted record cannot return: a node that still has it has a lower `seq`.
 */
export class RecordLog {
  epoch: number;
  seq = 0;
  /** Tombstones up to this write may be removed: peers with a lower `seq` need the full state. */
  compactedSeq = 0;
  /** Includes the seal. */
  liveCount = 0;
  /** The last write is a seal that this node has made or verified. */
  isSealed = false;
  /** The entries are in ascending order of `seq`: a rewritten key moves to the end. */
  readonly #entries = new Map<string, Entry>();

  constructor(epoch: number) {
    this.epoch = epoch;
  }

  get tombstoneCount(): number {
    return this.#entries.size - this.liveCount;
  }

  /** Skips the seal. */
  *live(): IterableIterator<readonly [key: string, value: Uint8Array]> {
    for (const [key, { value }] of this.#entries)
      if (value !== undefined && key !== SEAL_KEY) yield [key, value];
  }

  valueOf(key: string): Uint8Array | undefined {
    return this.#entries.get(key)?.value;
  }

  /** Applies the next write of the log's owner. */
  write(key: string, value: Uint8Array | undefined, nowMs: number): void {
    this.seq += 1;
    this.isSealed = key === SEAL_KEY;
    this.#put({ key, seq: this.seq, value }, nowMs);
  }

  /** Returns whether `delta` can be merged. `log` is undefined for an owner without a log. */
  static fit(log: RecordLog | undefined, delta: Delta): Fit {
    if (log === undefined) return delta.from === 0 ? 'fits' : 'gap';
    if (delta.epoch < log.epoch) return 'stale';
    if (delta.epoch === log.epoch && delta.to <= log.seq) return 'stale';
    if (delta.from === 0) return 'fits';
    return delta.epoch === log.epoch && delta.from <= log.seq ? 'fits' : 'gap';
  }

  liveCountAfter(delta: Delta): number {
    const whole = delta.from === 0;
    let count = whole ? 0 : this.liveCount;
    for (const { key, seq, value } of delta.events) {
      if (whole) count += value === undefined ? 0 : 1;
      else if (seq > this.seq) {
        count += (value === undefined ? 0 : 1) - (this.valueOf(key) === undefined ? 0 : 1);
      }
    }
    return count;
  }

  /** Returns the log's digest, as if `delta` were applied. The delta must replace the log or continue it without a gap. */
  digest(hash: Hash, delta?: Delta): Uint8Array {
    const isWhole = delta?.from === 0;
    const entries = new Map<string, Omit<Entry, 'deletedMs'>>(isWhole ? [] : this.#entries);
    for (const { key, seq, value } of delta?.events ?? []) {
      if (!isWhole && seq <= this.seq) continue;
      entries.delete(key);
      entries.set(key, { seq, value });
    }
    const hashes: Uint8Array[] = [];
    for (const [key, entry] of entries) {
      if (entry.value === undefined || key === SEAL_KEY) continue;
      entry.hash ??= hash(encodeSealedWrite(key, entry.seq, entry.value));
      hashes.push(entry.hash);
    }
    return hash(Buffer.concat(hashes));
  }

  /** Requires `fit` to return `fits`. */
  merge(delta: Delta, nowMs: number): void {
    assert(RecordLog.fit(this, delta) === 'fits', 'merge requires a delta that fits');
    if (delta.from === 0) {
      this.#entries.clear();
      this.liveCount = 0;
      this.epoch = delta.epoch;
      this.seq = 0;
      this.compactedSeq = delta.to;
    }
    for (const event of delta.events) {
      if (event.seq <= this.seq) continue;
      // A full state replaces all records, so its tombstones are not needed.
      if (delta.from === 0 && event.value === undefined) this.#drop(event.key);
      else this.#put(event, nowMs);
    }
    this.seq = delta.to;
  }

  /** The writes after `seq` of `epoch`; `undefined` if there are none. The values are shared. */
  deltaSince(epoch: number, seq: number): Omit<Delta, 'topic' | 'owner'> | undefined {
    if (epoch > this.epoch || (epoch === this.epoch && seq >= this.seq)) return undefined;
    const from = epoch === this.epoch && seq >= this.compactedSeq ? seq : 0;
    const events: RecordEvent[] = [];
    for (const [key, entry] of this.#entries) {
      if (entry.seq <= from || (from === 0 && entry.value === undefined)) continue;
      events.push({ key, seq: entry.seq, value: entry.value });
    }
    return { epoch: this.epoch, from, to: this.seq, events };
  }

  /** Removes tombstones written until `beforeMs`, and the oldest ones beyond `countMax`. */
  forget(beforeMs: number, countMax: number): void {
    // Down to half the limit: a full table would otherwise be scanned at each deletion.
    let excess = this.tombstoneCount > countMax ? this.tombstoneCount - (countMax >> 1) : 0;
    for (const [key, { seq, value, deletedMs }] of this.#entries) {
      if (value !== undefined) continue;
      if (excess <= 0 && deletedMs > beforeMs) break;
      excess -= 1;
      this.#entries.delete(key);
      this.compactedSeq = seq;
    }
  }

  #put({ key, seq, value }: RecordEvent, nowMs: number): void {
    this.#drop(key);
    // Copy: a view would keep the peer's whole message in memory.
    const own = value === undefined ? undefined : new Uint8Array(value);
    this.#entries.set(key, { seq, value: own, deletedMs: nowMs });
    if (own !== undefined) this.liveCount += 1;
  }

  #drop(key: string): void {
    if (this.valueOf(key) !== undefined) this.liveCount -= 1;
    this.#entries.delete(key);
  }
}
