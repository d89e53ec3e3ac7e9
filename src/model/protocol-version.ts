/**
 * Nodes report this number as `featureLevel` in their description. It increases with each release. A swarm serves nodes
 * of its own release, and through `src/previous` those of the one before. It sends no changes to older nodes.
 */
export const PROTOCOL_VERSION = 13;

/** How a node's release relates to this one. A newer node counts as `current`. */
export type Generation = 'current' | 'previous' | 'outdated';

export function generationOf({
  featureLevel = 1,
}: {
  readonly featureLevel?: number | undefined;
}): Generation {
  if (featureLevel >= PROTOCOL_VERSION) return 'current';
  return featureLevel === PROTOCOL_VERSION - 1 ? 'previous' : 'outdated';
}
