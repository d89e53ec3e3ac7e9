/** Orders the routes to one peer, as ICE orders candidate pairs (RFC 8445 §5.1.2). See ADR 110. */
import type { Path, PeerEntry } from './path.ts';
import type { PathRoute } from './route.ts';

/**
 * Best first. A *pinned* route uses another uplink than the active one.
 *
 * A peer whose own address replies only through the previous uplink is inside the site, as in another VLAN of its router.
 * Those routes therefore beat all that cross a NAT or a relay. A NAT's mapping on the previous uplink does cross the
 * link that has failed, and a standby may be metered, so these are the last resort. An address that a peer at another
 * site offers may be a modem's too, so it yields to every route that is about as fast.
 */
const RANKS = [
  'vxlan',
  'advertised',
  'pinned vxlan',
  'pinned advertised',
  'offered in the site',
  'mapped',
  'relay',
  'offered',
  'tcp',
  'last resort',
] as const;

export type RouteClass = (typeof RANKS)[number];

export function classifyRoute(route: PathRoute, { peer, isInSite }: Path): RouteClass {
  if (route.kind === 'relay' || route.kind === 'tcp') return route.kind;
  const isPinned = route.uplink !== undefined;
  if (route.kind === 'vxlan') return isPinned ? 'pinned vxlan' : 'vxlan';
  if (route.isLastResort) return 'last resort';
  const { address } = route.endpoint;
  if (address === peer.address) return isPinned ? 'pinned advertised' : 'advertised';
  if (!isOffered(route, peer)) return isPinned ? 'last resort' : 'mapped';
  return isPinned || isInSite ? 'offered in the site' : 'offered';
}

/** Lower is better. */
export function rankRoute(route: PathRoute, path: Path): number {
  return RANKS.indexOf(classifyRoute(route, path));
}

/** Returns whether the route leads to one of the peer's addresses other than the advertised one. */
export function isOffered(route: PathRoute, { otherAddresses }: PeerEntry): boolean {
  return route.kind === 'udp' && otherAddresses?.includes(route.endpoint.address) === true;
}
