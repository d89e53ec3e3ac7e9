import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { writeFileAtomically } from '../../base/io/atomic-file.js';
import { withFileLock } from '../../dataplane/io/index.js';
import { PreflightError } from '../host/preflight.js';

const FILE = 'seal-counter';
/** Nonces reserved at a time: enough for days, even at full packet rate. */
const RESERVED = 2 ** 40;
const MILLISECOND_BITS = 20n;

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
 * same counter, even after a crash, while both run, or when the clock was set back.
 *
 * Counters start at the clock's milliseconds times 2^20, which no sender can exhaust. A range is stored before any of
 * its counters is used.
 */
export class NonceCounter {
  readonly #store: NonceStore;
  #first = 0n;
  #count = RESERVED;

  /**
   * Reserves the first range.
   *
   * @throws Error if the file is unreadable, corrupt or not writable: encrypting could reuse a nonce then.
   */
  constructor(store: NonceStore, nowMs: number) {
    const byClock = BigInt(Math.max(0, Math.floor(nowMs))) << MILLISECOND_BITS;
    this.#store = store;
    store.update((end) => {
      this.#first = end > byClock ? end : byClock;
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
    const ownEnd = this.#first + BigInt(this.#count);
    let isFree = false;
    this.#store.update((end) => {
      isFree = end <= ownEnd;
      return isFree ? ownEnd + BigInt(RESERVED) : end;
    });
    if (isFree) this.#count += RESERVED;
    return isFree;
  }
}

function readReservedEnd(path: string): bigint {
  let text: string;
  try {
    text = readFileSync(path, 'utf8');
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return 0n;
    throw error;
  }
  // A truncated number has lost its line feed, and is too small.
  if (!/^\s*(\d{1,20}[ \r]*\n\s*|\d{19,20} *)$/.test(text)) {
    throw new PreflightError(
      { code: 'PREFLIGHT_DATA_DIR', path },
      `${path} is corrupt: replace its content with a number larger than any before, such as ${2n ** 62n}`,
    );
  }
  return BigInt(text);
}
