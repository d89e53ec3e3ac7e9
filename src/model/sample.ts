/**
 * Returns `count` items that are spread evenly over a list, in its order.
 *
 * @param turn Successive turns take other items, until all have been taken.
 */
export function spreadSample<Item>(items: readonly Item[], count: number, turn = 0): Item[] {
  if (items.length <= count) return [...items];
  const stride = items.length / count;
  const offset = turn % Math.ceil(stride);
  const indexes = new Set(
    Array.from({ length: count }, (_, i) => (Math.floor(i * stride) + offset) % items.length),
  );
  return items.filter((_, i) => indexes.has(i));
}
