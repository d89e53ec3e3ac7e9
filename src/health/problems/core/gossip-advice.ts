/** Explains why the gossip connection to a node fails, and tells a broken path from a busy node. */
import { groupBy } from '../../../base/collections.ts';
import type { NodeFacts } from './facts.ts';
import { listNodes } from './words.ts';

const CAUSES = {
  stalled: 'sent data is not acknowledged',
  closed: 'it was closed, and has not been reopened',
  dropped: 'connection attempts get no response',
  refused: 'connection attempts are refused',
  unroutable: 'there is no route, or a firewall rejects it',
  handshake: 'TCP connects, but the handshake does not finish',
};

const causeOf = ({ gossip }: NodeFacts) => gossip?.failure?.cause;

/** A busy node's kernel still accepts connections and acknowledges data. */
export function hasBrokenGossipPath(node: NodeFacts): boolean {
  const cause = causeOf(node);
  // Without a request, nothing has dialled the node. It should have dialled this one.
  if (cause === 'closed') return node.answer === 'not_asked';
  return cause !== undefined && cause !== 'handshake';
}

export function describeGossipFailures(nodes: readonly NodeFacts[]): string[] {
  return [...groupBy(nodes, causeOf)].flatMap(([cause, group]) =>
    cause === undefined ? [] : `the gossip connection to ${listNodes(group)}: ${CAUSES[cause]}`,
  );
}

export function adviseOnGossip(self: NodeFacts, nodes: readonly NodeFacts[]): string {
  const broken = nodes.find(hasBrokenGossipPath);
  const step = broken
    ? `check the routes and firewalls for TCP between ${self.name} and ${broken.name}`
    : `look at the load of ${nodes[0]?.name}`;
  return `${step}, and run 'shoal doctor': it probes the gossip port`;
}
