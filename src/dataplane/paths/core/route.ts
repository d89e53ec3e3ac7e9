import type { UdpEndpoint } from '../wire/messages.js';

/** Says how datagrams reach a peer. The kinds are the transports of `PathStatus`. */
export type PathRoute =
  | { readonly kind: 'vxlan' }
  /** Datagrams go from data port to data port, so that NATs and stateful firewalls see one flow. */
  | { readonly kind: 'udp'; readonly endpoint: UdpEndpoint }
  | { readonly kind: 'relay'; readonly via: string }
  | { readonly kind: 'tcp' };

export const VXLAN: PathRoute = { kind: 'vxlan' };
export const TCP: PathRoute = { kind: 'tcp' };

const RANKS = { vxlan: 0, udp: 1, relay: 2, tcp: 3 } as const;

/** Returns a negative number if `a` is of a better kind. */
export function compareRoutes(a: PathRoute, b: PathRoute): number {
  return RANKS[a.kind] - RANKS[b.kind];
}

export function isDirect({ kind }: PathRoute): boolean {
  return kind === 'vxlan' || kind === 'udp';
}

/** The routes to a peer that an injected fault with `paths: all` leaves usable (ADR 79). */
export type AllowedRoutes = 'none' | 'direct';

export function routeKey(route: PathRoute): string {
  if (route.kind === 'udp') return `${route.endpoint.address} ${route.endpoint.port}`;
  return route.kind === 'relay' ? `via ${route.via}` : route.kind;
}

export function isSameRoute(a: PathRoute, b: PathRoute): boolean {
  return routeKey(a) === routeKey(b);
}

export interface RouteAttempt {
  readonly route: PathRoute;
  /** The probe is padded to an IP packet of this size. Without it, the probe has no padding. */
  readonly packetBytes?: number;
  readonly isSearching?: boolean;
  /** Default: the active uplink. */
  readonly uplink?: string;
}
