/**
 * Constraints, routes and commands select nodes by hostname, and each agent reports its own. A worker may therefore
 * not change its name to another node's without an admin's approval (ADR 101). A name that a node already has is never
 * questioned, and neither is the name under which it joins, which takes a token.
 */
import { readLabel } from '../../../model/labels.ts';
import type { NodeObject } from '../../../model/swarm-model.ts';
import { isUntrusted } from '../../../model/untrusted.ts';
import type { ReadonlyState } from './state.ts';

/** Returns the node with the name that its agent reports, or with its current one if that is refused. */
export function renameNode(state: ReadonlyState, node: NodeObject, hostname: string): NodeObject {
  const { refusedHostname: _, ...rest } = node;
  const { description } = node;
  if (hostname === description.hostname) return rest;
  if (!mayTake(state, node, hostname.toLowerCase())) return { ...node, refusedHostname: hostname };
  return {
    ...rest,
    description: { ...description, hostname },
    formerHostname: description.hostname,
  };
}

/** Former names count too, because constraints outlive the removal or rename of their node. */
function mayTake(state: ReadonlyState, node: NodeObject, name: string): boolean {
  const isAmong = (...names: (string | undefined)[]) =>
    names.some((one) => one?.toLowerCase() === name);
  const approved = readLabel('shoal.hostname', node.spec.labels);
  if (node.spec.role === 'manager' || isAmong(node.description.hostname, approved)) return true;
  // A constraint on any name, even an unused one, would place its service on the untrusted node.
  if (isUntrusted(node)) return false;
  for (const { id, spec, description, formerHostname } of state.rows('node'))
    if (id !== node.id && isAmong(id, spec.name, description.hostname, formerHostname))
      return false;
  // A reinstalled host may return to the name that it inherited from a node removed before it joined.
  const isOwn = isAmong(node.formerHostname);
  return ![...state.rows('removed')].some(
    ({ nodeId, hostname, atMs }) =>
      isAmong(nodeId, hostname) && !(isOwn && atMs <= node.createdAtMs),
  );
}
