import { canonicalAddress } from '../../base/ip-address.ts';
import { type Assignments, type NodeEntry, publicKeyOfPeer } from '../../control/index.ts';
import type { Roster } from '../../gossip/index.ts';

const publicKeys = new WeakMap<object, Uint8Array>();

/**
 * Returns whether the key ring alone no longer proves that a packet comes from this node. An entry that an older manager
 * sent has neither flag, and is not sent again until it changes.
 */
export const usesPairKeys = (node: NodeEntry, cluster: Assignments['cluster']): boolean =>
  node.hasPairKeys === true || (cluster.enforcesTrust === true && !node.isLegacy);

/** Returns what the managers say about the other nodes, for gossip to check claims against. */
export function rosterOf(
  { nodes, cluster }: Pick<Assignments, 'nodes' | 'cluster'>,
  self: string,
): Roster {
  const entries = nodes
    .filter(({ id }) => id !== self)
    .map((node) => {
      const { id, gossipAddress, gossipPort: port, peerId, state } = node;
      const entry = {
        endpoint: { address: canonicalAddress(gossipAddress) ?? gossipAddress, port },
        // A copy, or the whole buffer pool would be cloned for SWIM's thread.
        publicKey: publicKeys.getOrInsertComputed(
          node,
          () => new Uint8Array(publicKeyOfPeer(peerId)),
        ),
        hasPairKeys: usesPairKeys(node, cluster),
        needsNoRing: node.needsNoRing === true,
        isDown: state === 'down',
        isManager: node.role === 'manager',
      };
      return [id, entry] as const;
    });
  return new Map(entries);
}
