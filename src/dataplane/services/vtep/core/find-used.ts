/**
 * Yields the indexes of a table's states that are not 0. The table may change between two of them. It skips four at a
 * time, because it runs too seldom to be compiled, and no packet flows meanwhile.
 */
export function* findUsed(states: Uint8Array): Generator<number> {
  const words = new Uint32Array(states.buffer, states.byteOffset, states.length >>> 2);
  for (let word = 0, count = words.length; word <= count; word++)
    if (words[word] !== 0)
      for (let at = word * 4; at < word * 4 + 4; at++) if (states[at]) yield at;
}
