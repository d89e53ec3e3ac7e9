import { readFileSync } from 'node:fs';

/** Returns the bytes in use of each of the kernel's slab caches; see slabinfo(5). */
export function readSlab(): Map<string, number> {
  const rows = readFileSync('/proc/slabinfo', 'utf8').trimEnd().split('\n').slice(2);
  return new Map(
    rows.map((row) => {
      const [name = '', active, , objectBytes] = row.split(/ +/);
      return [name, Number(active) * Number(objectBytes)];
    }),
  );
}

/** Sums the caches that have grown: one that shrinks meanwhile must not hide a leak. */
export function measureGrowth(before: ReadonlyMap<string, number>) {
  const grown = Array.from(readSlab(), ([name, bytes]) => ({
    name,
    bytes: bytes - (before.get(name) ?? 0),
  }))
    .filter(({ bytes }) => bytes > 0)
    .sort((a, b) => b.bytes - a.bytes);
  return { bytes: grown.reduce((sum, { bytes }) => sum + bytes, 0), largest: grown[0] };
}
