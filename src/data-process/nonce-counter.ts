import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { writeFileAtomically } from '../base/io/atomic-file.ts';
import { readTextIfAny } from '../base/io/read-or-empty.ts';
import { withFileLock } from '../dataplane/io/index.ts';
import { PreflightError } from '../model/preflight-error.ts';

const FILE = 'seal-counter';
/** Nonces reserved at a time: enough for days, even at full packet rate. */
const RESERVED = 2 ** 40;
const MILLISECOND_BITS = 20n;
/** A range begins at a random one of this many counters. ADR 61 derives the number. */
const SPREAD = 2n ** 48n;
/** Together these pass the ranges of more than 3,000 starts. */
const RAISES_MAX = 16;
/** The raises above this fit 64 bits. About 100,000 starts reach it. */
const START_MAX = 2n ** 64n - 2n ** 60n;

/** Holds the end of the ranges that any process has reserved. */
export interface NonceStore {
  /** Reads and writes as one step, among all processes. The new end is on disk on return. */
  update(change: (end: bigint) => bigint): void;
}

export function nonceFile(dataDir: string): NonceStore {
  const path = join(dataDir, FILE);
  return {
    update: (change) =>
      withFileLock(dataDir, () => writeFileAtomically(path, `${change(readReservedEnd(path))}\n`)),
  };
}

/**
 * Reserves the counters that form the nonces of encrypted datagrams. No two processes of this node use the
 * same counter, even after a crash, while both run, or when the clock was set back: a range is stored before any of
 * its counters is used.
 *
 * A restored disk has forgotten ranges. So each range begins at a random distance above both the stored end and the
 * clock's milliseconds times 2^20.
 */
export class NonceCounter {
  readonly #store: NonceStore;
  readonly #random: () => bigint;
  #first = 0n;
  #count = RESERVED;
  #raises = 0;

  /**
   * Reserves the first range.
   *
   * @param random Returns at least 96 random bits.
   * @throws Error if the file is unreadable, corrupt or not writable: encrypting could reuse a nonce then.
   */
  constructor(
    store: NonceStore,
    nowMs: number,
    random = () => BigInt(`0x${randomBytes(16).toString('hex')}`),
  ) {
    const byClock = BigInt(Math.max(0, Math.floor(nowMs))) << MILLISECOND_BITS;
    this.#store = store;
    this.#random = random;
    store.update((end) => {
      const lowest = end > byClock ? end : byClock;
      // The counters wrap around. The keys that had the low ones have long left the ring.
      this.#first = (lowest < START_MAX ? lowest : 0n) + (random() % SPREAD);
      return this.#first + BigInt(RESERVED);
    });
  }

  get first(): bigint {
    return this.#first;
  }

  /** Number of reserved counters, starting at `first`. */
  get count(): number {
    return this.#count;
  }

  /**
   * Reserves another range once half of the last one is used, unless a later process has taken that.
   *
   * @returns Whether `count` has grown.
   */
  extend(used: number): boolean {
    if (used < this.#count - RESERVED / 2) return false;
    const isFree = this.#reserveAfter(0n);
    if (isFree) this.#count += RESERVED;
    return isFree;
  }

  /**
   * Moves to a higher range, for peers that have seen the counters of a start which the disk has forgotten. Each raise
   * is half as large again as the last.
   *
   * @returns Whether `first` has changed. It stays if a later process has reserved a range.
   */
  raise(): boolean {
    if (this.#raises === RAISES_MAX) return false;
    const step = SPREAD * BigInt(Math.round(1.5 ** this.#raises));
    const gap = step + (this.#random() % step);
    if (!this.#reserveAfter(gap)) return false;
    this.#first += BigInt(this.#count) + gap;
    this.#count = RESERVED;
    this.#raises += 1;
    return true;
  }

  /** Reserves the range that begins `gap` counters after this one. @returns False if a later process has a range. */
  #reserveAfter(gap: bigint): boolean {
    const ownEnd = this.#first + BigInt(this.#count);
    let isFree = false;
    this.#store.update((end) => {
      isFree = end <= ownEnd;
      return isFree ? ownEnd + gap + BigInt(RESERVED) : end;
    });
    return isFree;
  }
}

function readReservedEnd(path: string): bigint {
  const text = readTextIfAny(path);
  if (text === undefined) return 0n;
  // A truncated number has lost its line feed, and is too small.
  if (!/^\s*(\d{1,20}[ \r]*\n\s*|\d{19,20} *)$/.test(text)) {
    throw new PreflightError(
      { code: 'PREFLIGHT_DATA_DIR' },
      `${path} is corrupt: replace its content with a number larger than any before, such as ${2n ** 62n}`,
    );
  }
  return BigInt(text);
}
