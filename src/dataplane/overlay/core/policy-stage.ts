import type { PacketBatch } from '../../core/batch.ts';
import { FlowCounts } from '../../core/flow-counts.ts';
import {
  type AcceptedConnection,
  type FlowVerdict,
  nameFlowProtocol,
  type PolicyUpdate,
  SESSION_CHECK_MS,
  SESSION_IDLE_MS,
  SESSIONS_MAX,
  UNKNOWN_IDENTITY,
} from '../../core/policy.ts';
import { MAC_GROUP_BIT_HIGH, macHigh, macLow, macOf } from '../../wire/ethernet.ts';
import { PROTOCOL_TCP, PROTOCOL_UDP } from '../../wire/ipv4.ts';
import { PORT_INDEXES_MAX } from './diff.ts';
import {
  FRAME_DATAGRAM,
  FRAME_EXEMPT,
  FRAME_SEGMENT,
  FRAME_SYN,
  PolicyFlowKey,
} from './policy-flow-key.ts';
import { PolicyTable } from './policy-table.ts';
import { Refusals } from './refusals.ts';
import type { SegmentState } from './segments.ts';
import { type VtepParts, writeVipSource } from './service-stages.ts';
import { type SessionKey, type SessionPeer, Sessions } from './sessions.ts';
import { ABSENT } from './word-table.ts';

/** Describes a session for another process. The MAC is that of its port. */
export type SavedSession = SessionKey & {
  readonly vni: number;
  readonly mac: number;
  readonly ageMs: number;
  readonly isOutgoing: boolean;
  readonly peer: SessionPeer | undefined;
};

/** The tables never have this generation, so a session with it is evaluated at its next frame. */
const STALE = 0;

/** Where the policy is evaluated for frames to a port. */
export type PolicyEvaluator = 'thread' | 'kernel' | 'none';

/**
 * Evaluates and counts the flows to local ports, by the identity of the source MAC. Its twin is kernel/bpf/policy.h, which
 * evaluates all frames to a veth.
 *
 * A flow that has passed leaves a *session*, by which its further frames pass with one look-up. The session is evaluated
 * again after each change of the tables, which ends flows that have lost their permission, and after `SESSION_CHECK_MS`,
 * which shows long flows in the counts.
 *
 * - TCP: every SYN is evaluated. All connections of a peer to one port share a session. Segments without a session belong
 *   to the endpoint's own connections and pass, so no connection depends on this state.
 * - Other protocols: the side that sends first owns the session. The answers in an outgoing session pass while the peer's
 *   policy allows the flow. Sent and denied frames renew a session too, so a revoked flow does not return with its
 *   server as the owner.
 */
export class PolicyStage {
  readonly counts = new FlowCounts();
  readonly refusals: Refusals;
  /** Counts the calls of `setEvaluator`. */
  evaluatorChanges = 0;
  readonly #table = new PolicyTable();
  readonly #parts: VtepParts;
  readonly #seed: number;
  readonly #flowKey = new PolicyFlowKey();
  readonly #evaluators = new Array<PolicyEvaluator>(PORT_INDEXES_MAX).fill('thread');
  /** The tables are separate so that a flood of datagrams evicts no connection. A node with only veths needs neither. */
  #tcp: Sessions | undefined;
  #others: Sessions | undefined;
  #generation = 1;

  constructor(parts: VtepParts, seed: number) {
    this.#parts = parts;
    this.#seed = seed;
    this.refusals = new Refusals(parts);
  }

  apply(update: PolicyUpdate): void {
    this.#table.apply(update);
    this.#generation = (this.#generation + 1) | 0;
  }

  setEvaluator(port: number, evaluator: PolicyEvaluator): void {
    this.#evaluators[port] = evaluator;
    this.evaluatorChanges += 1;
  }

  /** Returns whether this stage must see each frame from and to the port. */
  inspects(port: number): boolean {
    return this.#evaluators[port] === 'thread';
  }

