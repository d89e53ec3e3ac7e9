import type { OutcomeTally } from '../../../../model/outcomes.ts';
import { REFUSAL_WINDOW } from '../../../core/policy.ts';
import { type CounterWriter, TOTAL_INDEX } from '../../../overlay/core/counters.ts';
import { PROTOCOL_TCP } from '../../../wire/ipv4.ts';
import {
  decodeTcpHeader,
  TCP_ACK,
  TCP_FIN,
  TCP_FLAGS_OFFSET,
  TCP_RST,
  TCP_SYN,
  TCP_WINDOW_OFFSET,
} from '../../../wire/tcp.ts';
import { NO_BACKEND } from '../../balance/backend-set.ts';
import type { Balancer } from '../../balance/balancer.ts';
import { RESPONSE_TIMEOUT_MS } from '../../balance/config.ts';
import {
  BACKEND_SIDE,
  CLIENT_SIDE,
  type FlowTable,
  OVERDUE,
  PORTS,
  SEGMENT_PROTOCOL,
  SENT_FIN,
  SENT_RESET,
  SENT_SYN,
  TCP_CLOSED,
  TCP_CLOSING,
  TCP_OPEN,
  TCP_OPENING,
  UNASKED,
} from './flow-table.ts';
import { acknowledgesFin, advance, isInOrder, isNear, isNext } from './tcp-ends.ts';
import type { VipPacket } from './vip-packet.ts';
import type { VipServices } from './vip-services.ts';

/**
 * One call handles this many response timeouts. Each flow needs three packets to get there, so a batch cannot add as
 * many.
 */
const TIMEOUTS_MAX = 128;

/**
 * Follows the TCP state of flows from the packets that pass, and reports to the service's balancer how its backends
 * respond (passive health checks).
 *
 *              SYN-ACK              both FINs
 *   OPENING ───────────► OPEN ─────────────────► CLOSING
 *      │                 │  ▲
 *      │           reset │  │ the side that sent the reset goes on
 *      │                 ▼  │
 *      └──── reset ────► CLOSED
 *
 * Only a segment whose sequence numbers fit changes the state, so a blind reset or FIN ends no flow (RFC 5961). A flow
 * counts as load of its backend while it is OPENING or OPEN.
 */
export class VipTracker {
  readonly #packet: VipPacket;
  readonly #flows: FlowTable;
  readonly #services: VipServices;
  readonly #counters: CounterWriter;
  /** Monotonic time of the current batch. */
  nowMs = 0;

  constructor(packet: VipPacket, flows: FlowTable, services: VipServices, counters: CounterWriter) {
    this.#packet = packet;
    this.#flows = flows;
    this.#services = services;
    this.#counters = counters;
  }

  get awaitsResponse(): boolean {
    return this.#flows.waitingSince(Infinity) !== -1;
  }

  /** Advances the time and reports backends whose first byte is overdue. */
  tick(nowMs: number): void {
    this.nowMs = nowMs;
    const flows = this.#flows;
    for (let count = 0; count < TIMEOUTS_MAX; count++) {
      const flow = flows.waitingSince(nowMs - RESPONSE_TIMEOUT_MS);
      if (flow === -1) return;
      flows.stopWaiting(flow, OVERDUE);
      this.tallyOf(flow)?.add('silent', nowMs);
      this.#counters.add(TOTAL_INDEX.vipSilences, 1);
      const ticket = flows.ticket[flow] as number;
      this.#balancerOf(flow)?.timedOut(ticket, nowMs, this.#portOf(flow));
      this.#countEjection(flow);
    }
  }

  /** Updates the flow of the current packet; `isUp`: from client to backend. */
  track(view: DataView, flow: number, isUp: boolean): void {
    const { protocol, transport, end } = this.#packet;
    const flows = this.#flows;
    flows.lastMs[flow] = this.nowMs;
    if (protocol !== PROTOCOL_TCP) {
      if (isUp) return;
      this.#onLateAnswer(flow);
      const ticket = flows.ticket[flow] as number;
      this.#balancerOf(flow)?.succeeded(ticket, this.nowMs, undefined, this.#portOf(flow));
      return;
    }
    const header = decodeTcpHeader(view, transport, end);
    if (typeof header !== 'number') return;
    const flags = view.getUint8(transport + TCP_FLAGS_OFFSET);
    const sequence = view.getInt32(transport + 4);
    const acknowledgment = view.getInt32(transport + 8);
    if ((flags & TCP_RST) !== 0)
      this.#onReset(flow, isUp, sequence, view.getUint16(transport + TCP_WINDOW_OFFSET));
    else if ((flags & TCP_SYN) === 0) {
      const payload = end - transport - header;
      this.#onSegment(flow, isUp, sequence, acknowledgment, payload, (flags & TCP_FIN) !== 0);
    } else if (isUp) this.#onClientSyn(flow, sequence);
    else if ((flags & TCP_ACK) !== 0) this.#onBackendSyn(flow, sequence, acknowledgment);
  }

