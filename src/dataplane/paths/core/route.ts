import type { Endpoint } from '../wire/messages.js';

/** How datagrams reach a peer. The kinds are the transports of `PathStatus`. */
export type Route =
  | { readonly kind: 'vxlan' }
  /** From data port to data port, so that NATs and stateful firewalls see one flow. */
  | { readonly kind: 'udp'; readonly endpoint: Endpoint }
  | { readonly kind: 'relay'; readonly via: string }
  | { readonly kind: 'tcp' };

export const VXLAN: Route = { kind: 'vxlan' };
export const TCP: Route = { kind: 'tcp' };

const RANKS = { vxlan: 0, udp: 1, relay: 2, tcp: 3 } as const;

/** Negative if `a` is of a better kind. */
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
  /** Size of the IP packet; absent: no padding. */
  readonly packetBytes?: number;
  readonly isSearching?: boolean;
}
