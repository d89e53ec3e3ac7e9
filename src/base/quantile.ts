/** A product such as `100 * 0.07` comes out slightly above the whole number that it stands for. */
const ROUNDING_ERROR = 1e-9;

/**
 * Returns the smallest value that at least `share` of the values do not exceed (the nearest rank), or 0 without values.
 * So p99 of fewer than 100 values is the largest one. `bench/load/percentile.h` and `bench/raft/etcd-load` follow this rule.
 *
 * @param sorted The values must be ascending.
 */
export const quantileOf = (sorted: ArrayLike<number>, share: number): number =>
  sorted[Math.max(0, Math.ceil(sorted.length * share - ROUNDING_ERROR) - 1)] ?? 0;

/**
 * Summarizes rounds or rows, in any order. An even count gives the mean of the two middle values, because the lower one
 * would be the better of two times but the worse of two rates.
 */
export function medianOf(values: readonly (number | undefined)[]): number | undefined {
  const sorted = values.filter((value) => value !== undefined).sort((a, b) => a - b);
  if (sorted.length === 0) return undefined;
  return (quantileOf(sorted, 0.5) + quantileOf(sorted.reverse(), 0.5)) / 2;
}