  /** Counts a new flow as failed until its backend shows otherwise. */
  open(flow: number): void {
    if (this.#packet.protocol === PROTOCOL_TCP) this.tallyOf(flow)?.add('unreachable', this.nowMs);
    else {
      this.tallyOf(flow)?.addDatagramFlow(this.nowMs);
      this.#flows.stopWaiting(flow, OVERDUE);
    }
  }

  tallyOf(flow: number): OutcomeTally | undefined {
    return this.#services.tallyAt(this.#flows.service[flow] as number, this.#portOf(flow));
  }

  /** The backend refused the flow, did not accept it in time, or reset it before its first byte. */
  fail(flow: number): void {
    this.#counters.add(TOTAL_INDEX.vipFailures, 1);
    this.#balancerOf(flow)?.failed(this.#flows.ticket[flow] as number, this.nowMs);
    this.#countEjection(flow);
  }

  /** Removes the flow from its backend's load, unless that was done when it closed. */
  release(flow: number): void {
    const state = this.#flows.state[flow] as number;
    if (state === TCP_CLOSING || state === TCP_CLOSED) return;
    this.#balancerOf(flow)?.ended(this.#flows.ticket[flow] as number);
  }

  #onClientSyn(flow: number, sequence: number): void {
    const flows = this.#flows;
    if (flows.state[flow] === TCP_OPENING) flows.sequenceUp[flow] = sequence + 1;
    else flows.ends[flow] = (flows.ends[flow] as number) | SENT_SYN;
  }

