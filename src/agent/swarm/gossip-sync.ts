import { RESTART_GRACE_MS } from '../../base/restart-grace.js';
import type { Assignments } from '../../control/index.js';
import type { Gossip } from '../../gossip/index.js';

/** Configures gossip from the managers' assignments: keys, admitted members, addresses. */
export class GossipSync {
  readonly #gossip: Gossip;
  readonly #self: string;
  #nodes: Assignments['nodes'] | undefined;

  constructor(gossip: Gossip, self: string) {
    this.#gossip = gossip;
    this.#self = self;
  }

  update(assignments: Assignments): void {
    this.#gossip.setKeys(assignments.gossipKeys);
    if (assignments.nodes === this.#nodes) return;
    this.#nodes = assignments.nodes;
    const peers = assignments.nodes.filter(({ id }) => id !== this.#self);
    this.#gossip.setAdmitted(new Map(peers.map(({ id, peerId }) => [id, peerId])));
    this.#gossip.setExpected(
      new Map(
        peers
          .filter(({ state, gossipAddress }) => state !== 'down' && gossipAddress !== '')
          .map(({ id, gossipAddress: address, gossipPort: port, restartGraceMs }) => [
            id,
            { endpoint: { address, port }, graceMs: restartGraceMs ?? RESTART_GRACE_MS },
          ]),
      ),
    );
    this.#gossip.join(
      peers
        .filter(({ gossipAddress }) => gossipAddress !== '')
        .map(({ gossipAddress, gossipPort }) => ({ address: gossipAddress, port: gossipPort })),
    );
  }
}
