import { FAULT_TEXT_CHARS_MAX, type Fault, type Part } from '../wire/messages.ts';
import { cutsOffNode, invalidFault, type ParsedFault } from '../wire/syntax.ts';
import { type FaultNode, isSelectable, selectFaultNodes } from './selectors.ts';

type Nodes = readonly FaultNode[];
export type FaultOrigin = Pick<Fault, 'id' | 'by'>;

/** @param sides The text of each side. */
export function completeFault(
  parsed: ParsedFault,
  sides: readonly string[],
  origin: FaultOrigin,
): Fault {
  const { on: _on, where: _where, isOneWay, ...rest } = parsed;
  const topology = rest.topology === undefined ? '' : ` (${rest.topology})`;
  const names = rest.names === undefined ? '' : ` (names: ${rest.names.join()})`;
  const text = `${rest.text} ${sides.join(isOneWay ? ' > ' : ' | ')}${topology}${names}`;
  return {
    ...rest,
    ...origin,
    text: text.length > FAULT_TEXT_CHARS_MAX ? `${text.slice(0, FAULT_TEXT_CHARS_MAX - 1)}…` : text,
  };
}

/** The part of each node that a fault involves, by node id. @throws SwarmError SWARM_INVALID */
export function planFault(
  parsed: ParsedFault,
  nodes: Nodes,
  origin: FaultOrigin,
): ReadonlyMap<string, Part> {
  const { on, where, isOneWay } = parsed;
  const groups = on === 'nodes' ? [selectFaultNodes(where, nodes)] : groupsOf(where, nodes);
  if (isOneWay && groups.length > 2)
    throw invalidFault(
      `a one-way fault needs exactly two sides, but '${where}' has ${groups.length}`,
    );
  const sides = Array.from(new Set(groups), (group) =>
    group
      .map(({ name }) => name)
      .sort()
      .join(','),
  );
  const fault = completeFault(parsed, sides, origin);
  const named = new Set(groups.flat());

  const peersOf = (node: FaultNode): Nodes => {
    if (on === 'nodes') return cutsOffNode(fault.effect.kind) && named.has(node) ? nodes : [];
    const senders = isOneWay ? groups.slice(0, 1) : groups;
    return senders.flatMap((group, i) =>
      group.includes(node) ? groups.filter((_, j) => j !== i).flat() : [],
    );
  };
  const parts = new Map<string, Part>();
  for (const node of nodes.filter((one) => named.has(one) || one.isSelf)) {
    const peers = new Set(peersOf(node))
      .values()
      .filter((peer) => peer !== node)
      .map(({ id }) => id)
      .toArray();
    parts.set(node.id, { fault, isSubject: on === 'nodes' && named.has(node), peers });
  }
  if (on === 'links' && parts.values().every(({ peers }) => peers.length === 0))
    throw invalidFault(`'${where}' does not specify a link: a link needs two different nodes`);
  return parts;
}

/** `a,b|c` and `a-b` name their sides. One group stands against all other nodes; `@all` is every pair. */
export function groupsOf(where: string, nodes: Nodes): Nodes[] {
  const [first = [], ...others] = sidesOf(where, nodes).map((side) =>
    selectFaultNodes(side, nodes),
  );
  if (others.length > 0) return [first, ...others];
  const rest = nodes.filter((node) => node.isReady && !first.includes(node));
  return [first, rest.length > 0 ? rest : first];
}

/** Host names contain hyphens too. */
function sidesOf(where: string, nodes: Nodes): readonly string[] {
  if (where.includes('|')) return where.split('|');
  const splits = Array.from(where.matchAll(/-/g), ({ index }) => [
    where.slice(0, index),
    where.slice(index + 1),
  ]);
  const isKnown = (side: string) => isSelectable(side, nodes);
  const readings = [[where], ...splits].filter((sides) => sides.every(isKnown));
  if (readings.length > 1)
    throw invalidFault(`'${where}' is ambiguous: separate the sides with '|', or use ids`);
  // Without a reading, the closest one names the unknown node.
  const closest = /^@[^@]*$/.test(where) ? undefined : splits.find((sides) => sides.some(isKnown));
  return readings[0] ?? closest ?? [where];
}
