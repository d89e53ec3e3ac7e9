import type { PacketBatch } from '../../../core/batch.ts';
import { type CounterWriter, TOTAL_INDEX } from '../../../overlay/core/counters.ts';
import type { PolicyStage } from '../../../overlay/core/policy-stage.ts';
import type { SegmentState, SegmentTable } from '../../../overlay/core/segments.ts';
import { macHigh, macLow, readMac } from '../../../wire/ethernet.ts';
import { PROTOCOL_TCP } from '../../../wire/ipv4.ts';
import { TCP_ACK, TCP_FLAGS_OFFSET, TCP_RST, TCP_SYN } from '../../../wire/tcp.ts';
import { swapPorts } from '../../../wire/udp.ts';
import { NO_BACKEND, type Ticket } from '../../balance/backend-set.ts';
import { ATTEMPTS_MAX, keepsBackend, RETRY_AFTER_MS } from '../../policy.ts';
import { findUsed } from './find-used.ts';
import {
  BACKEND,
  BACKEND_PORTS,
  CLIENT,
  FLOW_WORDS,
  type FlowTable,
  PORTS,
  SEGMENT_PROTOCOL,
  TCP_CLOSED,
  TCP_CLOSING,
  TCP_OPEN,
  TCP_OPENING,
  UDP_FLOW,
  VIP,
} from './flow-table.ts';
import type { VipPacket } from './vip-packet.ts';
import type { VipResets } from './vip-resets.ts';
import type { VipBackendTarget, VipServices } from './vip-services.ts';
import type { VipTracker } from './vip-tracker.ts';

/** `FlowTable.nextIdle` is called this often in each batch. */
const EXPIRY_CHECKS = 4;
/** A direct connection has this in place of a service. It is a flow only because one through a VIP had its ports. */
const DIRECT = -1;
/** Moved ports lie below Linux's ephemeral range, as in kernel/bpf/balance.c. */
const MOVED_MIN = 1024;
const MOVED_MAX = 32_767;

type BackendMac = Pick<VipBackendTarget, 'macHigh' | 'macLow'>;

/** A flow, serialized for handover to another process. */
export interface SavedVipFlow {
  readonly vni: number;
  /** The `FLOW_WORDS`, with the protocol alone in `SEGMENT_PROTOCOL`. */
  readonly words: readonly number[];
  /** The ids of service and task; absent for a direct connection. */
  readonly backend?: readonly [string, string] | undefined;
  readonly mac: readonly [high: number, low: number];
  readonly state: number;
  readonly ends: number;
  readonly sequences: readonly [up: number, down: number];
}

/** Connection tracking for VIPs: finds, creates and removes the flow that a packet belongs to. */
export class VipFlows {
  readonly #packet: VipPacket;
  readonly #flows: FlowTable;
  readonly #services: VipServices;
  readonly #tracker: VipTracker;
  readonly #resets: VipResets;
  readonly #tables: SegmentTable;
  readonly #counters: CounterWriter;
  readonly #policy: PolicyStage;
  /** The current packet's flow must not use these backends. */
  readonly #tried: Ticket[] = [];
  /** Counts the flows whose client is their own backend. */
  #hairpins = 0;
  #directs = 0;
  #lastPort = MOVED_MAX;

  constructor(
    packet: VipPacket,
    flows: FlowTable,
    services: VipServices,
    tracker: VipTracker,
    resets: VipResets,
    tables: SegmentTable,
    counters: CounterWriter,
    policy: PolicyStage,
  ) {
    this.#policy = policy;
    this.#packet = packet;
    this.#flows = flows;
    this.#services = services;
    this.#tracker = tracker;
    this.#resets = resets;
    this.#tables = tables;
    this.#counters = counters;
  }

