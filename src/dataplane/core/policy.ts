/** The data process receives these rows of network policy, and reports these counts. See docs/adr/0049. */
import { PROTOCOL_ICMP, PROTOCOL_TCP, PROTOCOL_UDP } from '../wire/ipv4.ts';

/** Names a sender or receiver, such as `service:shop_api`. The data process only compares it. */
type IdentityKey = string;

/** Stands for a MAC without an `EndpointPolicyIdentity`. */
export const UNKNOWN_IDENTITY = 'unknown';
/** The source of a `PolicyRule` that every sender matches, also an unknown one. */
export const ANY_SOURCE = 'any';

/** Says who has a MAC. Every endpoint of the node's segments needs one, also if no rule exists, for the counts. */
export interface EndpointPolicyIdentity {
  readonly vni: number;
  /** The endpoint's real MAC, as in the FDB. */
  readonly mac: number;
  readonly identity: IdentityKey;
  /** Rules can name the endpoint by this too, such as `stack:shop`. */
  readonly group?: string | undefined;
}

/** `icmp` stands for both address families. */
export type FlowProtocol = 'tcp' | 'udp' | 'icmp' | 'other';

export interface PolicyRule {
  /** An identity, a group or `ANY_SOURCE`. */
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
  /** The destination's port, and 0 for `icmp` and `other`. */
  readonly port: number;
  readonly verdict: FlowVerdict;
  /** `count` is 0 if only flows that began earlier were in use. */
  readonly count: number;
}

export interface CountedFlows {
  /** No two entries differ only in their count. */
  readonly flows: readonly CountedFlow[];
  /** This many flows are missing from the list, because a table of counts was full. */
  readonly overflow: number;
}

/** A change of the rows. Each endpoint and each policy is in at most one of the lists. */
export interface PolicyUpdate {
  readonly identitiesRemoved: readonly Pick<EndpointPolicyIdentity, 'vni' | 'mac'>[];
  readonly policiesRemoved: readonly Pick<IdentityPolicy, 'vni' | 'identity'>[];
  readonly identitiesSet: readonly EndpointPolicyIdentity[];
  readonly policiesSet: readonly IdentityPolicy[];
}

/** Describes a TCP connection that an endpoint has accepted. */
export interface AcceptedConnection {
  /** The endpoint's address and then the peer's have four words each, with IPv4 mapped into IPv6. */
  readonly words: readonly number[];
  readonly port: number;
  readonly peerPort: number;
}

// Both data paths use the following values. overlay/core/policy-stage.ts explains the sessions.

/** Each path keeps this many different counts between two readings. */
export const FLOW_COUNTS_MAX = 8192;
/** Each path keeps this many sessions of TCP, and as many of other protocols. It is a power of 2. */
export const SESSIONS_MAX = 16_384;
/** A session in use is evaluated and noted in the counts again after this time. */
export const SESSION_CHECK_MS = 10_000;
/** A session of datagrams ends after this time without a frame in either direction. */
export const SESSION_IDLE_MS = 180_000;
/** Frames whose transport header cannot be found have this in place of an IP protocol. */
export const SESSION_UNREADABLE = 256;
/** Echo replies have this in place of ICMP, so that a session for them admits no requests. */
export const SESSION_ECHO_REPLY = 257;

/**
 * A SYN of Shoal's own probes has this sequence number, plus any of `PROBE_SEQUENCE_BITS`. It is evaluated and not counted.
 * Only a privileged sender can choose the number, and one in 8 million connections draws it.
 */
export const PROBE_SEQUENCE = 0x5348_4c00;
export const PROBE_SEQUENCE_BITS = 0x3fe;

/** @param random Tells probes apart that run at the same time. */
export const markProbeSequence = (random: number) =>
  PROBE_SEQUENCE | (random & PROBE_SEQUENCE_BITS);

export const REFUSALS_PER_SECOND = 4096;
/** A reset for a denied flow has this window, which receivers ignore. It tells balancers that the backend has not failed. */
export const REFUSAL_WINDOW = 0x5348;
/** The programs give a denied frame this destination when they pass it to the packet thread for an answer. */
export const REFUSAL_MAC = 0x0253_484f_414d;

/** @param protocol An IP protocol, or one of `SESSION_…`. */
export function nameFlowProtocol(protocol: number): FlowProtocol {
  if (protocol === PROTOCOL_TCP) return 'tcp';
  if (protocol === PROTOCOL_UDP) return 'udp';
  return protocol === PROTOCOL_ICMP || protocol === SESSION_ECHO_REPLY ? 'icmp' : 'other';
}
