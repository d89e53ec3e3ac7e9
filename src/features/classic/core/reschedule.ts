import { asTexts } from '../../../api/wire/json-values.ts';
import { parseJson } from '../../../base/json.ts';
import type { ClassicContainer, ClassicNode, LocatedContainer } from './node.ts';

/** Container label with the rescheduling policy, as a JSON list of one element. */
export const POLICY_LABEL = 'com.docker.swarm.reschedule-policies';
/** Container label with the ids of the containers that it replaced, oldest first. */
export const FORMER_LABEL = 'com.docker.shoal.rescheduled-from';

const POLICY = 'on-node-failure';

export interface Reschedule<Node> {
  /** Containers on failed nodes, not replaced yet. */
  readonly move: readonly LocatedContainer<Node>[];
  /** Replaced containers on nodes that have recovered. */
  readonly remove: readonly LocatedContainer<Node>[];
}

/**
 * Applies the rescheduling policies. Depends on the current state only, so any endpoint may do it, any
 * number of times.
 *
 * @param isFailed Whether the managers consider the node failed. A timed-out request is not enough.
 */
export function rescheduleOf<Node extends ClassicNode>(
  nodes: readonly Node[],
  isFailed: (node: Node) => boolean,
): Reschedule<Node> {
  const all = nodes.flatMap((node) => node.containers.map((container) => ({ node, container })));
  const replaced = new Set(all.flatMap(({ container }) => replacedBy(container)));
  return {
    move: all.filter(
      ({ node, container }) =>
        isFailed(node) && hasPolicy(container) && !replaced.has(container.id),
    ),
    remove: all.filter(
      ({ node, container }) =>
        node.problem === undefined && replaced.has(container.id) && hasPolicy(container),
    ),
  };
}

export function hasPolicy({ labels }: Pick<ClassicContainer, 'labels'>): boolean {
  return asTexts(parseJson(labels[POLICY_LABEL] ?? '')).includes(POLICY);
}

function replacedBy({ labels }: ClassicContainer): readonly string[] {
  const label = labels[FORMER_LABEL] ?? '';
  return label === '' ? [] : label.split(',');
}

/** Value of `FORMER_LABEL` for a container's replacement. */
export const replacementLabel = (container: ClassicContainer): string =>
  [...replacedBy(container), container.id].join(',');
