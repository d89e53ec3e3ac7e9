import type { Prng } from '../../base/prng.js';
import { type MemberEndpoint, sameEndpoint } from '../wire/endpoint.js';
import type { Packet, SwimMessage } from '../wire/packet.js';
import type { MemberId } from '../wire/update.js';
import type { SwimConfig } from './config.js';
import type { Awareness } from './lifeguard.js';
import {
  currentUpdate,
  isActiveMember,
  isAlive,
  type KnownMember,
  type MemberTable,
} from './member-table.js';
import { type Self, type SwimOutbox, updateMessage } from './outbox.js';
import { ProbeOrder } from './probe-order.js';
import type { GossipRoute } from './reachability.js';
import { RingWatch } from './ring-watch.js';
import { type SilenceRound, SilenceTests } from './silence.js';

// The low bits of a sequence number are flags, by which an ack shows which ping it answers.
/** The ping was not sent by the direct route. */
const DETOUR = 1;
/** The ping is not the first of its probe. */
const REPEATED = 2;
const SEQ_STEP = 4;
/** The probe of a distant member lasts this many round trips, so that lost packets can be repeated. */
const PROBE_ROUND_TRIPS = 6;
/** A longer round trip is taken for a stall of either member. */
const ROUND_TRIP_MS_MAX = 2_000;

/**
 * Result of a TCP probe. `answered`: the process replied. `connected`: only the kernel accepted, as
 * for a stalled process. `refused`: the host is up, and no process listens.
 */
export type ConnectResult = 'answered' | 'connected' | 'refused' | 'timeout';

export interface ProbeFailure {
  readonly member: MemberId;
  /** `exited`: its host refused a TCP connection. `silent`: its host has failed a silence test. */
  readonly evidence?: 'exited' | 'silent';
}

export interface RoundTrip {
  readonly member: MemberId;
  readonly rttMs: number;
}

interface Probe {
  readonly member: MemberId;
  readonly seq: number;
  sentMs: number;
  /** The indirect probe starts then. This is `undefined` afterwards. */
  indirectAtMs: number | undefined;
  /** The ping is repeated then, in a probe period that local health awareness extends. */
  repeatAtMs: number;
  /** The next probe starts then, if this one is answered. */
  nextMs: number;
  endMs: number;
  nacksMissing: number;
}

/** An indirect probe that this member performs on behalf of another. */
interface Relay {
  readonly requester: GossipRoute;
  readonly requesterSeq: number;
  /** The `nack` is sent then. This is `undefined` afterwards. */
  nackAtMs: number | undefined;
  endMs: number;
}

/** Checks whether a member's process has exited: no ack over UDP, and a refused TCP connection. */
interface Check {
  readonly member: MemberId;
  /** From then on the ack counts as missing. This is `undefined` afterwards. */
  timeoutAtMs: number | undefined;
  endMs: number;
  connecting: boolean;
  refused: boolean;
}

/**
 * Detects failed members, as SWIM does. One probe runs at a time:
 *
 * 1. A ping goes to the next member. An ack ends the probe.
 * 2. Without an ack in time, a few other members are asked to ping it. The ping is also repeated by detours, and a TCP
 *    connection is tried.
 * 3. If nothing has answered by the end of the period, the probe fails, and `Membership` suspects the member.
 *
 * A *check* runs beside the probes, after a hint such as a closed connection. It reports an exit only if a ping gets no
 * ack and the host refuses a TCP connection. A missing ack of either kind also starts one of the `SilenceTests`, which
 * find lost hosts. While nothing changes the member rests: `RingWatch` then does most of the watching, and probes are
 * rare (ADR 38).
 */
