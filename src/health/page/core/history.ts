const WINDOW_MS = 3_600_000;
/** Older samples are thinned to this interval, at which an agent without a browser takes them. */
export const IDLE_INTERVAL_MS = 60_000;
/** All samples of this recent time are kept. */
const DETAILED_MS = 120_000;
/** Several browsers share the samples. */
const INTERVAL_MS_MIN = 1500;

export interface HistorySample {
  /** The clock is monotonic. */
  readonly atMs: number;
  /** These totals only grow, and are plotted as rates. */
  readonly counters: ReadonlyMap<string, number>;
  /** Higher values are worse, so the highest one survives the thinning. */
  readonly gauges: ReadonlyMap<string, number>;
}

/** Each value belongs to the interval that ends at the age with the same index. `null` is a gap. */
export type PageTimeline = ReturnType<SampleHistory['read']>;

/** The ages are counted from the Unix time `atMs`. */
export interface DatedTimeline extends PageTimeline {
  readonly atMs: number;
}

/** Keeps an hour of samples: at most 61 old ones and 81 recent ones. */
export class SampleHistory {
  #samples: readonly HistorySample[] = [];

  get lastMs(): number {
    return this.#samples.at(-1)?.atMs ?? Number.NEGATIVE_INFINITY;
  }

  add(sample: HistorySample): void {
    if (sample.atMs - this.lastMs < INTERVAL_MS_MIN) return;
    const kept: HistorySample[] = [];
    for (const next of [...this.#samples, sample]) {
      const ageMs = sample.atMs - next.atMs;
      if (ageMs > WINDOW_MS) continue;
      const [before, last] = [kept.at(-2), kept.at(-1)];
      const isShort = before && last && last.atMs - before.atMs < IDLE_INTERVAL_MS;
      if (isShort && ageMs > DETAILED_MS) kept.splice(-1, 1, joinIntervals(last, next));
      else kept.push(next);
    }
    this.#samples = kept;
  }

  read(nowMs: number) {
    const samples = this.#samples;
    const ends = samples.slice(1);
    const namesOf = (kind: 'counters' | 'gauges') => [
      ...new Set(ends.flatMap((sample) => [...sample[kind].keys()])),
    ];
    return {
      agesMs: ends.map(({ atMs }) => Math.round(nowMs - atMs)),
      series: [
        ...namesOf('counters').map((name) => ({
          name,
          values: ends.map((end, i) => rateBetween(samples[i]!, end, name)),
        })),
        ...namesOf('gauges').map((name) => ({
          name,
          values: ends.map(({ gauges }) => gauges.get(name) ?? null),
        })),
      ],
    };
  }
}

function joinIntervals(first: HistorySample, second: HistorySample): HistorySample {
  const gauges = new Map(first.gauges);
  for (const [name, value] of second.gauges)
    gauges.set(name, Math.max(value, gauges.get(name) ?? value));
  return { ...second, gauges };
}

/** A counter that has appeared, vanished or started again has no rate. */
function rateBetween(start: HistorySample, end: HistorySample, name: string): number | null {
  const count = (end.counters.get(name) ?? Number.NaN) - (start.counters.get(name) ?? Number.NaN);
  return count >= 0 ? Number(((1000 * count) / (end.atMs - start.atMs)).toPrecision(4)) : null;
}
