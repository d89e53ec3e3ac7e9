/** Routes of a network: destination prefixes that its endpoints reach through gateway nodes. */
import type { NetworkId, NetworkObject, NodeObject } from './swarm-model.ts';

export const ROUTES_LABEL = 'shoal.routes';
export const ROUTES_PER_NETWORK_MAX = 64;
export const GATEWAYS_PER_ROUTE_MAX = 8;

export interface NetworkRoute {
  /** Canonical CIDR. */
  readonly prefix: string;
  /** Node names, node IDs and `KEY=VALUE` node labels, in order of preference. */
  readonly via: readonly string[];
  /** Floating source address, of the prefix's family. */
  readonly address?: string;
  /** IDs of the nodes that `via` selects. The store resolves them, because workers do not know node labels. */
  readonly gateways?: readonly string[];
  /** For each gateway, the index of the first selector in `via` that matches it. */
  readonly preferences?: readonly number[];
}

export interface RouteChanges {
  /** Routes in the label's syntax. Each replaces an existing route with the same prefix. */
  readonly add: readonly string[];
  /** Prefixes, which are removed first. */
  readonly remove: readonly string[];
  /** Removes all routes that `add` does not list. */
  readonly replace?: boolean;
}

const NO_ROUTES: readonly NetworkRoute[] = [];

/** Returns the routes that the store has accepted. A stored label that it has not checked has no effect. */
export function readRoutes(network: Pick<NetworkObject, 'routes'>): readonly NetworkRoute[] {
  return network.routes ?? NO_ROUTES;
}

/** A node chooses its own engine labels and host name, so the former never match, and the latter cannot imitate an ID. */
export function selectNodes<Node extends Pick<NodeObject, 'id' | 'spec' | 'description'>>(
  selector: string,
  nodes: readonly Node[],
): Node[] {
  const [key = '', value] = selector.split('=');
  if (value !== undefined) return nodes.filter(({ spec }) => spec.labels[key] === value);
  const byId = nodes.find(({ id }) => id === selector);
  if (byId !== undefined) return [byId];
  const name = selector.toLowerCase();
  return nodes.filter(({ description }) => description.hostname.toLowerCase() === name);
}

/** Returns the gateways of a route from `readRoutes` in order of preference, whether or not they are up. */
export function gatewaysOf<Node extends { readonly id: string }>(
  route: NetworkRoute,
  nodes: readonly Node[],
): Node[] {
  return (route.gateways ?? []).flatMap((id) => nodes.find((node) => node.id === id) ?? []);
}

/** Every release reserves keys that start with `task:`, so no user's attachment can have this one. */
const GATEWAY_KEY = 'task:gateway:';

export const gatewayKeyOf = (networkId: NetworkId) => `${GATEWAY_KEY}${networkId}`;

export function isGatewayAttachment(attachment: {
  readonly id: string;
  readonly key?: string;
}): boolean {
  return attachment.key?.startsWith(GATEWAY_KEY) === true;
}