export class Prober {
  readonly #config: SwimConfig;
  readonly #self: Self;
  readonly #table: MemberTable;
  readonly #out: SwimOutbox;
  readonly #awareness: Awareness;
  readonly #prng: Prng;
  readonly #order: ProbeOrder;
  readonly #watch: RingWatch;
  readonly #silence: SilenceTests;
  #probe: Probe | undefined;
  /** The last failed probe. A late ack shows that its member is distant. */
  #failed: Probe | undefined;
  readonly #relays = new Map<number, Relay>();
  readonly #checks = new Map<number, Check>();
  #nextProbeMs: number | undefined;
  #quiesceFromMs = 0;
  #seq: number;
  /** A NAT maps this member's socket to this endpoint, if there is a NAT. */
  #mapping: MemberEndpoint | undefined;
  readonly stats = {
    probes: 0,
    probesFailed: 0,
    probesIndirect: 0,
    /** Counts probes that were answered only over TCP, which means that UDP to that member is blocked. */
    probesTcpOnly: 0,
    checks: 0,
    relays: 0,
    relaysRefused: 0,
  };

  constructor(
    config: SwimConfig,
    self: Self,
    table: MemberTable,
    out: SwimOutbox,
    awareness: Awareness,
    prng: Prng,
  ) {
    this.#config = config;
    this.#self = self;
    this.#table = table;
    this.#out = out;
    this.#awareness = awareness;
    this.#prng = prng;
    this.#order = new ProbeOrder(prng);
    this.#watch = new RingWatch(config, self.id, table, out, awareness);
    this.#silence = new SilenceTests(config);
    this.#seq = withoutFlags(prng.nextUint32());
  }

  add(member: MemberId, nowMs: number): void {
    this.#order.add(member);
    // The phase is random, so that members that started together don't probe at the same time.
    this.#nextProbeMs ??= nowMs + this.#prng.nextFloat() * this.#config.probeIntervalMs;
    this.#watch.start(nowMs, this.#prng);
  }

