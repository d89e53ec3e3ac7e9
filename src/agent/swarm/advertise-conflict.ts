import { printable } from '../../base/printable.ts';
import type { NodeEntry } from '../../control/index.ts';

type Entry = Pick<NodeEntry, 'hostname' | 'state' | 'gossipAddress' | 'gossipPort'>;

/**
 * Returns a warning if a joining node seems to have copied another node's `--advertise-addr`. It is no error, because
 * nodes behind one NAT look the same. An entry with the node's own name is that node, or its host before a rebuild.
 *
 * @param hasAddress The address is on an interface of this host. Sites behind different NATs reuse private addresses.
 */
export function describeAdvertiseConflict(
  own: Entry,
  nodes: readonly Entry[],
  hasAddress: boolean,
): string | undefined {
  if (hasAddress) return undefined;
  const other = nodes.find(
    (node) =>
      node.state !== 'down' &&
      node.hostname !== own.hostname &&
      node.gossipAddress === own.gossipAddress &&
      node.gossipPort === own.gossipPort,
  );
  if (other === undefined) return undefined;
  return `node ${printable(other.hostname)} already advertises ${own.gossipAddress}, which is not an address of this host: unless both are behind one NAT, run 'shoal swarm leave', and join again with this host's address as --advertise-addr`;
}
