/** @param sorted Ascending. @param share 0 to 1. @returns 0 without values. */
export const quantileOf = (sorted: ArrayLike<number>, share: number): number =>
  sorted[Math.floor((sorted.length - 1) * share)] ?? 0;
