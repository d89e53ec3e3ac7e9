import { finishHash, mixHash } from '../../core/hash.ts';

/** Primes. With 100 entries per backend, about 1 % of the entries change when a backend does. */
const SIZES = [1009, 5003, 20_011, 65_537] as const;

/**
 * Computes the look-up table of Maglev hashing (Eisenbud et al., NSDI 2016, §3.4), weighted. All nodes
 * with the same hashes get the same table.
 *
 * @param slots Slots of the backends, in any order.
 * @param hashes, weights Indexed by slot.
 */
export function maglevTable(
  slots: Int32Array,
  hashes: Int32Array,
  weights: Float64Array,
): Int16Array {
  const size = SIZES.find((prime) => prime >= slots.length * 100) ?? 65_537;
  const table = new Int16Array(size).fill(-1);
  if (slots.length === 0) return table;
  const ordered = [...slots].sort((a, b) => (hashes[a] as number) - (hashes[b] as number));
  const weightMax = Math.max(...ordered.map((slot) => weights[slot] as number));
  const backends = ordered.map((slot) => {
    const hash = hashes[slot] as number;
    return {
      slot,
      at: (finishHash(mixHash(hash, 1)) >>> 0) % size,
      skip: ((finishHash(mixHash(hash, 2)) >>> 0) % (size - 1)) + 1,
      share: (weights[slot] as number) / weightMax,
      credit: 0,
    };
  });
  for (let filled = 0; filled < size;) {
    for (const backend of backends) {
      backend.credit += backend.share;
      if (backend.credit < 1 - 1e-9) continue;
      backend.credit -= 1;
      while (table[backend.at] !== -1) backend.at = (backend.at + backend.skip) % size;
      table[backend.at] = backend.slot;
      filled += 1;
      if (filled === size) break;
    }
  }
  return table;
}
