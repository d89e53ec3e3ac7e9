import { medianOf, quantileOf } from '../../src/base/quantile.js';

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

/** Median of the ratios in each round: a change of the machine's speed between rounds does not affect it. */
export function pairedRatioOf(a: Figure | undefined, b: Figure | undefined): number | undefined {
  const ratios = a?.samples.map((value, round) => value / (b?.samples[round] ?? Number.NaN));
  return ratioOf(figureOf(ratios ?? []), { median: 1 });
}
