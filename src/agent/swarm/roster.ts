import { canonicalAddress } from '../../base/ip-address.ts';
import { type Assignments, publicKeyOfPeer } from '../../control/index.ts';
import type { Roster } from '../../gossip/index.ts';

const publicKeys = new WeakMap<object, Uint8Array>();

/** Returns what the managers say about the other nodes, for gossip to check claims against. */
export function rosterOf({ nodes }: Pick<Assignments, 'nodes'>, self: string): Roster {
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
        isDown: state === 'down',
        isManager: node.role === 'manager',
      };
      return [id, entry] as const;
    });
  return new Map(entries);
}
