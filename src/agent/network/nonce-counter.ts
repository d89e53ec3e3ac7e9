import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { writeFileAtomically } from '../../base/io/atomic-file.js';
import { PreflightError } from '../host/preflight.js';

const FILE = 'seal-counter';
/** Nonces reserved at a time: enough for days, even at full packet rate. */
const RESERVED = 2 ** 40;
const MILLISECOND_BITS = 20n;

/**
 * Reserves the counters that form the nonces of encrypted datagrams. No two processes of this node use the
 * same counter, even after a crash or when the clock was set back.
 *
 * Counters start at the clock's milliseconds times 2^20, which no sender can exhaust. A file stores the end
 * of the reserved range; it is written before any counter of the range is used.
 */
export class NonceCounter {
  readonly first: bigint;
  readonly #path: string;
  #count = 0;

  /**
   * Reserves the first range.
   *
   * @throws Error if the file is unreadable, corrupt or not writable: encrypting could reuse a nonce then.
   */
  constructor(dataDir: string, nowMs: number) {
    this.#path = join(dataDir, FILE);
    const byClock = BigInt(Math.max(0, Math.floor(nowMs))) << MILLISECOND_BITS;
    const reservedEnd = readReservedEnd(this.#path);
    this.first = reservedEnd > byClock ? reservedEnd : byClock;
    this.#reserve(RESERVED);
  }

  /** Number of reserved counters, starting at `first`. */
  get count(): number {
    return this.#count;
  }

  /**
   * Reserves another range once half of the last one is used.
   *
   * @returns Whether `count` has grown.
   */
  extend(used: number): boolean {
    if (used < this.#count - RESERVED / 2) return false;
    this.#reserve(this.#count + RESERVED);
    return true;
  }

  #reserve(count: number): void {
    writeFileAtomically(this.#path, `${this.first + BigInt(count)}\n`);
    this.#count = count;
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
