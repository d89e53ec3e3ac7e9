import type { WriteOperation } from '../../lab/api/types.ts';
import {
  type CompactRead,
  type Copies,
  countCopies,
  type History,
  listChanges,
} from '../../lab/core/history.ts';
import { findAnomalies } from '../../lab/core/history-checker.ts';
import { findReformatted } from './read-formats.ts';
import { findReadLimit, type SizedRead } from './read-limits.ts';
import type { Window, WriteAudit } from './recording.ts';

/** A run takes its values from one block of this size. */
export const VALUES_PER_RUN = 1_000_000;
/** Bounds the memory for reads and their changes. */
const ENTRIES_MAX = 4_000_000;

/** Builds a run's history from the outcomes of its writes and the output of its reads. */
export class WriteLedger {
  readonly firstValue: number;
  readonly #hasDefiniteFailures: boolean;
  readonly #writes: WriteOperation[] = [];
  readonly #reads: CompactRead[] = [];
  readonly #ignored = new Set<number>();
  /** The last successful read of each place. */
  readonly #latest = new Map<string, Copies>();
  readonly #latestListings = new Map<string, string>();
  readonly #sizes: SizedRead[] = [];
  /** A listing may print each value several times, for example as key and as value. Only further copies are duplicates. */
  #copiesMin = Infinity;
  #changeCount = 0;

  /** @param hasDefiniteFailures Whether a failed write that is stored counts as an anomaly. */
  constructor(firstValue: number, hasDefiniteFailures = false) {
    this.firstValue = firstValue;
    this.#hasDefiniteFailures = hasDefiniteFailures;
  }

  get history(): History {
    return [...this.#writes, ...this.#reads];
  }

  /** Grows whenever a read differs from the previous one of its place. */
  get changeCount(): number {
    return this.#changeCount;
  }

  get isFull(): boolean {
    return this.#changeCount + this.#reads.length > ENTRIES_MAX;
  }

  /** Leaves a value out of the history, because it dates from before the first step. */
  ignore(value: number): void {
    this.#ignored.add(value);
  }

  /** Each whole run of digits is a number. Those outside this run's block are line numbers, timestamps or other data. */
  valuesIn(listing: string): number[] {
    return (listing.match(/\d+/g) ?? [])
      .map(Number)
      .filter((value) => value >= this.firstValue && value < this.firstValue + VALUES_PER_RUN);
  }

  addWrite(write: Omit<WriteOperation, 'kind'>): void {
    if (!this.#ignored.has(write.value)) this.#writes.push({ kind: 'write', ...write });
  }

  /** The reads of one place must not overlap. */
  addRead(read: Omit<CompactRead, 'kind' | 'changes'>, listing: string): void {
    const changes = read.outcome === 'ok' ? this.#replaceLatest(read, listing) : [];
    this.#changeCount += changes.length;
    this.#reads.push({ kind: 'read', ...read, changes });
  }

  #replaceLatest({ place, startMs, endMs }: Omit<SizedRead, 'size'>, listing: string) {
    const copies = countCopies(this.valuesIn(listing));
    this.#latestListings.set(place, listing);
    this.#sizes.push({ place, startMs, endMs, size: copies.size });
    for (const count of copies.values()) this.#copiesMin = Math.min(this.#copiesMin, count);
    for (const value of this.#ignored) copies.delete(value);
    for (const [value, count] of copies) copies.set(value, Math.floor(count / this.#copiesMin));
    const changes = listChanges(this.#latest.get(place), copies);
    this.#latest.set(place, copies);
    return changes;
  }

  /** Whether the latest reads of these places have the same values, including every acknowledged one. */
  isComplete(places: readonly string[]): boolean {
    const [first, ...others] = places.flatMap((place) => this.#latest.get(place) ?? []);
    if (first === undefined) return false;
    const values = [...first.keys()];
    return (
      this.#writes.every(({ outcome, value }) => outcome !== 'ok' || first.has(value)) &&
      others.every((one) => one.size === first.size && values.every((value) => one.has(value)))
    );
  }

  /**
   * @param primary The place whose final read decides what is lost.
   * @param disturbances Faults, and anything else that can make an application lose data.
   */
  audit(primary: string, disturbances: readonly Window[]): WriteAudit {
    const { inconclusive, anomalies, rejected, finalPlaces } = findAnomalies(this.history, {
      primary,
      definiteFailures: this.#hasDefiniteFailures,
    });
    if (inconclusive !== undefined) return this.inconclusive(inconclusive);
    const found = this.#latest.get(primary);
    const lost = new Set(anomalies.flatMap(({ kind, value }) => (kind === 'lost' ? value : [])));
    const doubt = lost.size > 0 ? this.#doubtRead(primary, lost, disturbances) : undefined;
    if (doubt?.explainsAll) return this.inconclusive(doubt.text);
    return {
      ...this.#counts(),
      ...(doubt && { hint: doubt.text }),
      recovered: this.#writes.filter(({ outcome, value }) => outcome !== 'ok' && found?.has(value))
        .length,
      lost: this.#writes
        .filter(({ value }) => lost.has(value))
        .map(({ value, startMs, endMs, place }) => ({
          value,
          atMs: startMs,
          tookMs: endMs - startMs,
          place,
        }))
        .sort((a, b) => a.atMs - b.atMs),
      anomalies,
      rejected,
      finalPlaces,
      firstAcknowledgedMs: this.#writes.reduce(
        (min, { outcome, endMs }) => (outcome === 'ok' ? Math.min(min, endMs) : min),
        Infinity,
      ),
    };
  }

  /** Looks for a reason why the final read lacks values that are stored. */
  #doubtRead(primary: string, missing: ReadonlySet<number>, disturbances: readonly Window[]) {
    const reformatted = findReformatted(this.#latestListings.get(primary) ?? '', [...missing]);
    if (reformatted !== undefined) {
      const { count, example } = reformatted;
      const others = missing.size - count;
      return {
        explainsAll: others === 0,
        text: `the read prints values as '${example}'${others > 0 ? `, and lacks ${others} in any notation` : ''}: make it print plain digits, one value per line`,
      };
    }
    const limit = findReadLimit({
      acknowledged: this.#writes.filter(({ outcome }) => outcome === 'ok'),
      reads: this.#sizes,
      primary,
      has: (value) => !missing.has(value),
      disturbances,
    });
    if (limit === undefined) return undefined;
    return {
      explainsAll: limit.isShown,
      text: limit.isShown
        ? `the read seems to be paged, because it stops at ${limit.size} values regardless of any fault: make it print all values; if it does, the application has discarded ${missing.size}`
        : `it has exactly ${limit.size} values: check that it is not paged or limited`,
    };
  }

  inconclusive(reason: string): WriteAudit {
    return { ...this.#counts(), recovered: 0, lost: [], inconclusive: reason };
  }

  #counts() {
    const count = (wanted: WriteOperation['outcome']) =>
      this.#writes.filter(({ outcome }) => outcome === wanted).length;
    return { acknowledged: count('ok'), failed: count('failed'), indeterminate: count('unknown') };
  }
}
