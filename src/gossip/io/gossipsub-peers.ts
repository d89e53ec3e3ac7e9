import type { Connection, Libp2p, PeerId } from '@libp2p/interface';

/** gossipsub does not repeat an attempt to open its stream, so this module does, at most at this interval. */
const RETRY_MS = 15_000;

/** Internal members of gossipsub. */
interface Internals extends EventTarget {
  /** Opens gossipsub's stream to the peer, unless it has one. */
  onPeerConnected(peer: PeerId, connection: Connection): void;
  onPeerDisconnected(peer: PeerId): void;
}

/** gossipsub refuses to start without a service that claims to do the work of `identify`. */
export const IN_PLACE_OF_IDENTIFY = {
  [Symbol.for('@libp2p/service-capabilities')]: ['@libp2p/identify'],
};

/**
 * Makes every connected member a peer of gossipsub.
 *
 * libp2p would first ask each for its protocols, and keep them in the peer store. That doubles the cost of a connection,
 * and one whose answer is late would never carry gossip.
 */
export function connectGossipsub(node: Libp2p, gossipsub: object): void {
  const gossip = gossipsub as Internals;
  const add = (connection: Connection) => gossip.onPeerConnected(connection.remotePeer, connection);
  let retryMs = 0;
  node.addEventListener('connection:open', ({ detail }) => add(detail));
  node.addEventListener('peer:disconnect', ({ detail }) => gossip.onPeerDisconnected(detail));
  gossip.addEventListener('gossipsub:heartbeat', () => {
    if (performance.now() < retryMs) return;
    retryMs = performance.now() + RETRY_MS;
    for (const connection of node.getConnections()) add(connection);
  });
}
