/**
 * The graph of the members' connections: each member is connected to its two neighbours on each of a few rings of hashes.
 *
 * One ring keeps the graph connected. Several independent ones make it a random regular graph, whose diameter is
 * logarithmic. Each member has two neighbours per ring at any size, and a new member changes one link of each ring.
 */
import { compareText } from '../../base/collections.ts';

export const RINGS = 3;
/** Up to this many members are all connected to each other, which needs no more connections than the rings. */
export const MESH_MEMBERS_MAX = 2 * RINGS + 1;

const RING_SIZE = 2 ** 32;

interface Placed {
  readonly id: string;
  readonly position: number;
}

const byPosition = (a: Placed, b: Placed) => a.position - b.position || compareText(a.id, b.id);

/** Returns the position on a ring, which is equal on all nodes: a 32-bit FNV-1a hash. */
function ringPosition(id: string, ring: number): number {
  let hash = 0x811c9dc5 ^ Math.imul(ring, 0x9e3779b9);
  for (let i = 0; i < id.length; i++) hash = Math.imul(hash ^ id.charCodeAt(i), 0x01000193);
  // FNV-1a barely mixes the last characters into the high bits, which determine the order.
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  return (hash ^ (hash >>> 13)) >>> 0;
}

/** Returns the members that follow and precede `self` on a ring, in this order; none without others. */
export function neighboursOn(ring: number, self: string, others: readonly string[]): string[] {
  const own = ringPosition(self, ring);
  let first: Placed | undefined;
  let last: Placed | undefined;
  for (const id of others) {
    const position = (ringPosition(id, ring) - own) >>> 0 || (id > self ? 0 : RING_SIZE);
    const placed = { id, position };
    if (first === undefined || byPosition(placed, first) < 0) first = placed;
    if (last === undefined || byPosition(placed, last) > 0) last = placed;
  }
  return first && last ? [first.id, last.id] : [];
}

/** Returns the neighbours of each member on the first `rings` rings. */
export function ringNeighbours(ids: readonly string[], rings: number): Map<string, string[]> {
  const neighbours = new Map<string, string[]>();
  for (let ring = 0; ring < rings; ring++) {
    const order = ids.map((id) => ({ id, position: ringPosition(id, ring) })).sort(byPosition);
    for (const [index, { id }] of order.entries()) {
      const next = order[(index + 1) % order.length]?.id ?? id;
      neighbours.getOrInsertComputed(id, () => []).push(next);
      neighbours.getOrInsertComputed(next, () => []).push(id);
    }
  }
  return neighbours;
}
