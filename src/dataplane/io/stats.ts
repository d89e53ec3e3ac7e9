import { assert } from '../../base/assert.ts';
import { type PacketIoStats, STATS_FIELDS } from '../core/packet-io.ts';

export { STATS_FIELDS };

type StatName = keyof PacketIoStats;

const INDEX = Object.freeze(
  Object.fromEntries(STATS_FIELDS.map((name, index) => [name, index])),
) as Readonly<Record<StatName, number>>;

/** Reads a driver's counters; safe from any thread that shares the array. */
export function readStats(values: Float64Array): PacketIoStats {
  const stats: Partial<Record<StatName, number>> = {};
  for (const [index, name] of STATS_FIELDS.entries()) stats[name] = values[index] ?? 0;
  return stats as PacketIoStats;
}

/** Counters of the drivers written in TypeScript. */
export class StatsCounter {
  readonly #values: Float64Array;

  /** @param values One number per `STATS_FIELDS`, possibly in shared memory. */
  constructor(values: Float64Array = new Float64Array(STATS_FIELDS.length)) {
    assert(values.length >= STATS_FIELDS.length, 'the array has room for every counter');
    this.#values = values;
  }

  add(name: StatName, amount: number): void {
    const index = INDEX[name];
    this.#values[index] = (this.#values[index] as number) + amount;
  }

  /** Sets a value that the kernel counts. */
  set(name: StatName, value: number): void {
    this.#values[INDEX[name]] = value;
  }

  snapshot(): PacketIoStats {
    return readStats(this.#values);
  }
}
