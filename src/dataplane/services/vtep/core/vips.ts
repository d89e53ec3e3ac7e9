import type { PortOutcomes } from '../../../../model/outcomes.ts';
import type { PacketBatch } from '../../../core/batch.ts';
import type { BatchClock } from '../../../overlay/core/batch-clock.ts';
import {
  type CounterWriter,
  type OverlayDrop,
  REPLY_INDEX,
} from '../../../overlay/core/counters.ts';
import type { TablesUpdate } from '../../../overlay/core/diff.ts';
import type { GeneratedFrames } from '../../../overlay/core/generated-frames.ts';
import type { PolicyStage } from '../../../overlay/core/policy-stage.ts';
import type { SegmentState, SegmentTable } from '../../../overlay/core/segments.ts';
import {
  VIP_DONE,
  VIP_FORWARD,
  VIP_RETURN,
  type VipStage,
  type VtepParts,
  writeVipSource,
} from '../../../overlay/core/service-stages.ts';
import { ABSENT } from '../../../overlay/core/word-table.ts';
import { ETHERNET_SOURCE_OFFSET, ETHERNET_TYPE_OFFSET } from '../../../wire/ethernet.ts';
import { PROTOCOL_ICMP, PROTOCOL_TCP, PROTOCOL_UDP } from '../../../wire/ipv4.ts';
import { PROTOCOL_ICMPV6 } from '../../../wire/ipv6.ts';
import { decodeTcpHeader, TCP_FLAGS_OFFSET, TCP_HEADER_BYTES, TCP_RST } from '../../../wire/tcp.ts';
import { swapPorts, UDP_HEADER_BYTES } from '../../../wire/udp.ts';
import type { VipOutliers } from '../../model.ts';
import { BACKEND, BACKEND_PORTS, CLIENT, FlowTable, SEGMENT_PROTOCOL, VIP } from './flow-table.ts';
import { type SavedVipFlow, VipFlows } from './vip-flows.ts';
import { UNSEEN, VipFragments } from './vip-fragments.ts';
import { VipIcmp } from './vip-icmp.ts';
import { VipPacket } from './vip-packet.ts';
import { VipResets } from './vip-resets.ts';
import { VipServices } from './vip-services.ts';
import { VipTracker } from './vip-tracker.ts';

/**
 * Balances services with virtual addresses by destination NAT on the client's node. A frame to a VIP is rewritten to a
 * backend, which is chosen once per flow, and the replies are rewritten to come from the VIP. Backends see the client's
 * address; other nodes see ordinary frames.
 *
 *   `egress`        a local client's frame to the VIP MAC gets its backend
 *   `egressDirect`  its frame to a task's own address changes only if a flow has the same ports
 *   `restore`       a frame for a local client gets the VIP as its source, if it is a flow's reply
 *
 * Services and backends are configured, never learned. Flows are local to the node and lost in a crash, after which
 * packets of an open connection are answered with a reset.
 */
export class VipPlane implements VipStage {
  readonly #segments: SegmentTable;
  readonly #clock: BatchClock;
  readonly #counters: CounterWriter;
  readonly #packet = new VipPacket();
  readonly #table: FlowTable;
  readonly #services: VipServices;
  readonly #tracker: VipTracker;
  readonly #resets: VipResets;
  readonly #flows: VipFlows;
  readonly #icmp: VipIcmp;
  readonly #fragments: VipFragments;
  readonly #frames: GeneratedFrames;

  constructor(
    parts: VtepParts,
    policy: PolicyStage,
    frames: GeneratedFrames,
    seed: number,
    flowsMax?: number,
  ) {
    const { tables, counters, clock } = parts;
    const packet = this.#packet;
    const table = new FlowTable(seed, flowsMax);
    const services = new VipServices(seed);
    const tracker = new VipTracker(packet, table, services, counters);
    const resets = new VipResets(packet, table, parts, frames);
    this.#segments = tables;
    this.#clock = clock;
    this.#counters = counters;
    this.#table = table;
    this.#services = services;
    this.#tracker = tracker;
    this.#resets = resets;
    this.#flows = new VipFlows(packet, table, services, tracker, resets, tables, counters, policy);
    this.#icmp = new VipIcmp(packet, table);
    this.#fragments = new VipFragments(packet, table, counters);
    this.#frames = frames;
  }

