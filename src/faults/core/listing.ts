import { groupBy, sumOf } from '../../base/collections.ts';
import type { Affected, Fault, ListedFault, PartState } from '../wire/messages.ts';
import { isDnsEffect, isNetworkFault, signalsTasks } from '../wire/syntax.ts';

/** Combines the nodes' parts into one entry per fault. A fault has ended once all of its parts have. */
export function mergeParts(
  byNode: readonly (readonly [nodeId: string, parts: readonly PartState[]])[],
): ListedFault[] {
  const all = byNode.flatMap(([nodeId, parts]) => parts.map((part) => ({ ...part, nodeId })));
  return Array.from(groupBy(all, ({ fault }) => fault.id).values(), (parts) => {
    const { fault } = parts[0];
    const live = parts.findLast(({ hasEnded }) => !hasEnded);
    const unit = unitOf(fault);
    return {
      ...fault,
      state: live?.state ?? 'ended',
      leftMs: Math.round(live?.leftMs ?? 0),
      subjects: parts.filter(({ isSubject }) => isSubject).map(({ nodeId }) => nodeId),
      ...(unit && { affected: sumCounts(parts, unit) }),
    };
  });
}

/** Returns what a fault counts, if anything. */
function unitOf(fault: Fault): Affected['unit'] | undefined {
  if (signalsTasks(fault)) return 'tasks';
  if (isDnsEffect(fault.effect)) return 'queries';
  return isNetworkFault(fault) ? 'packets' : undefined;
}

function sumCounts(parts: readonly PartState[], unit: Affected['unit']): Affected {
  const required = parts.filter(({ requiredParts }) => requiredParts !== undefined);
  const total = sumOf(parts, ({ count }) => count);
  const own = sumOf(parts, ({ ownCount }) => ownCount);
  return {
    count: total,
    ...(own > 0 && { applicationCount: total - own }),
    unit,
    isPartial: required.length !== required[0]?.requiredParts,
  };
}
