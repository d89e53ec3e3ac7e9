import type { NodeEntry } from '../../control/index.ts';
import { askNodes } from '../../model/io/ask-nodes.ts';

type Entry = Pick<NodeEntry, 'id' | 'hostname' | 'gossipAddress' | 'gossipPort' | 'hasLeft'>;

const hostOf = (node: Entry) => `${node.hostname} ${node.gossipAddress} ${node.gossipPort}`;

/**
 * Asks all nodes, except the old entries of hosts that left the swarm and now respond under a new id.
 *
 * Faults outlast `swarm leave`, so an entry that has left may still have some, but the host's new entry reports those
 * too. An entry that is merely down is always asked: hosts behind different NATs can share a name and an address.
 *
 * @param ask Returns `undefined` if the node does not respond.
 */
export async function askHosts<Node extends Entry, Answer>(
  nodes: readonly Node[],
  ask: (node: Node) => Promise<Answer | undefined>,
) {
  const members = new Set(nodes.filter((node) => !node.hasLeft).map(hostOf));
  const hasRejoined = (node: Node) => node.hasLeft && members.has(hostOf(node));
  const asked = await askNodes(
    nodes.filter((node) => !hasRejoined(node)),
    ask,
  );
  const responded = new Set(
    asked.flatMap(({ node, answer }) => (answer === undefined ? [] : hostOf(node))),
  );
  const remaining = nodes.filter((node) => hasRejoined(node) && !responded.has(hostOf(node)));
  return [...asked, ...(await askNodes(remaining, ask))];
}
