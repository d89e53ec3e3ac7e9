import type { Endpoint } from '../wire/messages.js';

/** Says how datagrams reach a peer. The kinds are the transports of `PathStatus`. */
export type Route =
  | { readonly kind: 'vxlan' }
  /** Datagrams go from data port to data port, so that NATs and stateful firewalls see one flow. */
  | { readonly kind: 'udp'; readonly endpoint: Endpoint }
  | { readonly kind: 'relay'; readonly via: string }
  | { readonly kind: 'tcp' };

export const VXLAN: Route = { kind: 'vxlan' };
export const TCP: Route = { kind: 'tcp' };

const RANKS = { vxlan: 0, udp: 1, relay: 2, tcp: 3 } as const;

/** Returns a negative number if `a` is of a better kind. */
export function compareRoutes(a: Route, b: Route): number {
  return RANKS[a.kind] - RANKS[b.kind];
}

export function isDirect({ kind }: Route): boolean {
  return kind === 'vxlan' || kind === 'udp';
}

export function routeKey(route: Route): string {
  if (route.kind === 'udp') return `${route.endpoint.address} ${route.endpoint.port}`;
  return route.kind === 'relay' ? `via ${route.via}` : route.kind;
}

export function isSameRoute(a: Route, b: Route): boolean {
  return routeKey(a) === routeKey(b);
}

/** A probe that a search wants sent. */
export interface Attempt {
  readonly route: Route;
  /** The probe is padded to an IP packet of this size. Without it, the probe has no padding. */
  readonly packetBytes?: number;
  readonly isSearching?: boolean;
}