  /** Marks the answer of a backend that this thread has chosen, because the programs do not know that backend. */
  markAnswer(view: DataView, port: number, offset: number): void {
    if (this.#evaluators[port] === 'kernel') writeVipSource(view, offset);
  }

  /** The indexes may be given to other endpoints. */
  removePorts(ports: readonly number[]): void {
    if (ports.length === 0) return;
    const removed = new Set(ports);
    for (const port of ports) this.#evaluators[port] = 'thread';
    for (const sessions of [this.#tcp, this.#others])
      for (let session = 0; sessions !== undefined && session < SESSIONS_MAX; session++)
        if (removed.has(sessions.portOf(session))) sessions.delete(session);
  }

  /** Returns whether a frame may be delivered to a port. Otherwise it has been counted, and perhaps answered. */
  admit(batch: PacketBatch, segment: SegmentState, port: number, offset: number, end: number) {
    if (this.#evaluators[port] !== 'thread') return true;
    const flowKey = this.#flowKey;
    const kind = flowKey.read(batch.view, offset, end, false);
    if (kind === FRAME_EXEMPT) return true;
    // Outside clients must not be able to fill the table.
    if (segment.isIngress) flowKey.peerPort = 0;
    const sessions = this.#sessionsOf(flowKey.protocol);
    const session = sessions.find(port, flowKey);
    if (session === -1 && kind === FRAME_SEGMENT) return true;
    const isCurrent =
      session !== -1 &&
      kind !== FRAME_SYN &&
      sessions.generation[session] === this.#generation &&
      !this.#isOlder(sessions, session, SESSION_CHECK_MS);
    if (isCurrent) return true;
    const isOpen =
      session !== -1 &&
      kind !== FRAME_SYN &&
      (kind === FRAME_SEGMENT || !this.#isOlder(sessions, session, SESSION_IDLE_MS));
    // The last frames of a flow may arrive after its sender has left the tables.
    const peer = this.#identifyPeer(segment) ?? (isOpen ? sessions.peer[session] : undefined);
    if (this.#evaluate(segment, port, peer, session, isOpen)) return true;
    // The record of an unknown sender may be on its way, so its retransmission gets a chance.
    if (peer !== undefined) this.refusals.answer(batch, segment, offset, end);
    this.#parts.counters.drop('policy_denied');
    return false;
  }

  /** Like `admit`, for a copy of a flooded frame. One for another endpoint's MAC is no flow to this port. */
  admitCopy(batch: PacketBatch, segment: SegmentState, port: number, offset: number, end: number) {
    if (this.#evaluators[port] !== 'thread') return true;
    if ((batch.view.getUint16(offset) & MAC_GROUP_BIT_HIGH) !== 0)
      return this.admit(batch, segment, port, offset, end);
    if (!this.#table.isEnforcing(segment.vni, this.#identifyPort(segment, port))) return true;
    this.#parts.counters.drop('policy_denied');
    return false;
  }

  /** Takes each frame from a port, with the destination that it has on the wire. */
  noteSent(view: DataView, segment: SegmentState, port: number, offset: number, end: number): void {
    if (this.#evaluators[port] !== 'thread' || segment.isIngress) return;
    const flowKey = this.#flowKey;
    const kind = flowKey.read(view, offset, end, true);
    if (kind !== FRAME_SYN && kind !== FRAME_DATAGRAM) return;
    const sessions = this.#sessionsOf(flowKey.protocol);
    const session = sessions.find(port, flowKey);
    if (kind === FRAME_SYN) {
      // The port that the peer once connected to is now that of a client.
      if (session !== -1) sessions.delete(session);
      return;
    }
    if ((flowKey.peerHigh & MAC_GROUP_BIT_HIGH) !== 0) return;
    if (session !== -1 && !this.#isOlder(sessions, session, SESSION_CHECK_MS)) return;
    const peer = this.#identifyPeer(segment);
    const isIncoming =
      session !== -1 &&
      sessions.isOutgoing[session] === 0 &&
      (peer === undefined || sessions.peer[session]?.identity === peer.identity) &&
      !this.#isOlder(sessions, session, SESSION_IDLE_MS);
    this.#renew(sessions, isIncoming ? session : this.#store(port, flowKey, session, peer, true));
  }

  /**
   * Evaluates a local client's new flow before it gets a backend, which a refusal would otherwise count against. A denied
   * flow is counted and answered.
   *
   * @param vip The frame's destination, as four words.
   */
  evaluateAtVip(
    batch: PacketBatch,
    segment: SegmentState,
    vip: Int32Array,
    offset: number,
    end: number,
  ): FlowVerdict {
    const { vni } = segment;
    const owner = this.#table.findVipOwner(vni, vip);
    if (owner === undefined) return 'allowed';
    const flowKey = this.#flowKey;
    flowKey.read(batch.view, offset, end, false);
    const client = this.#identifyPeer(segment);
    const protocol = nameFlowProtocol(flowKey.protocol);
    const verdict = this.#table.decide(vni, client, owner, protocol, flowKey.port);
    if (verdict !== 'denied') return verdict;
    this.#count(vni, client, owner, verdict, 1);
    this.#parts.counters.drop('policy_denied');
    this.refusals.answer(batch, segment, offset, end);
    return verdict;
  }

  /** Counts the first frame of a task that is its own backend. Such frames are not evaluated on arrival. */
  countHairpin(
    view: DataView,
    segment: SegmentState,
    offset: number,
    end: number,
    verdict: FlowVerdict,
  ) {
    this.#flowKey.read(view, offset, end, false);
    const task = this.#identifyPeer(segment);
    this.#count(segment.vni, task, task?.identity ?? UNKNOWN_IDENTITY, verdict, 1);
  }

  /**
   * Ends the idle connections that have lost their permission. Each client gets a segment outside its window, and must
   * answer that with its sequence numbers (RFC 9293 §3.10.7.4). The refusal of that answer resets both ends.
   */
  probe(batch: PacketBatch, port: number, connections: readonly AcceptedConnection[]): void {
    const { tables } = this.#parts;
    const segment = tables.portSegment[port];
    if (segment === undefined) return;
    const [{ vni, slot }, own] = [segment, tables.portMac(port)];
    const destination = this.#identifyPort(segment, port);
    for (const connection of connections) {
      const words = Int32Array.from(connection.words);
      const client = tables.neighborAt(slot, words, 4);
      const peer = this.#table.identify(vni, client);
      if (peer === undefined || client === own || tables.neighborAt(slot, words, 0) !== own)
        continue;
      if (this.#table.decide(vni, peer, destination, 'tcp', connection.port) !== 'denied') continue;
      const ports = (connection.port << 16) | connection.peerPort;
      const fields = { sequence: 0, acknowledgment: 0, isAck: true, isProbe: true };
      this.refusals.sendSegment(batch, segment, client, own, {
        words,
        from: 0,
        to: 4,
        ports,
        ...fields,
      });
    }
  }

  #identifyPort({ vni }: SegmentState, port: number): string {
    return (
      this.#table.identify(vni, this.#parts.tables.portMac(port))?.identity ?? UNKNOWN_IDENTITY
    );
  }

  /** @param sinceMs The time of an earlier call. Only sessions that were evaluated since then are saved. */
  *save(sinceMs = Number.NEGATIVE_INFINITY): Generator<SavedSession> {
    const { tables, clock } = this.#parts;
    clock.reset();
    for (const sessions of [this.#tcp, this.#others])
      for (let session = 0; sessions !== undefined && session < SESSIONS_MAX; session++) {
        const port = sessions.portOf(session);
        const checkedMs = sessions.checkedMs[session] as number;
        const vni = port === -1 || checkedMs < sinceMs ? undefined : tables.portSegment[port]?.vni;
        if (vni === undefined) continue;
        yield {
          ...sessions.keyOf(session),
          vni,
          mac: tables.portMac(port),
          ageMs: clock.nowMs - checkedMs,
          isOutgoing: sessions.isOutgoing[session] === 1,
          peer: sessions.peer[session],
        };
      }
  }

  /** The sessions are evaluated again at their next frame. */
  restore(saved: readonly SavedSession[]): void {
    const { tables, clock } = this.#parts;
    clock.reset();
    for (const each of saved) {
      const slot = tables.segmentOf(each.vni)?.slot ?? ABSENT;
      const location = tables.locate(slot, macHigh(each.mac), macLow(each.mac));
      if (location === ABSENT || (location & 1) === 0) continue;
      const sessions = this.#sessionsOf(each.protocol);
      const known = sessions.find(location >>> 1, each);
      const session = this.#store(location >>> 1, each, known, each.peer, each.isOutgoing);
      sessions.checkedMs[session] = clock.nowMs - each.ageMs;
      sessions.generation[session] = STALE;
    }
  }

  /** Returns whether the current frame passes. @param isOpen It continues the flow of `session`. */
  #evaluate(
    segment: SegmentState,
    port: number,
    peer: SessionPeer | undefined,
    session: number,
    isOpen: boolean,
  ): boolean {
    const flowKey = this.#flowKey;
    const sessions = this.#sessionsOf(flowKey.protocol);
    // The MAC may have passed to another identity.
    const known = isOpen ? sessions.peer[session] : undefined;
    const isSamePeer = isOpen && known?.identity === peer?.identity;
    const isOutgoing =
      isOpen && sessions.isOutgoing[session] === 1 && (isSamePeer || known === undefined);
    if (isOpen) flowKey.isProbe = sessions.isProbe[session] === 1;
    if (!isOutgoing || this.#isDeniedByPeer(segment, port, peer)) {
      const destination = this.#identifyPort(segment, port);
      const protocol = nameFlowProtocol(flowKey.protocol);
      const verdict = this.#table.decide(segment.vni, peer, destination, protocol, flowKey.port);
      this.#count(segment.vni, peer, destination, verdict, isOpen && verdict !== 'denied' ? 0 : 1);
      if (verdict === 'denied' && isSamePeer) this.#renew(sessions, session);
      if (verdict === 'denied') return false;
    }
    const stored = this.#store(port, flowKey, session, peer, isOutgoing);
    sessions.isProbe[stored] = Number(flowKey.isProbe);
    return true;
  }

  /** Returns whether the peer's policy denies the flow that the port has opened, and that the current frame answers. */
  #isDeniedByPeer({ vni }: SegmentState, port: number, peer: SessionPeer | undefined): boolean {
    const { protocol, peerPort } = this.#flowKey;
    const own = this.#table.identify(vni, this.#parts.tables.portMac(port));
    if (own === undefined || peer === undefined) return false;
    const to = protocol === PROTOCOL_UDP ? peerPort : 0;
    return this.#table.decide(vni, own, peer.identity, nameFlowProtocol(protocol), to) === 'denied';
  }

  /** Keeps a session from ending, and has its next frame evaluated. */
  #renew(sessions: Sessions, session: number): void {
    sessions.checkedMs[session] = this.#parts.clock.nowMs;
    sessions.generation[session] = STALE;
  }

  #count(
    vni: number,
    peer: SessionPeer | undefined,
    destination: string,
    verdict: FlowVerdict,
    count: number,
  ) {
    const { protocol: number, port, isProbe } = this.#flowKey;
    if (isProbe) return;
    const [source, protocol] = [peer?.identity ?? UNKNOWN_IDENTITY, nameFlowProtocol(number)];
    this.counts.add({ vni, source, destination, protocol, port, verdict, count });
  }

  /** @param known The key's session, or -1. */
  #store(
    port: number,
    key: SessionKey,
    known: number,
    peer: SessionPeer | undefined,
    isOutgoing: boolean,
  ) {
    const sessions = this.#sessionsOf(key.protocol);
    const session = known === -1 ? sessions.add(port, key) : known;
    sessions.checkedMs[session] = this.#parts.clock.nowMs;
    sessions.generation[session] = this.#generation;
    sessions.isOutgoing[session] = Number(isOutgoing);
    sessions.isProbe[session] = 0;
    sessions.peer[session] = peer;
    return session;
  }

  #identifyPeer({ vni }: SegmentState): SessionPeer | undefined {
    return this.#table.identify(vni, macOf(this.#flowKey.peerHigh, this.#flowKey.peerLow >>> 0));
  }

  #isOlder(sessions: Sessions, session: number, ms: number): boolean {
    return this.#parts.clock.nowMs - (sessions.checkedMs[session] as number) > ms;
  }

  #sessionsOf(protocol: number): Sessions {
    if (protocol === PROTOCOL_TCP) {
      this.#tcp ??= new Sessions(this.#seed);
      return this.#tcp;
    }
    this.#others ??= new Sessions(this.#seed);
    return this.#others;
  }
}
