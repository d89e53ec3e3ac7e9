/** The JSON lines that a node's data process and its fault injector exchange on `FAULT_SOCKET` (ADR 79). */

/** Subscribes to changes, and asks for the current faults. The data process repeats it while it is connected. */
export interface SubscribeRequest {
  readonly op: 'subscribe';
  /** The frames that the data process has dropped since its last request, or the DNS queries affected, by fault id. */
  readonly dropped: readonly (readonly [id: string, count: number])[];
}

export type DnsEffect =
  | { readonly kind: 'dns-error'; readonly rcode: 'SERVFAIL' | 'NXDOMAIN' }
  | { readonly kind: 'dns-timeout' }
  | { readonly kind: 'dns-delay'; readonly ms: number };

export interface DnsFault {
  readonly id: string;
  readonly effect: DnsEffect;
  /** Names in canonical form, each optionally after `*.`. Absent for all names. */
  readonly names?: readonly string[] | undefined;
}

/** What the data process needs to know about a fault in which its node takes part. */
export interface SubscribedFault {
  readonly id: string;
  /** False before the start, and between two flaps. */
  readonly isActive: boolean;
  /** The fault affects underlay packets, and so possibly the probes of paths. */
  readonly affectsPaths: boolean;
  /** Present for `paths: all`: the routes on which this node may still send frames to these peers. */
  readonly restriction?: { readonly allowed: 'none' | 'direct'; readonly peers: readonly string[] };
  /** Present for a DNS fault, with the identities of the network namespaces whose resolvers apply it. */
  readonly dns?: Omit<DnsFault, 'id'> & { readonly namespaces: readonly string[] };
}

/** The injector sends `faults` at each change, twice a second, and before each answer. */
export interface SubscriptionMessage {
  readonly faults?: readonly SubscribedFault[];
  readonly isAnswer?: boolean;
}