  /** Returns whether there are any VIPs, or flows of removed ones. */
  get #isUsed(): boolean {
    return this.#services.vipCount > 0 || this.#table.size > 0;
  }

  get hasFlows(): boolean {
    return this.#table.size > 0;
  }

  begin(batch: PacketBatch): void {
    if (!this.#isUsed) return;
    this.#tracker.tick(this.#clock.nowMs);
    this.#flows.expire(batch);
    this.#fragments.expire(this.#clock.nowMs);
  }

  get awaitsResponse(): boolean {
    return this.#tracker.awaitsResponse;
  }

  /** Detects response timeouts. Call it a few times per second while `awaitsResponse`. */
  tick(): void {
    if (!this.#isUsed) return;
    this.#clock.reset();
    this.#tracker.tick(this.#clock.nowMs);
  }

  /** Returns all services with ejected backends, or `undefined` if nothing has changed since the last call. */
  changedOutliers(): readonly VipOutliers[] | undefined {
    return this.#services.changedOutliers();
  }

  /** See `Balancer.forgetFault`. */
  forgetFault(sinceMs: number): void {
    this.#services.forgetFault(sinceMs);
  }

  outcomes(nowMs: number): PortOutcomes[] {
    return this.#services.outcomes.read(nowMs);
  }

  saveFlows(sinceMs?: number): Iterable<SavedVipFlow> {
    return this.#flows.save(sinceMs);
  }

  restoreFlows(flows: readonly SavedVipFlow[]): void {
    this.#clock.reset();
    for (const flow of flows) this.#flows.restore(flow, this.#clock.nowMs);
  }

  applyRemovals({ vipsRemoved, segmentsRemoved }: TablesUpdate): void {
    for (const { vni, serviceId } of vipsRemoved) {
      const segment = this.#segments.segmentOf(vni);
      const index = this.#services.indexOf(vni, serviceId);
      if (segment === undefined || index === -1) continue;
      segment.vipCount -= 1;
      this.#services.remove(index, segment.slot);
      this.#flows.removeAll((flow) => this.#table.service[flow] === index);
    }
    // The slot of a removed segment may be reused.
    for (const vni of segmentsRemoved) {
      const slot = this.#segments.segmentOf(vni)?.slot;
      this.#flows.removeAll((flow) => this.#table.word(flow, SEGMENT_PROTOCOL) >>> 8 === slot);
    }
  }

  applyAdditions({ vipsSet, backendsChanged }: TablesUpdate, nowMs: number): number {
    let refused = 0;
    for (const set of vipsSet) {
      const segment = this.#segments.segmentOf(set.vni);
      if (segment === undefined) continue;
      if (this.#services.indexOf(set.vni, set.serviceId) === -1) segment.vipCount += 1;
      if (!this.#services.set(set, segment.slot, nowMs)) refused += 1;
    }
    for (const change of backendsChanged) this.#services.changeBackends(change, nowMs);
    return refused;
  }

  egress(
    batch: PacketBatch,
    row: number,
    segment: SegmentState,
    offset: number,
    end: number,
    etherType: number,
  ): number {
    const { view } = batch;
    const packet = this.#packet;
    if (!packet.read(view, offset, end, etherType)) return this.#drop('vip_unsupported');
    const { protocol, transport } = packet;
    const index = this.#services.find(segment.slot, packet.destination);
    if (index === ABSENT) return this.#rejectUnknown(batch, segment, offset);
    if (protocol === PROTOCOL_ICMP || protocol === PROTOCOL_ICMPV6)
      return this.#egressIcmp(view, segment, offset);
    if (protocol !== PROTOCOL_TCP && protocol !== PROTOCOL_UDP)
      return this.#drop('vip_unsupported');
    if (!packet.isFirst) {
      const flow = this.#findOrHold(batch, segment, offset, true);
      if (flow === UNSEEN) return VIP_DONE;
      return flow === -1 ? this.#drop('vip_fragment') : this.#toBackend(batch, row, offset, flow);
    }
    if (protocol === PROTOCOL_TCP) {
      if (typeof decodeTcpHeader(view, transport, packet.end) !== 'number')
        return this.#drop('vip_malformed');
    } else if (transport + UDP_HEADER_BYTES > packet.end) {
      return this.#drop('vip_malformed');
    }
    const flow = this.#flows.ofPacketToVip(batch, segment, index, offset);
    if (flow === -1) return VIP_DONE;
    const action = this.#toBackend(batch, row, offset, flow);
    if (packet.isFragment) this.#releaseFragments(batch, segment, flow, true);
    return action;
  }

  egressDirect(
    batch: PacketBatch,
    row: number,
    segment: SegmentState,
    offset: number,
    end: number,
    etherType: number,
  ): void {
    const packet = this.#packet;
    if (this.#table.size === 0 || !packet.read(batch.view, offset, end, etherType)) return;
    const { protocol, transport, isFirst } = packet;
    if (!isFirst || (protocol !== PROTOCOL_TCP && protocol !== PROTOCOL_UDP)) return;
    if (transport + (protocol === PROTOCOL_TCP ? TCP_HEADER_BYTES : UDP_HEADER_BYTES) > packet.end)
      return;
    const flow = this.#flows.ofDirectPacket(batch, segment.slot, offset);
    if (flow === -1) return;
    packet.loadFlow(this.#table, flow);
    packet.writeClientPort(batch, row, true);
  }

  restore(
    batch: PacketBatch,
    row: number,
    segment: SegmentState,
    offset: number,
    end: number,
    etherType: number,
  ): boolean {
    if (this.#table.size === 0) return false;
    const { view } = batch;
    const packet = this.#packet;
    if (!packet.read(view, offset, end, etherType)) return false;
    const { protocol } = packet;
    if (protocol === PROTOCOL_ICMP || protocol === PROTOCOL_ICMPV6) {
      if (this.#icmp.isComplete() && this.#icmp.readError(view))
        this.#icmp.translateToClient(batch, row, segment.slot);
      return false;
    }
    if (protocol !== PROTOCOL_TCP && protocol !== PROTOCOL_UDP) return false;
    // An early fragment may belong to no flow, so it also passes as it is.
    const flow = packet.isFirst
      ? this.#flowFromBackend(view, segment.slot)
      : this.#findOrHold(batch, segment, offset, false);
    if (flow >= 0) this.#toClient(batch, row, flow);
    if (flow >= 0 && packet.isFirst) this.#flows.avoidCollision(view, flow);
    if (packet.isFirst && packet.isFragment) this.#releaseFragments(batch, segment, flow, false);
    return (
      flow >= 0 &&
      view.getInt32(offset + ETHERNET_SOURCE_OFFSET + 2) === this.#table.macLow[flow] &&
      view.getUint16(offset + ETHERNET_SOURCE_OFFSET) === this.#table.macHigh[flow]
    );
  }

  /** Looks up a later fragment. @returns Its flow, -1, or `UNSEEN` if a copy now waits for the first fragment. */
  #findOrHold(batch: PacketBatch, segment: SegmentState, offset: number, isUp: boolean): number {
    const { nowMs } = this.#clock;
    const flow = this.#fragments.find(segment.slot, isUp, nowMs);
    if (flow === UNSEEN) this.#fragments.hold(batch, offset, isUp, nowMs);
    return flow;
  }

  /** Sends the fragments that have waited for this first one. Call it last, because they replace the current packet. */
  #releaseFragments(batch: PacketBatch, segment: SegmentState, flow: number, isUp: boolean): void {
    const frames = this.#fragments.remember(segment.slot, isUp, flow, this.#clock.nowMs);
    if (flow === -1) return;
    for (const frame of frames) {
      const at = batch.reserve(frame.length);
      if (at === -1) {
        this.#counters.drop('batch_full');
        continue;
      }
      frame.copy(batch.arena, at);
      this.#packet.read(
        batch.view,
        at,
        at + frame.length,
        frame.readUInt16BE(ETHERNET_TYPE_OFFSET),
      );
      if (isUp) this.#toBackend(batch, -1, at, flow);
      else this.#toClient(batch, -1, flow);
      this.#frames.send(batch, segment, at, frame.length);
    }
  }

  #flowFromBackend(view: DataView, slot: number): number {
    const { protocol, transport, end, key, source, destination } = this.#packet;
    if (transport + UDP_HEADER_BYTES > end) return -1;
    key.set(destination, CLIENT);
    key.set(source, BACKEND);
    key[BACKEND_PORTS] = swapPorts(view.getInt32(transport));
    key[SEGMENT_PROTOCOL] = (slot << 8) | protocol;
    const flow = this.#table.findByBackend(key);
    if (flow === -1 || this.#table.hairpin[flow] === 1) return -1;
    this.#tracker.track(view, flow, false);
    return flow;
  }

  /** The service was removed: its connections are reset, so that clients do not hang. */
  #rejectUnknown(batch: PacketBatch, segment: SegmentState, offset: number): number {
    const { protocol, isFirst, transport, end } = this.#packet;
    const isAnswered =
      protocol === PROTOCOL_TCP &&
      isFirst &&
      typeof decodeTcpHeader(batch.view, transport, end) === 'number' &&
      (batch.view.getUint8(transport + TCP_FLAGS_OFFSET) & TCP_RST) === 0;
    if (!isAnswered) return this.#drop('vip_unknown');
    this.#resets.reply(batch, segment, offset);
    return VIP_DONE;
  }

  #egressIcmp(view: DataView, segment: SegmentState, offset: number): number {
    if (this.#icmp.isEchoRequest(view)) {
      view.setUint16(offset, view.getUint16(offset + ETHERNET_SOURCE_OFFSET));
      view.setInt32(offset + 2, view.getInt32(offset + ETHERNET_SOURCE_OFFSET + 2));
      writeVipSource(view, offset);
      this.#icmp.writeEchoReply(view);
      if (this.#packet.isFirst) this.#counters.add(REPLY_INDEX.vip_echo, 1);
      return VIP_RETURN;
    }
    if (!this.#icmp.isComplete()) return this.#drop('vip_fragment');
    if (!this.#icmp.readError(view)) return this.#drop('vip_unsupported');
    const flow = this.#icmp.translateToBackend(view, segment.slot);
    if (flow === -1) return this.#drop('vip_no_flow');
    this.#writeBackendMac(view, offset, flow);
    return VIP_FORWARD;
  }

  #toBackend(batch: PacketBatch, row: number, offset: number, flow: number): number {
    const { view } = batch;
    const packet = this.#packet;
    packet.loadFlow(this.#table, flow);
    this.#writeBackendMac(view, offset, flow);
    packet.writeDestination(view, BACKEND);
    if (this.#table.hairpin[flow] === 1) {
      // The source becomes the VIP, since no kernel accepts a packet from its own address. The two
      // addresses change places in the sum, so the checksums stay valid.
      packet.writeSource(view, VIP);
      writeVipSource(view, offset);
      return VIP_RETURN;
    }
    packet.adjustChecksums(batch, row, packet.delta(VIP, BACKEND));
    packet.writeClientPort(batch, row, true);
    return VIP_FORWARD;
  }

  #toClient(batch: PacketBatch, row: number, flow: number): void {
    const packet = this.#packet;
    packet.loadFlow(this.#table, flow);
    packet.writeSource(batch.view, VIP);
    packet.adjustChecksums(batch, row, packet.delta(BACKEND, VIP));
    packet.writeClientPort(batch, row, false);
  }

  #writeBackendMac(view: DataView, offset: number, flow: number): void {
    view.setUint16(offset, this.#table.macHigh[flow] as number);
    view.setInt32(offset + 2, this.#table.macLow[flow] as number);
  }

  #drop(reason: OverlayDrop): number {
    this.#counters.drop(reason);
    return VIP_DONE;
  }
}
