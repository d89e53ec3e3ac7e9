/** The items of a stream of blocks, one by one. */
export async function* itemsOf<Item>(
  blocks: AsyncIterable<readonly Item[]>,
): AsyncGenerator<Item, void, undefined> {
  for await (const block of blocks) yield* block;
}
