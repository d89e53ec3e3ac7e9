/** The rows through which the agent describes routes to the data process, and the status that it gets back. */
import type { ReachPolicy } from '../../../dataplane/host/core/reach-items.ts';
import type { GatewayState } from '../wire/messages.ts';

export interface RouteGateway {
  readonly node: string;
  /** The position of the first selector that matches the node. Lower is preferred. */
  readonly preference: number;
  /** It is another node, and it or this node has the link profile `wan`. */
  readonly isMetered?: boolean;
  /** Its overlay address of the route's family. Absent while its endpoint record is missing or its node is dead. */
  readonly endpoint?: { readonly address: string; readonly mac: string } | undefined;
}

export interface RouteRow {
  /** See `routeId`. */
  readonly id: number;
  readonly prefix: string;
  /** The source address with which packets leave the gateway. */
  readonly address?: string | undefined;
  readonly gateways: readonly RouteGateway[];
}

/** A network that has routes and an endpoint on this node. The key is the network ID. */
export interface RoutedNetworkRow {
  readonly vni: number;
  /** Longest prefix first. */
  readonly routes: readonly RouteRow[];
  /** Whether an endpoint on this node uses the routes. If not, no gateway is health-checked. */
  readonly hasClients: boolean;
}

/** A namespace on at least one routed network. The key is the namespace's identity. */
export interface RouteClientRow {
  readonly netns: string;
  /** The name of the task or attachment, for messages. */
  readonly name: string;
  readonly links: readonly { readonly networkId: string; readonly address: string }[];
  /** Counts all its networks, because the subnet of any new one may lie inside a routed prefix. */
  readonly networkCount?: number;
}

/** This node's router namespace on a network. The key is the network ID. */
export interface GatewayRow {
  readonly netns: string;
  readonly netnsId: string;
  readonly subnets: readonly string[];
  readonly isDrained: boolean;
  /** The source addresses of its routes, except for nodes' own addresses, which must not float. */
  readonly floating: readonly string[];
  /** Present if `shoal.reach` applies to a service on the network. `open` names the other services. */
  readonly reach?: { readonly policies: readonly ReachPolicy[]; readonly open: readonly string[] };
}

/**
 * A gateway as a client node sees it. It is `unknown` before its first reply, `suspect` and then `down` while it does
 * not reply, and `absent` without an endpoint.
 */
export type ObservedState = GatewayState | 'unknown' | 'suspect' | 'down' | 'absent';

export interface RouteUse {
  readonly networkId: string;
  readonly prefix: string;
  /** The node that carries this node's traffic. Without one, the traffic is rejected. */
  readonly selected: string | undefined;
  readonly gateways: readonly { readonly node: string; readonly state: ObservedState }[];
  /** Parts of the prefix that local clients cannot reach, because they have a more specific route. */
  readonly hidden?: readonly string[];
}

export interface ServedRoute {
  readonly networkId: string;
  readonly prefix: string;
  readonly state: GatewayState;
  /** Parts of the prefix that the gateway's egress bridge occupies. */
  readonly hidden?: readonly string[];
  readonly error?: string | undefined;
}

/** A namespace that lacks some of its routes. */
export interface ClientFailure {
  readonly name: string;
  /** Its networks route these prefixes through different gateways, so they are rejected. */
  readonly conflicts: readonly string[];
  readonly error?: string | undefined;
}

export interface RouteFacts {
  readonly used: readonly RouteUse[];
  readonly served: readonly ServedRoute[];
  readonly failures: readonly ClientFailure[];
}

/** The gateways of this prefix also resolve outside names for their clients. */
export const DNS_ROUTE = '0.0.0.0/0';

export const familyOf = (cidr: string) => (cidr.includes(':') ? 'ip6' : 'ip');

export const prefixBits = (cidr: string): number => Number(cidr.split('/')[1]);

export const longestFirst = (a: { prefix: string }, b: { prefix: string }): number =>
  prefixBits(b.prefix) - prefixBits(a.prefix);

export const isServedBy = (route: RouteRow, node: string): boolean =>
  route.gateways.some((gateway) => gateway.node === node);
