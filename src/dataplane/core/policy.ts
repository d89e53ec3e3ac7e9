/** What the data process is told about network policy, and what it reports. See docs/adr/0049. */

/** Names a sender or receiver, such as `service:shop_api`. The data process only compares it. */
type IdentityKey = string;

/** Stands for a MAC without an `EndpointPolicyIdentity`. */
export const UNKNOWN_IDENTITY = 'unknown';
/** The source of a `PolicyRule` that every sender matches, also an unknown one. */
export const ANY_SOURCE = 'any';

/** Says who has a MAC. Every endpoint of the node's segments needs one, also if no rule exists, for the counts. */
export interface EndpointPolicyIdentity {
  readonly vni: number;
  /** This is the endpoint's real MAC, as in the FDB. */
  readonly mac: number;
  readonly identity: IdentityKey;
  /** Rules can name the endpoint by this too, such as `stack:shop`. */
  readonly group?: string | undefined;
}

/** `icmp` stands for both address families. */
export type FlowProtocol = 'tcp' | 'udp' | 'icmp' | 'other';

export interface PolicyRule {
  /** This is an identity, a group or `ANY_SOURCE`. */
  readonly source: string;
  /** The range includes both ends, and `icmp` has the port 0. Without it the rule allows every protocol. */
  readonly ports?:
    | {
        readonly protocol: Exclude<FlowProtocol, 'other'>;
        readonly from: number;
        readonly to: number;
      }
    | undefined;
}

/** What the endpoints with one identity accept in one segment. An identity without a policy accepts everything. */
export interface IdentityPolicy {
  readonly vni: number;
  readonly identity: IdentityKey;
  readonly mode: 'audit' | 'enforce';
  readonly rules: readonly PolicyRule[];
  /**
   * The service's VIPs in the segment, as canonical text. A client's node refuses a denied flow to them before it
   * chooses a backend, so it needs the policy too.
   */
  readonly vips: readonly string[];
}

/** An `audited` flow has passed, but would be denied in the mode `enforce`. */
export type FlowVerdict = 'allowed' | 'audited' | 'denied';

/**
 * Counts new flows at the receiver's node, or at the client's if that has refused them at a VIP. Each repeated SYN
 * counts, and so does each denied datagram.
 */
export interface CountedFlow {
  readonly vni: number;
  readonly source: IdentityKey;
  readonly destination: IdentityKey;
  readonly protocol: FlowProtocol;
  /** This is the destination's port, and 0 for `icmp` and `other`. */
  readonly port: number;
  readonly verdict: FlowVerdict;
  readonly count: number;
}

export interface CountedFlows {
  /** No two entries differ only in their count. */
  readonly flows: readonly CountedFlow[];
  /** This many flows are missing from the list, because a table of counts was full. */
  readonly overflow: number;
}
