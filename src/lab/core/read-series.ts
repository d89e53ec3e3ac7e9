import type { CompactRead } from './history.ts';

/** The reads with the indexes `from` up to, but not including, `to`. */
export interface Gap {
  readonly from: number;
  readonly to: number;
}

/** The successful reads of one place, indexed by value, so that no query has to visit every read. */
export class ReadSeries {
  readonly reads: readonly CompactRead[];
  /** For each value, the indexes of the reads in which it appeared, disappeared, appeared again, and so on. */
  readonly #flips = new Map<number, number[]>();

  /** @param reads At least one, in the order of their start. */
  constructor(reads: readonly CompactRead[]) {
    this.reads = reads;
    for (const [index, { changes }] of reads.entries())
      for (const [value, copies] of changes)
        if (this.endsWith(value) !== copies > 0)
          this.#flips.getOrInsertComputed(value, () => []).push(index);
  }

  at(index: number): CompactRead {
    return this.reads.at(index) as CompactRead;
  }

  /** The values that any read returned. */
  values(): Iterable<number> {
    return this.#flips.keys();
  }

  /** Whether the last read returned the value. */
  endsWith(value: number): boolean {
    return (this.#flips.get(value)?.length ?? 0) % 2 === 1;
  }

  firstWith(value: number): CompactRead | undefined {
    return this.reads[this.#flips.get(value)?.[0] ?? -1];
  }

  lastWith(value: number): CompactRead | undefined {
    if (this.endsWith(value)) return this.at(-1);
    return this.reads[(this.#flips.get(value)?.at(-1) ?? 0) - 1];
  }

  /** The runs of reads that lack the value, and started after `afterMs`. */
  gaps(value: number, afterMs: number): Gap[] {
    const first = this.#firstAfter(afterMs);
    const edges = [0, ...(this.#flips.get(value) ?? []), this.reads.length];
    const gaps: Gap[] = [];
    for (let i = 0; i + 1 < edges.length; i += 2)
      gaps.push({ from: Math.max(first, Number(edges[i])), to: Number(edges[i + 1]) });
    return gaps.filter(({ from, to }) => from < to);
  }

  #firstAfter(atMs: number): number {
    let low = 0;
    for (let high = this.reads.length; low < high;) {
      const middle = (low + high) >>> 1;
      if (this.at(middle).startMs > atMs) high = middle;
      else low = middle + 1;
    }
    return low;
  }
}