  /** Ends or postpones the rest. */
  wake(nowMs: number): void {
    const { probeIntervalMs, restAfterIntervals } = this.#config;
    this.#quiesceFromMs = nowMs + restAfterIntervals * probeIntervalMs;
    if (!this.#watch.isQuiescent) return;
    this.#watch.wake();
    if (this.#probe === undefined) this.#nextProbeMs = nowMs;
    else this.#probe.nextMs = this.#probe.endMs;
  }

  onPacket(packet: Packet, nowMs: number): void {
    this.#watch.onPacket(packet, nowMs);
    this.#silence.cancel(packet.from);
  }

  remove(member: MemberId): void {
    this.#order.remove(member);
    this.#silence.cancel(member);
    if (this.#probe?.member === member) this.#probe = undefined;
    if (this.#table.activeCount > 0) return;
    this.#nextProbeMs = undefined;
    this.#watch.stop();
  }

  /** Sends a ping without a timeout: any reply proves that the member is alive. */
  pingOnce(member: KnownMember, nowMs: number): void {
    const { isDirect } = member.reachability;
    this.#sendPing(member, this.#nextSeq(), nowMs, isActiveMember(member) && !isDirect);
  }

  /**
   * Checks whether the process of a member has exited.
   *
   * @param connectNow Connect over TCP immediately instead of after a missing ack.
   */
  check(member: KnownMember, connectNow: boolean, nowMs: number): void {
    const id = member.update.member;
    if (!this.#mayConnect(member)) return;
    const isChecked = [...this.#checks.values()].some((check) => check.member === id);
    if (isChecked || this.#checks.size >= this.#config.checksMax) return;
    const seq = this.#nextSeq();
    const timeoutAtMs = nowMs + this.#timeoutMs(member, this.#config.exitCheckMs, 1.5);
    const check: Check = {
      member: id,
      timeoutAtMs,
      endMs: timeoutAtMs + this.#config.probeTimeoutMs,
      connecting: false,
      refused: false,
    };
    this.#checks.set(seq, check);
    this.stats.checks += 1;
    this.#sendPing(member, seq, nowMs, connectNow && !member.reachability.isDirect);
    if (connectNow) this.#connect(seq, check, member.update.endpoint);
  }

  onPing(seq: number, target: MemberId | undefined, from: GossipRoute): boolean {
    if (target !== undefined && target !== this.#self.id) return false;
    this.#out.send(from, [{ kind: 'ack', seq }]);
    return true;
  }

  onPingRequest(
    seq: number,
    target: MemberId,
    at: MemberEndpoint,
    from: GossipRoute,
    nowMs: number,
  ): void {
    if (this.#relays.size >= this.#config.relaysMax) {
      this.stats.relaysRefused += 1;
      return;
    }
    this.wake(nowMs);
    const own = this.#nextSeq();
    const { probeTimeoutMs, probeIntervalMs, nackAtShare } = this.#config;
    this.#relays.set(own, {
      requester: from,
      requesterSeq: seq,
      nackAtMs: nowMs + nackAtShare * probeTimeoutMs,
      endMs: nowMs + probeIntervalMs,
    });
    this.stats.relays += 1;
    const known = this.#table.get(target);
    if (known !== undefined && sameEndpoint(at, known.update.endpoint)) {
      this.#sendPing(known, own, nowMs);
      return;
    }
    const suspicion = known === undefined ? [] : this.#suspicionOf(known, nowMs);
    this.#out.send(at, [{ kind: 'ping', seq: own, target }, ...suspicion]);
  }

  /** @returns The round trip, if this acknowledges a direct probe. */
  onAck(acked: number, from: MemberId, nowMs: number): RoundTrip | undefined {
    const seq = withoutFlags(acked);
    const reachability = this.#table.get(from)?.reachability;
    reachability?.onAck((acked & DETOUR) !== 0);
    this.#silence.onAnswer(seq);
    const relay = this.#relays.get(seq);
    if (relay !== undefined) {
      this.#relays.delete(seq);
      this.#out.send(relay.requester, [{ kind: 'ack', seq: relay.requesterSeq }]);
      return undefined;
    }
    const check = this.#checks.get(seq);
    if (check !== undefined) return void this.#checks.delete(seq);
    const probe = [this.#probe, this.#failed].find((one) => one?.seq === seq);
    if (probe === undefined) return undefined;
    if (probe === this.#probe) {
      this.#endProbe(probe);
      this.#awareness.change(-1);
    }
    const { member, sentMs } = probe;
    const rttMs = nowMs - sentMs;
    if (from !== member || (acked & REPEATED) !== 0 || rttMs > ROUND_TRIP_MS_MAX) return undefined;
    reachability?.onRoundTrip(rttMs);
    return { member, rttMs };
  }

  /** Only members that are reached directly see this one's mapping as all others would. */
  onMapping(member: MemberId, endpoint: MemberEndpoint, from: MemberId): void {
    const reachability = this.#table.get(from)?.reachability;
    if (member === from) reachability?.onReport(endpoint);
    else if (member === this.#self.id && reachability?.isDirect) this.#mapping = endpoint;
  }

  onNack(seq: number): void {
    this.#silence.onNack(withoutFlags(seq));
    if (this.#probe?.seq === withoutFlags(seq) && this.#probe.nacksMissing > 0)
      this.#probe.nacksMissing -= 1;
  }

  onConnect(seq: number, result: ConnectResult): ProbeFailure | undefined {
    if (result === 'timeout') {
      const member = this.#silence.onConnectTimeout(seq, this.#table.activeCount > 1);
      if (member !== undefined) return { member, evidence: 'silent' };
    } else this.#silence.onAnswer(seq);
    const check = this.#checks.get(seq);
    if (check !== undefined) {
      if (result !== 'timeout') this.#silence.cancel(check.member);
      if (result === 'refused') {
        check.refused = true;
        return this.#confirmExit(seq, check);
      }
      return void this.#checks.delete(seq);
    }
    const probe = this.#probe;
    if (probe?.seq !== seq) return undefined;
    if (result !== 'timeout') this.#silence.cancel(probe.member);
    if (result === 'answered') {
      this.#endProbe(probe);
      this.stats.probesTcpOnly += 1;
      return undefined;
    }
    if (result !== 'refused') return undefined;
    this.#probe = undefined;
    this.stats.probesFailed += 1;
    return { member: probe.member, evidence: 'exited' };
  }

  onTimeout(nowMs: number): ProbeFailure[] {
    const failures: ProbeFailure[] = [];
    this.#onProbeTimeout(nowMs, failures);
    this.#onRelayTimeout(nowMs);
    this.#onCheckTimeout(nowMs, failures);
    for (const round of this.#silence.takeDue(nowMs)) this.#sendRound(round, nowMs);
    const successor = this.#watch.onTimeout(nowMs);
    if (successor !== undefined) {
      this.check(successor, false, nowMs);
      this.#verifySuccessors(nowMs);
    }
    return failures;
  }

  /** Excludes a pause of this process from the timeouts: acks may wait in the socket. */
  postpone(byMs: number): void {
    const probe = this.#probe;
    if (probe !== undefined) {
      if (probe.indirectAtMs !== undefined) probe.indirectAtMs += byMs;
      probe.repeatAtMs += byMs;
      probe.nextMs += byMs;
      probe.endMs += byMs;
    }
    if (this.#nextProbeMs !== undefined) this.#nextProbeMs += byMs;
    for (const check of this.#checks.values()) {
      if (check.timeoutAtMs !== undefined) check.timeoutAtMs += byMs;
      check.endMs += byMs;
    }
  }

  nextDeadlineMs(): number {
    let deadlineMs = Math.min(
      this.#nextProbeMs ?? Number.POSITIVE_INFINITY,
      this.#watch.nextDeadlineMs(),
      this.#silence.nextDeadlineMs(),
      this.#probe?.indirectAtMs ?? Number.POSITIVE_INFINITY,
      this.#probe?.repeatAtMs ?? Number.POSITIVE_INFINITY,
    );
    for (const { nackAtMs, endMs } of this.#relays.values()) {
      deadlineMs = Math.min(deadlineMs, nackAtMs ?? endMs);
    }
    for (const { timeoutAtMs, endMs } of this.#checks.values()) {
      deadlineMs = Math.min(deadlineMs, timeoutAtMs ?? endMs);
    }
    return deadlineMs;
  }

  #onProbeTimeout(nowMs: number, failures: ProbeFailure[]): void {
    const probe = this.#probe;
    if (probe?.indirectAtMs !== undefined && nowMs >= probe.indirectAtMs)
      this.#startIndirectProbe(probe, nowMs);
    if (probe !== undefined && nowMs >= probe.repeatAtMs) {
      probe.repeatAtMs = nowMs + this.#config.probeIntervalMs;
      const member = this.#table.get(probe.member);
      if (member !== undefined && nowMs < probe.endMs) {
        this.#sendPing(member, probe.seq + REPEATED, nowMs);
      }
    }
    if (this.#nextProbeMs === undefined || nowMs < this.#nextProbeMs) return;
    if (probe !== undefined && this.#probe === probe) {
      this.stats.probesFailed += 1;
      this.#failed = probe;
      // Each relay that sent neither ack nor nack indicates a problem of this member itself.
      this.#awareness.change(probe.nacksMissing);
      failures.push({ member: probe.member });
    }
    if (nowMs >= this.#quiesceFromMs && this.#mayQuiesce()) this.#watch.rest(nowMs);
    else this.#watch.wake();
    this.#startProbe(this.#nextMember(), nowMs);
  }

  /** Suspicions need confirmations, and the ring cannot watch members that only detours reach. */
  #mayQuiesce(): boolean {
    const table = this.#table;
    const isWatchable = (member: KnownMember) =>
      !isActiveMember(member) || table.isMetered(member) || this.#mayConnect(member);
    return (
      this.#awareness.score === 0 && table.suspects.size === 0 && table.members.every(isWatchable)
    );
  }

  #startProbe(member: KnownMember | undefined, nowMs: number): void {
    const { probeIntervalMs, probeTimeoutMs, restProbeIntervals } = this.#config;
    const intervals = this.#watch.isQuiescent ? restProbeIntervals : 1;
    const nextMs = nowMs + intervals * this.#awareness.scale(probeIntervalMs);
    this.#nextProbeMs = nextMs;
    this.#probe = undefined;
    if (member === undefined) return;
    const endMs = nowMs + this.#timeoutMs(member, probeIntervalMs, PROBE_ROUND_TRIPS);
    this.#nextProbeMs = endMs;
    const seq = this.#nextSeq();
    this.#probe = {
      member: member.update.member,
      seq,
      sentMs: nowMs,
      indirectAtMs: nowMs + this.#timeoutMs(member, probeTimeoutMs, 1.5),
      repeatAtMs: nowMs + probeIntervalMs,
      nextMs,
      endMs,
      nacksMissing: 0,
    };
    this.stats.probes += 1;
    this.#sendPing(member, seq, nowMs);
  }

  /** Members across a metered link are probed only until they answer. */
  #nextMember(): KnownMember | undefined {
    for (let left = this.#table.activeCount; left > 0; left--) {
      const member = this.#table.get(this.#order.next() ?? ('' as MemberId));
      if (member === undefined || !this.#table.isMetered(member)) return member;
      if (!isAlive(member) || !member.reachability.isVerified) return member;
    }
    return undefined;
  }

  #endProbe(probe: Probe): void {
    this.#probe = undefined;
    this.#nextProbeMs = probe.nextMs;
    const member = this.#table.get(probe.member);
    if (member !== undefined) member.reachability.isVerified = true;
  }

  #timeoutMs({ reachability }: KnownMember, configuredMs: number, roundTrips: number): number {
    return Math.max(this.#awareness.scale(configuredMs), roundTrips * reachability.roundTripMs);
  }

  /** A TCP probe proves nothing if the address belongs to another host here, as private addresses may. */
  #mayConnect({ reachability, update }: KnownMember): boolean {
    return !reachability.isIndirect && !sameEndpoint(update.endpoint, this.#self.endpoint);
  }

  #startIndirectProbe(probe: Probe, nowMs: number): void {
    probe.indirectAtMs = undefined;
    this.wake(nowMs);
    const target = this.#table.get(probe.member);
    if (target === undefined) return;
    this.stats.probesIndirect += 1;
    this.#testSilence(target, nowMs);
    // Without relays, the missing ack counts like one missing nack.
    probe.nacksMissing = Math.max(1, this.#askRelays(target, probe.seq));
    this.#pingDetours(target, probe.seq + REPEATED, nowMs);
    if (!this.#mayConnect(target)) return;
    const { endpoint } = target.update;
    this.#out.connect({ id: probe.seq, endpoint, timeoutMs: Math.max(1, probe.endMs - nowMs) });
  }

  /** @returns The number of members that were asked to ping the target. */
  #askRelays(target: KnownMember, seq: number): number {
    const relays = this.#table.random(
      this.#config.indirectProbesCount,
      this.#prng,
      (member) =>
        isAlive(member) &&
        member !== target &&
        !member.reachability.isIndirect &&
        !this.#table.isMetered(member),
    );
    const { member, endpoint } = target.update;
    for (const relay of relays) {
      this.#out.send(relay.update.endpoint, [
        { kind: 'pingRequest', seq: seq + DETOUR, target: member, endpoint },
      ]);
    }
    return relays.length;
  }

  /** Silence means something only at an address that has answered before. */
  #testSilence(member: KnownMember, nowMs: number): void {
    const isOpen = member.suspicion?.isSilent !== true && !this.#table.isMetered(member);
    if (isOpen && member.reachability.isDirect) this.#silence.start(member, this.#nextSeq(), nowMs);
  }

  #sendRound({ member, seq, timeoutMs, asksWitnesses }: SilenceRound, nowMs: number): void {
    const { endpoint } = member.update;
    this.#out.sendBare(endpoint, this.#ping(member, seq, nowMs));
    this.#out.connect({ id: seq, endpoint, timeoutMs });
    if (asksWitnesses) this.#askRelays(member, seq);
  }

  /** Makes the next successor that has never answered do so, because only then can its silence be tested. */
  #verifySuccessors(nowMs: number): void {
    const unknown = this.#watch.successors
      .slice(1)
      .find(({ reachability }) => !reachability.isVerified);
    if (unknown !== undefined) this.#sendPing(unknown, this.#nextSeq(), nowMs);
  }

  #onRelayTimeout(nowMs: number): void {
    for (const [seq, relay] of this.#relays) {
      if (relay.nackAtMs !== undefined && nowMs >= relay.nackAtMs) {
        relay.nackAtMs = undefined;
        this.#out.send(relay.requester, [{ kind: 'nack', seq: relay.requesterSeq }]);
      }
      if (nowMs >= relay.endMs) this.#relays.delete(seq);
    }
  }

  #onCheckTimeout(nowMs: number, failures: ProbeFailure[]): void {
    for (const [seq, check] of this.#checks) {
      if (check.timeoutAtMs !== undefined && nowMs >= check.timeoutAtMs) {
        check.timeoutAtMs = undefined;
        const member = this.#table.get(check.member);
        if (member === undefined || !isActiveMember(member)) {
          this.#checks.delete(seq);
          continue;
        }
        this.#onMissingAck(member, nowMs);
        if (!check.connecting) {
          if (!member.reachability.isDirect) this.#pingDetours(member, seq, nowMs);
          this.#connect(seq, check, member.update.endpoint);
        }
        const failure = this.#confirmExit(seq, check);
        if (failure !== undefined) failures.push(failure);
      }
      if (nowMs >= check.endMs) this.#checks.delete(seq);
    }
  }

