import { BENCH_NAME } from '../temporary-objects.ts';

/**
 * Who sends or receives a packet. All tasks of a service have one identity. Identities are made of names, as rules are,
 * so a service that is removed and deployed again keeps its permissions.
 */
export type Identity =
  | { readonly kind: 'service'; readonly name: string }
  /** A container, or a namespace or host that `shoal network attach` has joined. It chooses its own name. */
  | { readonly kind: 'attachment'; readonly name: string }
  /** A node's router for the routes of a network. Only the sender's `shoal.reach` restricts flows to it. */
  | { readonly kind: 'gateway'; readonly name: string }
  /** Any node's own interface on the ingress network, through which clients of published ports arrive. */
  | { readonly kind: 'ingress' }
  /** The sender has no endpoint record here, like a host behind a configured VTEP. */
  | { readonly kind: 'unknown' };

/** Equal identities have equal keys: `service:shop_api`, `attachment:debug`, `ingress` or `unknown`. */
export type IdentityKey = string;

export function formatIdentity(identity: Identity): IdentityKey {
  return 'name' in identity ? `${identity.kind}:${identity.name}` : identity.kind;
}

/** Text that is no key gives the unknown identity. */
export function parsePolicyIdentity(key: IdentityKey): Identity {
  for (const kind of ['service', 'attachment', 'gateway'] as const)
    if (key.startsWith(`${kind}:`)) return { kind, name: key.slice(kind.length + 1) };
  return { kind: key === 'ingress' ? key : 'unknown' };
}

/** Returns the identity of an endpoint record. */
export function identifyEndpoint(
  endpoint: {
    readonly name: string;
    readonly service?: { readonly name: string } | undefined;
    readonly isGateway?: true;
  },
  isOnIngressNetwork: boolean,
): Identity {
  if (endpoint.service !== undefined) return { kind: 'service', name: endpoint.service.name };
  if (endpoint.isGateway) return { kind: 'gateway', name: endpoint.name };
  return isOnIngressNetwork ? { kind: 'ingress' } : { kind: 'attachment', name: endpoint.name };
}

/** Returns false for the load of `shoal bench`. A sender cannot hide behind that name, because the destination decides. */
export function isUsersFlow({ destination }: { readonly destination: IdentityKey }): boolean {
  return !destination.startsWith(`${BENCH_NAME}-`, destination.indexOf(':') + 1);
}
