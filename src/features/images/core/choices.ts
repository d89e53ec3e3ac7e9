/** A node that lacks an image decides with these pure functions whose turn it is, whom it believes and whom it asks. */
import type { Offer } from '../wire/protocol.ts';

export interface ImagePeer {
  readonly id: string;
  readonly hostname: string;
  readonly isManager: boolean;
  /** The node is at the same site as this one. */
  readonly isNear: boolean;
  readonly isMetered: boolean;
}

export interface PeerOffer extends Offer {
  readonly peer: ImagePeer;
  readonly tookMs: number;
}

/**
 * Lets one node of a site at a time fetch an image from another site, by the one-bit mutual exclusion of Burns and Lamport. A node
 * shows its claim before it asks the others, so of two nodes at least one sees the other's.
 *
 * @param wasClaiming The node's claim was visible during all of these answers.
 * @returns The node's next state. With any but `fetching` it asks again.
 */
export function chooseTurn(
  self: string,
  wasClaiming: boolean,
  near: readonly { readonly state: Offer['state']; readonly peer: Pick<ImagePeer, 'id'> }[],
): 'none' | 'claiming' | 'fetching' {
  const claims = near.filter(({ state }) => state === 'claiming');
  if (near.some(({ state }) => state === 'fetching') || claims.some(({ peer }) => peer.id < self))
    return 'none';
  return wasClaiming && claims.length === 0 ? 'fetching' : 'claiming';
}

/** Returns the configuration that all these managers name, if they agree. */
export function chooseConfig(managers: readonly Offer[]): string | undefined {
  const [config, ...others] = new Set(managers.flatMap((one) => one.config ?? []));
  return others.length === 0 ? config : undefined;
}

/** Returns the nodes to fetch from, best first. While the site has the image, no node elsewhere is among them. */
export function rankSources(offers: readonly PeerOffer[], config: string): PeerOffer[] {
  const usable = offers.filter((one) => one.state === 'has' && (one.config ?? config) === config);
  const near = usable.filter(({ peer }) => peer.isNear);
  return (near.length > 0 ? near : usable).sort(
    (a, b) =>
      Number(a.peer.isMetered) - Number(b.peer.isMetered) ||
      Number(b.isStored ?? false) - Number(a.isStored ?? false) ||
      a.tookMs - b.tookMs,
  );
}
