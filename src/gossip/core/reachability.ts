import { type MemberEndpoint, sameEndpoint } from '../wire/endpoint.ts';
import type { MemberId, MemberUpdate } from '../wire/update.ts';

/** Destination or source of a packet: a UDP endpoint, or a stream. */
export interface GossipRoute extends MemberEndpoint {
  /** The packet travels over TCP connections to or from this member, if necessary through a relay. */
  readonly stream?: MemberId;
  /** The member that is expected at this UDP endpoint. Packets are authenticated for it. */
  readonly member?: string;
}

export function streamRoute(member: MemberId): GossipRoute {
  return { address: '', port: 0, stream: member };
}

/** The route to the advertised endpoint in an update. */
export function directRoute({
  member,
  endpoint,
}: Pick<MemberUpdate, 'member' | 'endpoint'>): GossipRoute {
  return { address: endpoint.address, port: endpoint.port, member };
}

/** A direct route that has worked counts as broken after this many pings in a row were answered only by a detour. */
const MISSES_MAX = 3;

/**
 * Knows how packets reach one member. The direct route is UDP to its advertised endpoint. The detours are a stream, and
 * UDP to the source of its last datagram, which is its mapping in a NAT, or to the mapping that it reports. If two
 * members behind NAT ping each other's mapping, both NATs open (hole punching, RFC 5128 §3.3).
 */
export class PeerReachability {
  readonly #member: MemberId;
  readonly #advertised: GossipRoute;
  #observed: MemberEndpoint | undefined;
  #reported: MemberEndpoint | undefined;
  /** One miss is enough for a route that has never worked. */
  #misses = MISSES_MAX - 1;
  #awaitsDetour = false;
  #lastRoundTripMs = 0;
  /** The lesser of the last two round trips, so that a stall is not taken for distance. It is 0 before. */
  roundTripMs = 0;
  /** The member has answered since the last reason to doubt it. */
  isVerified = false;

  constructor(member: MemberId, advertised: MemberEndpoint) {
    this.#member = member;
    this.#advertised = directRoute({ member, endpoint: advertised });
  }

  /** Only detours work. The advertised address may then be that of another host. */
  get isIndirect(): boolean {
    return this.#misses >= MISSES_MAX;
  }

  /** The last answer came by the direct route. */
  get isDirect(): boolean {
    return this.#misses === 0;
  }

  get mapping(): GossipRoute | undefined {
    const endpoint = this.#observed ?? this.#reported;
    return endpoint && directRoute({ member: this.#member, endpoint });
  }

  /** Returns the routes for packets that are sent only once. */
  get routes(): readonly GossipRoute[] {
    if (!this.isIndirect) return [this.#advertised];
    return [this.mapping ?? this.#advertised, streamRoute(this.#member)];
  }

  /** Returns the route for packets that are repeated until they are answered. */
  get route(): GossipRoute {
    return this.isIndirect ? streamRoute(this.#member) : this.#advertised;
  }

  /** @returns The detours, for a ping that follows one on the direct route. */
  tryDetours(): readonly GossipRoute[] {
    this.#awaitsDetour = true;
    return [...(this.mapping ? [this.mapping] : []), streamRoute(this.#member)];
  }

  /** Returns the source of its last datagram, unless that is the advertised endpoint. */
  get observed(): MemberEndpoint | undefined {
    return this.#observed;
  }

  onPacket(source: GossipRoute): void {
    if (source.stream === undefined)
      this.#observed = sameEndpoint(source, this.#advertised) ? undefined : source;
  }

  onReport(mapping: MemberEndpoint): void {
    if (this.#reported !== undefined && !sameEndpoint(mapping, this.#reported))
      this.#observed = undefined;
    this.#reported = mapping;
  }

  onRoundTrip(rttMs: number): void {
    this.roundTripMs = Math.min(rttMs, this.#lastRoundTripMs);
    this.#lastRoundTripMs = rttMs;
  }

  onAck(isDetour: boolean): void {
    if (!isDetour) this.#misses = 0;
    else if (this.#awaitsDetour && !this.isIndirect) this.#misses += 1;
    this.#awaitsDetour = false;
    this.isVerified = true;
  }
}
