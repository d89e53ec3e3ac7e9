/** Decides when a TCP connection between nodes is given up. `io/peer-sockets.ts` applies these rules. */

/** Overrides the host's routing: the socket is bound to both the address and the interface. */
export interface PeerSource {
  readonly localAddress: string;
  readonly device: string;
}

export interface HostRoute {
  readonly source: string | undefined;
  /** Identifies the outgoing links and the gateway. */
  readonly hop: string;
}

/** How a new connection would reach a peer. */
export type PeerPath =
  | ({ readonly kind: 'chosen' } & PeerSource)
  | ({ readonly kind: 'routed' } & HostRoute)
  | { readonly kind: 'unrouted' };

export interface LocalEnd {
  readonly direction: 'inbound' | 'outbound';
  readonly address: string;
  /** The host still has the address. */
  readonly isAssigned: boolean;
}

/**
 * Returns what to do with a connection after the path to its peer has changed.
 *
 * Replacing a connection ends its transfers, so one that may still work is only probed: a new gateway may or may not
 * be another NAT, and an IPv6 host that prefers a new temporary address keeps the old one.
 */
export function judgePathChange(
  before: PeerPath,
  after: PeerPath,
  local: LocalEnd,
): 'keep' | 'probe' | 'replace' {
  const isOutbound = local.direction === 'outbound';
  if (after.kind === 'chosen')
    return isOutbound || after.localAddress !== local.address ? 'replace' : 'probe';
  if (before.kind === 'chosen') return isOutbound ? 'replace' : 'probe';
  // A new connection would fail too, and a DHCP client may be about to restore the route.
  if (after.kind === 'unrouted') return 'keep';
  if (!local.isAssigned) return 'replace';
  const hasLeftSource =
    before.kind === 'routed' &&
    before.hop !== after.hop &&
    before.source === local.address &&
    after.source !== local.address;
  return hasLeftSource ? 'replace' : 'probe';
}

export interface TcpProgress {
  /** Consecutive retransmission timeouts, or keepalive and window probes, without a response. */
  readonly unanswered: number;
  readonly ackedBytes: number;
}

/**
 * One timeout is ordinary packet loss, and one probe may still be in flight. The kernel of a reachable peer answers
 * both, even while its process reads nothing.
 */
export const isInBackoff = ({ unanswered }: TcpProgress) => unanswered > 1;

/** Measures for how long a connection has been in backoff without any progress. */
export class BackoffClock {
  #start: { readonly atMs: number; readonly ackedBytes: number } | undefined;

  observe(progress: TcpProgress, nowMs: number): number {
    const { ackedBytes } = progress;
    if (!isInBackoff(progress)) this.#start = undefined;
    else if (this.#start?.ackedBytes !== ackedBytes) this.#start = { atMs: nowMs, ackedBytes };
    return nowMs - (this.#start?.atMs ?? nowMs);
  }
}
