import { RESTART_GRACE_MS } from '../../base/restart-grace.js';
import type { Assignments } from '../../control/index.js';
import type { Gossip } from '../../gossip/index.js';
import type { Attachments } from '../network/attachments.js';

/** Networks whose endpoint records one agent subscribes to. Must not exceed gossip's own limit. */
const TOPICS_MAX = 500;

/** Configures gossip from the managers' assignments: keys, admitted members, addresses, topics. */
export class GossipSync {
  readonly #gossip: Gossip;
  readonly #attachments: Attachments;
  readonly #self: string;
  #subscribed: ReadonlySet<string> = new Set();

  constructor(gossip: Gossip, attachments: Attachments, self: string) {
    this.#gossip = gossip;
    this.#attachments = attachments;
    this.#self = self;
  }

  update(assignments: Assignments): void {
    const peers = assignments.nodes.filter(({ id }) => id !== this.#self);
    this.#gossip.setKeys(assignments.gossipKeys);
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
    this.subscribe(assignments);
  }

  /**
   * Subscribes to the records of every network, so that attaching to one needs no transfer first. Beyond
   * `TOPICS_MAX`, attached networks have priority, then the oldest.
   */
  subscribe({ networks }: Assignments): void {
    const attached = this.#attachments.list().map(({ saved }) => saved.networkId);
    const all = networks.map(({ id }) => id as string);
    const wanted = new Set([...new Set([...attached, ...all])].slice(0, TOPICS_MAX));
    const { records } = this.#gossip;
    for (const topic of this.#subscribed) if (!wanted.has(topic)) records.unsubscribe(topic);
    for (const topic of wanted) if (!this.#subscribed.has(topic)) records.subscribe(topic);
    this.#subscribed = wanted;
  }
}
