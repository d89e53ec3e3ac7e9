import { type CounterWriter, TOTAL_INDEX } from '../../../overlay/core/counters.js';
import { PROTOCOL_TCP } from '../../../wire/ipv4.js';
import {
  decodeTcpHeader,
  TCP_ACK,
  TCP_FIN,
  TCP_FLAGS_OFFSET,
  TCP_RST,
  TCP_SYN,
} from '../../../wire/tcp.js';
import type { Balancer } from '../../balance/balancer.js';
import { RESPONSE_TIMEOUT_MS } from '../../balance/config.js';
import {
  type FlowTable,
  PORTS,
  SEGMENT_PROTOCOL,
  TCP_CLOSED,
  TCP_CLOSING,
  TCP_OPEN,
  TCP_OPENING,
} from './flow-table.js';
import type { VipPacket } from './vip-packet.js';
import type { VipServices } from './vip-services.js';

/** Response timeouts handled per call; each flow needs three packets to get there, a batch has fewer. */
const TIMEOUTS_MAX = 128;

/**
 * Follows the TCP state of flows from the packets that pass, and reports to the service's balancer
 * how its backends respond (passive health checks).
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
      flows.stopWaiting(flow);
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
      const ticket = flows.ticket[flow] as number;
      this.#balancerOf(flow)?.succeeded(ticket, this.nowMs, undefined, this.#portOf(flow));
      return;
    }
    const header = decodeTcpHeader(view, transport, end);
    if (typeof header !== 'number') return;
    const flags = view.getUint8(transport + TCP_FLAGS_OFFSET);
    const state = flows.state[flow] as number;
    const isSyn = (flags & TCP_SYN) !== 0;
    const payload = end - transport - header;
    // Data on a SYN (TCP Fast Open) is not counted: if it was not accepted, it is sent again.
    const advance = isSyn ? 1 : payload;
    const next = (view.getInt32(transport + 4) + advance + ((flags & TCP_FIN) === 0 ? 0 : 1)) | 0;
    const sequences = isUp ? flows.sequenceUp : flows.sequenceDown;
    // False for retransmissions and keep-alive probes, which repeat the last byte or carry none.
    const isNew = ((next - (sequences[flow] as number)) | 0) > 0;
    if (isNew || (isSyn && state === TCP_OPENING)) sequences[flow] = next;
    if ((flags & TCP_RST) !== 0) {
      this.#onReset(flow, isUp);
      return;
    }
    if (isSyn) {
      if (!isUp && state === TCP_OPENING && (flags & TCP_ACK) !== 0) this.#onAccepted(flow);
    } else if (payload > 0 && isNew && state === TCP_OPEN && flows.isUnanswered(flow)) {
      if (isUp) flows.startWaiting(flow, this.nowMs);
      else this.#onResponse(flow);
    }
    if ((flags & TCP_FIN) !== 0) this.#onFin(flow, isUp);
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

  #onAccepted(flow: number): void {
    const flows = this.#flows;
    flows.state[flow] = TCP_OPEN;
    const latencyMs = this.nowMs - (flows.openedMs[flow] as number);
    this.#balancerOf(flow)?.connected(flows.ticket[flow] as number, latencyMs);
  }

  /** The backend sent its first byte, or closed the connection with a FIN. */
  #onResponse(flow: number): void {
    const flows = this.#flows;
    const requestMs = flows.requestMs(flow);
    flows.stopWaiting(flow);
    const waitedMs = Number.isNaN(requestMs) ? undefined : this.nowMs - requestMs;
    const ticket = flows.ticket[flow] as number;
    this.#balancerOf(flow)?.succeeded(ticket, this.nowMs, waitedMs, this.#portOf(flow));
    this.#countEjection(flow);
  }

  /** A reset by the backend is a failure if the client was still waiting for the first byte. */
  #onReset(flow: number, isUp: boolean): void {
    const flows = this.#flows;
    const state = flows.state[flow] as number;
    const isEarly =
      state === TCP_OPENING ||
      (state === TCP_OPEN && flows.isUnanswered(flow) && flows.fins[flow] === 0);
    if (!isUp && isEarly) {
      if (state === TCP_OPENING && this.#mayListenOnIpv4Only(flow))
        this.#counters.add(TOTAL_INDEX.vipFailures, 1);
      else this.fail(flow);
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

  #onFin(flow: number, isUp: boolean): void {
    const flows = this.#flows;
    if (!isUp && flows.state[flow] === TCP_OPEN && flows.isUnanswered(flow)) this.#onResponse(flow);
    flows.fins[flow] = (flows.fins[flow] as number) | (isUp ? 1 : 2);
    if (flows.fins[flow] === 3) this.#close(flow, TCP_CLOSING);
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

  /** Protocol and port of the service, as one number. */
  #portOf(flow: number): number {
    const protocol = this.#flows.word(flow, SEGMENT_PROTOCOL) & 0xff;
    return (protocol << 16) | (this.#flows.word(flow, PORTS) & 0xffff);
  }
}
