import { SILENCE_MS } from './timers.ts';

/** A former holder is forgotten when it has been silent for this long. A lost one has this time to return. */
const FORWARD_MS = 5000;
const FORMER_HOLDERS_MAX = 16;

export interface HolderPeer {
  readonly node: string;
  readonly mac: number;
}

interface FormerHolder extends HolderPeer {
  readonly heardMs: number;
  /** This node has held the address after it. */
  readonly isEarlier: boolean;
}

/**
 * Keeps the nodes that still carry connections to one address, the latest holder first. Each node forwards the segments
 * that are not its own to the one that held the address before it. So they form a chain without a loop.
 */
export class FormerHolders {
  #nodes: readonly FormerHolder[] = [];

  /** A node that is silent is skipped, if one after it is not. */
  findNext(nowMs: number): number | undefined {
    const earlier = this.#nodes.filter(({ isEarlier }) => isEarlier);
    return (earlier.find(({ heardMs }) => nowMs - heardMs < SILENCE_MS) ?? earlier[0])?.mac;
  }

  /** @param isHolding A node that turns up now has been apart, and forwards to none of the others. So it goes last. */
  onLinger(peer: HolderPeer, isHolding: boolean, nowMs: number): void {
    const at = this.#nodes.findIndex(({ node }) => node === peer.node);
    const one = { ...peer, heardMs: nowMs, isEarlier: this.#nodes[at]?.isEarlier ?? isHolding };
    if (at >= 0) this.#nodes = this.#nodes.with(at, one);
    else this.#nodes = isHolding ? [...this.#nodes, one] : [one, ...this.#nodes];
    this.#nodes = this.#nodes.slice(0, FORMER_HOLDERS_MAX);
  }

  onHold({ node }: HolderPeer): void {
    this.#nodes = this.#nodes.filter((one) => one.node !== node);
  }

  /** This node takes the address from `last`. Unless that lingers it was lost, and may be back at once. */
  onTake(last: HolderPeer | undefined, nowMs: number): void {
    const lingering = this.#nodes.find(({ node }) => node === last?.node);
    const others = this.#nodes.filter((one) => one !== lingering);
    const lost = last === undefined ? [] : [{ ...last, heardMs: nowMs }];
    const all = lingering === undefined ? [...others, ...lost] : [lingering, ...others];
    this.#nodes = all.map((one) => ({ ...one, isEarlier: true }));
  }

  onTime(nowMs: number): void {
    this.#nodes = this.#nodes.filter(({ heardMs }) => nowMs - heardMs <= FORWARD_MS);
  }
}