  /** Sets the sequence numbers, if it answers a SYN of the client. */
  #onBackendSyn(flow: number, sequence: number, acknowledgment: number): void {
    const flows = this.#flows;
    const isOpening = flows.state[flow] === TCP_OPENING;
    if (!isOpening && ((flows.ends[flow] as number) & SENT_SYN) === 0) return;
    flows.sequenceDown[flow] = sequence + 1;
    flows.sequenceUp[flow] = acknowledgment;
    flows.ends[flow] = 0;
    if (!isOpening) return;
    flows.state[flow] = TCP_OPEN;
    this.tallyOf(flow)?.replace('unreachable', 'connected', this.nowMs);
    const latencyMs = this.nowMs - (flows.openedMs[flow] as number);
    this.#balancerOf(flow)?.connected(flows.ticket[flow] as number, latencyMs);
  }

  /** The backend sent its first byte, or closed the connection with a FIN. */
  #onResponse(flow: number, hasData: boolean): void {
    const flows = this.#flows;
    const requestMs = flows.requestMs(flow);
    const waitedMs = Number.isNaN(requestMs) ? undefined : this.nowMs - requestMs;
    const isUnasked = !hasData && waitedMs === undefined;
    flows.stopWaiting(flow, isUnasked ? UNASKED : undefined);
    if (!isUnasked) this.tallyOf(flow)?.add(hasData ? 'answered' : 'closed', this.nowMs);
    const ticket = flows.ticket[flow] as number;
    this.#balancerOf(flow)?.succeeded(ticket, this.nowMs, waitedMs, this.#portOf(flow));
    this.#countEjection(flow);
  }

  #onLateAnswer(flow: number): void {
    if (this.#flows.takeEnd(flow, OVERDUE))
      this.tallyOf(flow)?.replace('silent', 'answered', this.nowMs);
  }

  #onSegment(
    flow: number,
    isUp: boolean,
    sequence: number,
    acknowledgment: number,
    payload: number,
    isFin: boolean,
  ): void {
    const flows = this.#flows;
    const state = flows.state[flow] as number;
    const side = isUp ? CLIENT_SIDE : BACKEND_SIDE;
    const sequences = isUp ? flows.sequenceUp : flows.sequenceDown;
    const next = sequences[flow] as number;
    const peerNext = (isUp ? flows.sequenceDown : flows.sequenceUp)[flow] as number;
    if (state === TCP_OPENING || !isNear(sequence, next) || !isNear(acknowledgment, peerNext))
      return;
    let ends = (flows.ends[flow] as number) & ~(SENT_SYN & side);
    if (isFin && isInOrder(sequence, payload, next)) ends |= SENT_FIN & side;
    if (acknowledgesFin(acknowledgment, peerNext)) ends |= SENT_FIN & ~side;
    flows.ends[flow] = ends;
    sequences[flow] = advance(sequence, payload, next);
    const isNew = sequences[flow] !== next;
    if (state === TCP_OPEN && flows.isUnanswered(flow)) {
      if (isUp && isNew) flows.startWaiting(flow, this.nowMs);
      else if (!isUp && (isNew || flows.hasFin(flow, side))) this.#onResponse(flow, isNew);
    } else if (isNew && !isUp) this.#onLateAnswer(flow);
    else if (isNew && flows.takeEnd(flow, UNASKED)) this.tallyOf(flow)?.add('closed', this.nowMs);
    if ((ends & SENT_FIN) === SENT_FIN) this.#close(flow, TCP_CLOSING);
    else if (
      (ends & SENT_RESET & side) !== 0 &&
      isNext(acknowledgment, peerNext, flows.hasFin(flow, ~side))
    )
      this.#revive(flow);
  }

  /**
   * Reopens a flow after a reset. If the connection has ended after all, the peer answers with a reset at the number
   * that was just acknowledged.
   */
  #revive(flow: number): void {
    const flows = this.#flows;
    const balancer = this.#balancerOf(flow);
    const ticket =
      balancer?.resume(balancer.keyOf(flows.ticket[flow] as number) ?? '') ?? NO_BACKEND;
    if (ticket === NO_BACKEND) return;
    flows.ticket[flow] = ticket;
    flows.ends[flow] = (flows.ends[flow] as number) & ~SENT_RESET;
    flows.state[flow] = TCP_OPEN;
  }

  /** A reset by the backend is a failure if the client was still waiting for the first byte. */
  #onReset(flow: number, isUp: boolean, sequence: number, window: number): void {
    const flows = this.#flows;
    const state = flows.state[flow] as number;
    const side = isUp ? CLIENT_SIDE : BACKEND_SIDE;
    const next = (isUp ? flows.sequenceUp : flows.sequenceDown)[flow] as number;
    if (state !== TCP_OPENING && !isNext(sequence, next, flows.hasFin(flow, side))) return;
    if (state === TCP_OPEN) flows.ends[flow] = (flows.ends[flow] as number) | (SENT_RESET & side);
    const isEarly =
      state === TCP_OPENING ||
      (state === TCP_OPEN && flows.isUnanswered(flow) && !flows.hasFin(flow, CLIENT_SIDE));
    const isFailure = !isUp && isEarly && window !== REFUSAL_WINDOW;
    if (state === TCP_OPENING && (!isFailure || this.#mayListenOnIpv4Only(flow))) {
      if (isFailure) this.#counters.add(TOTAL_INDEX.vipFailures, 1);
      this.tallyOf(flow)?.retract('unreachable');
    } else if (isFailure) {
      if (state === TCP_OPEN) this.tallyOf(flow)?.add('reset', this.nowMs);
      this.fail(flow);
    }
    this.#close(flow, TCP_CLOSED);
  }

  /**
   * A program that listens on IPv4 only refuses IPv6 connections, and clients fall back to IPv4: the
   * outcome of that connection shows the backend's health.
   */
  #mayListenOnIpv4Only(flow: number): boolean {
    const service = this.#services.at(this.#flows.service[flow] as number);
    return !this.#packet.is4 && (service?.addresses.length ?? 0) > 1;
  }

  #close(flow: number, state: number): void {
    this.release(flow);
    this.#flows.stopWaiting(flow);
    this.#flows.state[flow] = state;
  }

  #countEjection(flow: number): void {
    if (this.#services.hasNewEjection(this.#flows.service[flow] as number))
      this.#counters.add(TOTAL_INDEX.vipEjections, 1);
  }

  #balancerOf(flow: number): Balancer | undefined {
    return this.#services.at(this.#flows.service[flow] as number)?.balancer;
  }

  /** Returns protocol and port of the service, as one number. */
  #portOf(flow: number): number {
    const protocol = this.#flows.word(flow, SEGMENT_PROTOCOL) & 0xff;
    return (protocol << 16) | (this.#flows.word(flow, PORTS) & 0xffff);
  }
}