  /** A quiescent member also probes at once, because no other member would do so soon. */
  #onMissingAck(member: KnownMember, nowMs: number): void {
    const { isQuiescent, successors } = this.#watch;
    this.wake(nowMs);
    this.#testSilence(member, nowMs);
    const next = successors[successors.indexOf(member) + 1];
    if (next?.reachability.isDirect && successors.includes(member)) this.check(next, false, nowMs);
    if (!isQuiescent) return;
    this.#startProbe(member, nowMs);
    // A direct ping has failed already. The requests also wake their receivers.
    if (this.#probe !== undefined) this.#startIndirectProbe(this.#probe, nowMs);
  }

  #connect(seq: number, check: Check, endpoint: MemberEndpoint): void {
    check.connecting = true;
    this.#out.connect({ id: seq, endpoint, timeoutMs: this.#config.probeTimeoutMs });
  }

  /** Reports the exit when both conditions hold: no ack, and a refused connection. */
  #confirmExit(seq: number, check: Check): ProbeFailure | undefined {
    if (!check.refused || check.timeoutAtMs !== undefined) return undefined;
    this.#checks.delete(seq);
    return { member: check.member, evidence: 'exited' };
  }

  /** The direct route is always tried: that shows when it works again. */
  #sendPing(member: KnownMember, seq: number, nowMs: number, triesDetours = false): void {
    const { isIndirect } = member.reachability;
    const ping = this.#ping(member, seq, nowMs);
    // An update is sent only a few times, which must not be spent on a member that is probably gone.
    if (isIndirect || !isAlive(member)) this.#out.sendBare(member.update.endpoint, ping);
    else this.#out.send(member.update.endpoint, ping);
    if (isIndirect || triesDetours) this.#pingDetours(member, seq, nowMs);
  }

  #pingDetours(member: KnownMember, seq: number, nowMs: number): void {
    const routes = member.reachability.tryDetours();
    const ping = this.#ping(member, seq + DETOUR, nowMs);
    if (member.reachability.isIndirect)
      this.#out.sendCopies(routes, [...ping, ...this.#mappings(member)]);
    else for (const route of routes) this.#out.sendBare(route, ping);
  }

  #mappings({ update, reachability }: KnownMember): SwimMessage[] {
    const known = [
      [this.#self.id, this.#mapping],
      [update.member, reachability.observed],
    ] as const;
    return known.flatMap(([member, endpoint]) =>
      endpoint === undefined ? [] : { kind: 'mapping', member, endpoint },
    );
  }

  #ping(member: KnownMember, seq: number, nowMs: number): SwimMessage[] {
    const { member: target } = member.update;
    return [{ kind: 'ping', seq, target }, ...this.#suspicionOf(member, nowMs)];
  }

  /**
   * Lifeguard's buddy system: a ping to a suspect includes the suspicion, so that it can refute.
   */
  #suspicionOf(member: KnownMember, nowMs: number): SwimMessage[] {
    return isAlive(member) ? [] : [updateMessage(currentUpdate(member, nowMs))];
  }

  #nextSeq(): number {
    this.#seq = (this.#seq + SEQ_STEP) >>> 0;
    return this.#seq;
  }
}

function withoutFlags(seq: number): number {
  return seq - (seq % SEQ_STEP);
}