  /**
   * Returns the flow of the current packet, whose destination is a VIP of service `index`, and creates it if the packet
   * starts one. Returns -1 if the packet was answered or dropped.
   */
  ofPacketToVip(batch: PacketBatch, segment: SegmentState, index: number, offset: number): number {
    const { view } = batch;
    const { key, protocol, transport } = this.#packet;
    const ports = view.getInt32(transport);
    key.set(this.#packet.source, CLIENT);
    key.set(this.#packet.destination, VIP);
    key[SEGMENT_PROTOCOL] = (segment.slot << 8) | protocol;
    if (this.#hairpins > 0) {
      // The client may be answering its own flow as the backend.
      key[PORTS] = swapPorts(ports);
      const back = this.#flows.findByVip(key);
      if (back !== -1 && this.#flows.hairpin[back] === 1) {
        this.#tracker.track(view, back, false);
        return back;
      }
    }
    key[PORTS] = ports;
    const isTcp = protocol === PROTOCOL_TCP;
    const flags = isTcp ? view.getUint8(transport + TCP_FLAGS_OFFSET) : 0;
    const isSyn = (flags & (TCP_SYN | TCP_ACK | TCP_RST)) === TCP_SYN;
    let flow = this.#flows.findByVip(key);
    this.#tried.length = 0;
    if (flow !== -1 && !this.#isUsable(flow, isTcp, isSyn)) {
      this.remove(flow);
      flow = -1;
    }
    if (flow === -1) {
      if (isTcp && !isSyn) {
        // The connection is from before a crash. Without a reset the client would hang.
        if ((flags & TCP_RST) === 0) this.#resets.reply(batch, segment, offset);
        else this.#counters.drop('vip_no_flow');
        return -1;
      }
      flow = this.#openIfAllowed(batch, segment, index, offset);
      if (flow === -1) return -1;
    }
    this.#trackUp(view, flow);
    return flow;
  }

  /** Returns -1 if the packet was answered or dropped. */
  #openIfAllowed(batch: PacketBatch, segment: SegmentState, index: number, offset: number): number {
    const { destination, protocol, end } = this.#packet;
    const verdict = this.#policy.evaluateAtVip(batch, segment, destination, offset, end);
    if (verdict === 'denied') return -1;
    const flow = this.#open(batch, index);
    if (flow !== -1) {
      this.#tracker.open(flow);
      if (this.#flows.hairpin[flow] === 1)
        this.#policy.countHairpin(batch.view, segment, offset, end, verdict);
      return flow;
    }
    const port = (protocol << 16) | ((this.#packet.key[PORTS] as number) & 0xffff);
    const outcome = this.#tried.length === 0 ? 'no_task' : 'unreachable';
    this.#services.tallyAt(index, port)?.add(outcome, this.#tracker.nowMs);
    if (protocol === PROTOCOL_TCP) this.#resets.reply(batch, segment, offset);
    else this.#counters.drop('vip_no_backend');
    return flow;
  }

  /**
   * Returns the flow of the current TCP or UDP packet, whose destination is no VIP, or -1 if the packet passes
   * unchanged. A client gets its own replies from a backend even if a flow has the same ports: a UDP flow gives way,
   * and beside a connection the direct one becomes a flow with another port.
   */
  ofDirectPacket(batch: PacketBatch, slot: number, offset: number): number {
    const { view } = batch;
    const flows = this.#flows;
    const { key, protocol, transport, source, destination } = this.#packet;
    key.set(source, CLIENT);
    key.set(destination, VIP);
    key.set(destination, BACKEND);
    key[PORTS] = key[BACKEND_PORTS] = view.getInt32(transport);
    key[SEGMENT_PROTOCOL] = (slot << 8) | protocol;
    const isTcp = protocol === PROTOCOL_TCP;
    const isSyn =
      isTcp &&
      (view.getUint8(transport + TCP_FLAGS_OFFSET) & (TCP_SYN | TCP_ACK | TCP_RST)) === TCP_SYN;
    let flow = this.#directs > 0 ? flows.findByVip(key) : -1;
    if (flow !== -1 && isSyn && !this.#isOpen(flow)) {
      this.remove(flow);
      flow = -1;
    }
    if (flow === -1) {
      const other = isSyn || !isTcp ? flows.findByBackend(key) : -1;
      if (other === -1) return -1;
      if (!isTcp) this.#movePort(other);
      else if (!this.#isOpen(other)) this.remove(other);
      else flow = this.#openDirect(batch, readMac(view, offset));
    }
    if (flow !== -1) this.#trackUp(view, flow);
    return flow;
  }

  #trackUp(view: DataView, flow: number): void {
    if (!this.#isResetOfCollision(view, flow)) this.#tracker.track(view, flow, true);
  }

  /** Changes the port in `BACKEND_PORTS` of the packet's key until no flow has the same replies. */
  #findFreePort(): boolean {
    const { key } = this.#packet;
    for (let attempt = 0; this.#flows.findByBackend(key) !== -1; attempt++) {
      if (attempt === ATTEMPTS_MAX) return false;
      this.#lastPort = this.#lastPort === MOVED_MAX ? MOVED_MIN : this.#lastPort + 1;
      key[BACKEND_PORTS] = (this.#lastPort << 16) | ((key[PORTS] as number) & 0xffff);
    }
    return true;
  }

  /** Gives a flow another client port towards its backend, because its own is in use there. */
  #movePort(flow: number): void {
    this.#packet.loadFlow(this.#flows, flow);
    if (this.#findFreePort()) this.#flows.movePorts(flow, this.#packet.key);
  }

  /**
   * Called after the current packet, from a backend, was translated. If it answers a SYN with neither its own nor a
   * reset, the backend has another connection with these ports (RFC 9293 §3.10.7.4), so the flow takes another.
   */
  avoidCollision(view: DataView, flow: number): void {
    if (this.#flows.state[flow] !== TCP_OPENING) return;
    if ((this.#flagsOf(view) & (TCP_SYN | TCP_RST)) === 0) this.#movePort(flow);
  }

  /**
   * Returns whether the current packet is the client's reset after such an answer. The flow waits for the repeated SYN.
   */
  #isResetOfCollision(view: DataView, flow: number): boolean {
    const flows = this.#flows;
    return (
      flows.state[flow] === TCP_OPENING &&
      flows.word(flow, PORTS) !== flows.word(flow, BACKEND_PORTS) &&
      (this.#flagsOf(view) & TCP_RST) !== 0
    );
  }

  #flagsOf(view: DataView): number {
    const { transport, end, isFirst } = this.#packet;
    const at = transport + TCP_FLAGS_OFFSET;
    return isFirst && at < end ? view.getUint8(at) : 0;
  }

  #isOpen(flow: number): boolean {
    const state = this.#flows.state[flow];
    return state === TCP_OPENING || state === TCP_OPEN;
  }

  #openDirect(batch: PacketBatch, mac: number): number {
    if (!this.#findFreePort()) return -1;
    const backend = { macHigh: macHigh(mac), macLow: macLow(mac) };
    const flow = this.#insert(batch, DIRECT, NO_BACKEND, backend);
    if (flow === -1) return -1;
    this.#directs += 1;
    this.#flows.stopWaiting(flow);
    return flow;
  }

  /** Returns whether an existing flow applies to the current packet, rather than a new one. */
  #isUsable(flow: number, isTcp: boolean, isSyn: boolean): boolean {
    const flows = this.#flows;
    const { nowMs } = this.#tracker;
    const ticket = flows.ticket[flow] as number;
    const service = this.#services.at(flows.service[flow] as number);
    if (service === undefined || !keepsBackend(service.balancer, ticket, isTcp)) return false;
    if (!isTcp) return !flows.isIdle(flow, nowMs);
    if (!isSyn) return true;
    const state = flows.state[flow] as number;
    const ageMs = nowMs - (flows.openedMs[flow] as number);
    // The backend decides whether the SYN is a stray one or begins a new connection (RFC 5961 §4.2).
    if (state === TCP_OPEN) return true;
    if (state !== TCP_OPENING) return false;
    if (ageMs < RETRY_AFTER_MS) return true;
    this.#tracker.fail(flow);
    // The next attempt counts in its place.
    this.#tracker.tallyOf(flow)?.retract('unreachable');
    this.#tried.push(ticket);
    return false;
  }

  #open(batch: PacketBatch, index: number): number {
    const service = this.#services.at(index);
    if (service === undefined) return -1;
    const { balancer } = service;
    const { key, source, is4 } = this.#packet;
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
      const ports = key[PORTS] as number;
      const ticket = balancer.choose(source, ports, this.#tracker.nowMs, this.#tried);
      if (ticket === NO_BACKEND) break;
      const backend = service.backends.get(balancer.keyOf(ticket) ?? '');
      const words = is4 ? backend?.words4 : backend?.words6;
      if (backend !== undefined && words !== undefined) {
        key.set(words, BACKEND);
        key[BACKEND_PORTS] = ports;
        // A task that calls itself gets its frames back with the ports unchanged.
        const isFree = hasSameClientAndBackend(key)
          ? this.#flows.findByBackend(key) === -1
          : this.#findFreePort();
        if (isFree) return this.#insert(batch, index, ticket, backend);
      }
      balancer.ended(ticket);
      this.#tried.push(ticket);
    }
    return -1;
  }

  #insert(batch: PacketBatch, index: number, ticket: Ticket, backend: BackendMac): number {
    const flows = this.#flows;
    const { key, protocol } = this.#packet;
    const { nowMs } = this.#tracker;
    const state = protocol === PROTOCOL_TCP ? TCP_OPENING : UDP_FLOW;
    let flow = flows.insert(key, state, nowMs);
    if (flow === -1) {
      const victim = flows.victim();
      if (victim !== -1) this.#evict(batch, victim);
      flow = flows.insert(key, state, nowMs);
      if (flow === -1) return -1;
    }
    this.#describe(flow, key, index, ticket, backend);
    this.#counters.add(TOTAL_INDEX.vipFlows, 1);
    return flow;
  }

  #describe(flow: number, key: Int32Array, index: number, ticket: Ticket, mac: BackendMac): void {
    const flows = this.#flows;
    flows.ticket[flow] = ticket;
    flows.service[flow] = index;
    flows.macHigh[flow] = mac.macHigh;
    flows.macLow[flow] = mac.macLow;
    const isHairpin = hasSameClientAndBackend(key);
    flows.hairpin[flow] = isHairpin ? 1 : 0;
    if (isHairpin) this.#hairpins += 1;
  }

  /** Leaves out flows whose task is gone. `ServiceVtep.saveFlows` describes the parameter. */
  *save(sinceMs?: number): Generator<SavedVipFlow> {
    const flows = this.#flows;
    for (const flow of findUsed(flows.state)) {
      const state = flows.state[flow] as number;
      if (sinceMs === undefined ? state === TCP_CLOSED : (flows.lastMs[flow] as number) < sinceMs)
        continue;
      const words: number[] = [];
      for (let at = 0; at < FLOW_WORDS; at++) words.push(flows.word(flow, at));
      const vni = this.#tables.segmentAt(flows.word(flow, SEGMENT_PROTOCOL) >>> 8)?.vni;
      const service = this.#services.at(flows.service[flow] as number);
      const task = service?.balancer.keyOf(flows.ticket[flow] as number);
      if (vni === undefined || (service !== undefined && task === undefined)) continue;
      words[SEGMENT_PROTOCOL] = flows.word(flow, SEGMENT_PROTOCOL) & 0xff;
      yield {
        vni,
        words,
        state,
        ends: flows.ends[flow] as number,
        backend: service && task !== undefined ? [service.serviceId, task] : undefined,
        mac: [flows.macHigh[flow] as number, flows.macLow[flow] as number],
        sequences: [flows.sequenceUp[flow] as number, flows.sequenceDown[flow] as number],
      };
    }
  }

  /** Adds a flow of `save` if the tables have its task, in place of earlier ones with its ports. */
  restore({ vni, words, backend, mac, state, ends, sequences }: SavedVipFlow, nowMs: number): void {
    const flows = this.#flows;
    const slot = this.#tables.segmentOf(vni)?.slot;
    const index = backend ? this.#services.indexOf(vni, backend[0]) : DIRECT;
    const balancer = this.#services.at(index)?.balancer;
    const ticket = backend ? (balancer?.findTicket(backend[1]) ?? NO_BACKEND) : NO_BACKEND;
    if (slot === undefined || (backend && ticket === NO_BACKEND)) return;
    const key = Int32Array.from(words);
    key[SEGMENT_PROTOCOL] = (slot << 8) | (words[SEGMENT_PROTOCOL] as number);
    for (const earlier of new Set([flows.findByVip(key), flows.findByBackend(key)]))
      if (earlier !== -1) this.remove(earlier);
    const flow = flows.insert(key, state, nowMs);
    if (flow === -1) return;
    this.#describe(flow, key, index, ticket, { macHigh: mac[0], macLow: mac[1] });
    flows.ends[flow] = ends;
    [flows.sequenceUp[flow], flows.sequenceDown[flow]] = sequences;
    flows.stopWaiting(flow);
    if (backend === undefined) this.#directs += 1;
    else if (state !== TCP_CLOSING && state !== TCP_CLOSED)
      flows.ticket[flow] = balancer?.resume(backend[1]) ?? ticket;
  }

  remove(flow: number): void {
    this.#tracker.release(flow);
    if (this.#flows.hairpin[flow] === 1) this.#hairpins -= 1;
    if (this.#flows.service[flow] === DIRECT) this.#directs -= 1;
    this.#flows.remove(flow);
  }

  removeAll(isRemoved: (flow: number) => boolean): void {
    for (let flow = 0; flow < this.#flows.state.length && this.#flows.size > 0; flow++)
      if (this.#flows.state[flow] !== 0 && isRemoved(flow)) this.remove(flow);
  }

  /** Removes some of the expired flows; called once per batch. */
  expire(batch: PacketBatch): void {
    for (let check = 0; check < EXPIRY_CHECKS; check++) {
      const flow = this.#flows.nextIdle(this.#tracker.nowMs);
      if (flow !== -1) this.#evict(batch, flow);
    }
  }

  /** Removes a flow; an open connection is reset. */
  #evict(batch: PacketBatch, flow: number): void {
    const flows = this.#flows;
    const segment = this.#tables.segmentAt(flows.word(flow, SEGMENT_PROTOCOL) >>> 8);
    const isOpen = this.#isOpen(flow);
    if (isOpen && segment !== undefined) this.#resets.resetFlow(batch, segment, flow);
    if (isOpen || flows.state[flow] === UDP_FLOW) this.#counters.add(TOTAL_INDEX.vipEvictions, 1);
    this.remove(flow);
  }
}

function hasSameClientAndBackend(key: Int32Array): boolean {
  for (let i = 0; i < 4; i++) if (key[CLIENT + i] !== key[BACKEND + i]) return false;
  return true;
}
