import { medianOf, quantileOf } from '../../src/base/quantile.ts';

export { quantileOf };

/** Median and spread of a metric over the rounds of a run. */
export interface Figure {
  readonly median: number;
  readonly min: number;
  readonly max: number;
  readonly samples: readonly number[];
}

/** @returns undefined if no sample is finite: the metric does not apply, or its measurement failed. */
export function figureOf(samples: readonly number[]): Figure | undefined {
  const finite = samples.filter(Number.isFinite);
  const median = medianOf(finite);
  if (median === undefined) return undefined;
  return { median, min: Math.min(...finite), max: Math.max(...finite), samples };
}

export interface Rate {
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
}

/** Rate and latencies of the operations of `seconds`. Sorts `tookMs`. */
export function rateOf(tookMs: number[], seconds: number): Rate {
  tookMs.sort((a, b) => a - b);
  return {
    perSecond: tookMs.length / seconds,
    p50Ms: quantileOf(tookMs, 0.5),
    p99Ms: quantileOf(tookMs, 0.99),
  };
}

/** Ratio of two medians; undefined unless both were measured. */
export function ratioOf(
  a: Pick<Figure, 'median'> | undefined,
  b: Pick<Figure, 'median'> | undefined,
): number | undefined {
  if (a === undefined || b === undefined || !(b.median > 0)) return undefined;
  return Number((a.median / b.median).toFixed(3));
}

/** The median of the ratios in each round: a change of the machine's speed between rounds does not affect it. */
export interface PairedRatio {
  readonly median: number;
  /** Holds the true median with a probability of at least 95 %. Fewer than six rounds give none. */
  readonly interval: readonly [number, number] | undefined;
}

export function pairRatio(a: Figure | undefined, b: Figure | undefined): PairedRatio | undefined {
  const ratios = (a?.samples ?? [])
    .map((value, round) => Number((value / (b?.samples[round] ?? Number.NaN)).toFixed(3)))
    .filter(Number.isFinite);
  const median = ratioOf(figureOf(ratios), { median: 1 });
  return median === undefined ? undefined : { median, interval: findMedianInterval(ratios) };
}

const TAIL_MAX = 0.025;

/**
 * Returns the interval of the sign test, which assumes no distribution: the number of samples below the true median is
 * binomial, so each end may leave out as many as its tail allows.
 */
export function findMedianInterval(samples: readonly number[]): PairedRatio['interval'] {
  const sorted = samples.toSorted((a, b) => a - b);
  const count = sorted.length;
  let rank = 0;
  // Logarithms, because 2 to the power of -1,075 is zero.
  let logChance = -count * Math.LN2;
  for (let tail = Math.exp(logChance); tail <= TAIL_MAX; tail += Math.exp(logChance)) {
    rank += 1;
    logChance += Math.log((count - rank + 1) / rank);
  }
  return rank === 0 ? undefined : [sorted[rank - 1] as number, sorted[count - rank] as number];
}

/** `0.84 (0.79–0.91)`, with a remark unless the interval excludes 1. */
export function formatPairedRatio({ median, interval }: PairedRatio): string {
  if (interval === undefined) return `${median.toFixed(2)}, no difference shown: too few rounds`;
  const [low, high] = interval;
  const remark = low <= 1 && high >= 1 ? ', no difference shown' : '';
  return `${median.toFixed(2)} (${low.toFixed(2)}–${high.toFixed(2)})${remark}`;
}

/** Ratios by the name of their metric. */
export type PairedRatios = Readonly<Record<string, PairedRatio>>;

export function mapValues<From, To>(
  record: Readonly<Record<string, From>>,
  map: (value: From) => To,
): Record<string, To> {
  return Object.fromEntries(Object.entries(record).map(([key, value]) => [key, map(value)]));
}

/** The released fields of the JSON have plain numbers. */
export const dropIntervals = (ratios: PairedRatios) => mapValues(ratios, ({ median }) => median);
