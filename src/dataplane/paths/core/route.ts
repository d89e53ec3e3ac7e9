import type { UdpEndpoint } from '../wire/messages.ts';

/** A direct route follows the active uplink, unless it is *pinned* to the one named here. */
interface Pin {
  readonly uplink?: string;
}

export type DirectRoute =
  /** It follows the host's routing, and is usable only while that leads through its uplink. */
  | ({ readonly kind: 'vxlan' } & Pin)
  /** Datagrams go from data port to data port, so that NATs and stateful firewalls see one flow. */
  | ({ readonly kind: 'udp'; readonly endpoint: UdpEndpoint; readonly isLastResort?: true } & Pin);

/** Says how datagrams reach a peer. The kinds are the transports of `PathStatus`. */
export type PathRoute =
  DirectRoute | { readonly kind: 'relay'; readonly via: string } | { readonly kind: 'tcp' };

export const VXLAN: DirectRoute = { kind: 'vxlan' };
export const TCP: PathRoute = { kind: 'tcp' };

const RANKS = { vxlan: 0, udp: 1, relay: 2, tcp: 3 } as const;

/** Returns a negative number if `a` is of a better kind. */
export function compareRoutes(a: PathRoute, b: PathRoute): number {
  return RANKS[a.kind] - RANKS[b.kind];
}

export function isDirect(route: PathRoute): route is DirectRoute {
  return route.kind === 'vxlan' || route.kind === 'udp';
}

/** Returns the uplink to which a route is pinned. */
export function pinOf(route: PathRoute): string | undefined {
  return isDirect(route) ? route.uplink : undefined;
}

export const isPinned = (route: PathRoute): boolean => pinOf(route) !== undefined;

/** Returns the same route through the active uplink. */
export function unpinned(route: PathRoute): PathRoute {
  if (route.kind === 'udp') return { kind: 'udp', endpoint: route.endpoint };
  return route.kind === 'vxlan' ? VXLAN : route;
}

/** The routes to a peer that an injected fault with `paths: all` leaves usable (ADR 79). */
export type AllowedRoutes = 'none' | 'direct';

export function routeKey(route: PathRoute): string {
  if (!isDirect(route)) return route.kind === 'relay' ? `via ${route.via}` : route.kind;
  const key = route.kind === 'udp' ? `${route.endpoint.address} ${route.endpoint.port}` : 'vxlan';
  return route.uplink === undefined ? key : `${key} ${route.uplink}`;
}

export function isSameRoute(a: PathRoute, b: PathRoute): boolean {
  return routeKey(a) === routeKey(b);
}

export interface RouteAttempt {
  readonly route: PathRoute;
  /** The probe is padded to an IP packet of this size. Without it, the probe has no padding. */
  readonly packetBytes?: number;
  readonly isSearching?: boolean;
}

/**
 * - `verify` tries other routes only if the current one does not answer.
 * - `improve` also tries better routes.
 * - `wake` asks the peer to open an idle route, which NATs may have forgotten.
 * - `retry` follows a search that has failed.
 */
export type SearchMode = 'verify' | 'improve' | 'wake' | 'retry';
