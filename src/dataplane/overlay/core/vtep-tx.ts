import { GSO_NONE, OUTPUTS_MAX, type PacketBatch } from '../../core/batch.ts';
import { REFUSAL_MAC } from '../../core/policy.ts';
import {
  ETHERNET_HEADER_BYTES,
  ETHERNET_SOURCE_OFFSET,
  ETHERNET_TYPE_OFFSET,
  ETHERTYPE_ARP,
  ETHERTYPE_IPV4,
  ETHERTYPE_IPV6,
  ETHERTYPE_QINQ,
  ETHERTYPE_VLAN,
  MAC_GROUP_BIT_HIGH,
  macHigh,
  macLow,
  readMac,
} from '../../wire/ethernet.ts';
import { ArpNdProxy } from './arp-nd.ts';
import type { BatchClock } from './batch-clock.ts';
import { type CounterWriter, REPLY_INDEX, TOTAL_INDEX } from './counters.ts';
import { FlowHasher, packetBytes } from './inner.ts';
import type { PolicyStage } from './policy-stage.ts';
import { emitTooBig, maySendTooBig } from './replies.ts';
import type { SegmentState, SegmentTable } from './segments.ts';
import {
  type ClientStage,
  isVipMac,
  VIP_DONE,
  VIP_RETURN,
  type VipStage,
  type VtepParts,
} from './service-stages.ts';
import { ABSENT } from './word-table.ts';

/**
 * Frames from local ports. ARP, neighbour discovery and VIPs are handled here; known unicast is sent
 * to its VTEP or port, everything else is replicated to all VTEPs of the segment.
 */
export class VtepTx {
  readonly #tables: SegmentTable;
  readonly #vips: VipStage;
  readonly #clients: ClientStage;
  readonly #policy: PolicyStage;
  readonly #counters: CounterWriter;
  readonly #clock: BatchClock;
  readonly #arpNd: ArpNdProxy;
  readonly #flows = new FlowHasher();
  /** The current frame was sent to `VIP_MAC` and has been given another destination. */
  #isRewritten = false;

  // The last look-up: consecutive frames mostly belong to one flow.
  #port = -1;
  #macHigh = -1;
  #macLow = -1;
  #location = ABSENT;
  #identityHigh = 0;
  #identityLow = 0;

  constructor(parts: VtepParts, vips: VipStage, clients: ClientStage, policy: PolicyStage) {
    const { tables, counters, clock } = parts;
    this.#tables = tables;
    this.#vips = vips;
    this.#clients = clients;
    this.#policy = policy;
    this.#counters = counters;
    this.#clock = clock;
    this.#arpNd = new ArpNdProxy(tables, counters);
  }

  /** Invalidates the cached lookups. Call after every change to the tables. */
  forgetLookups(): void {
    this.#port = -1;
  }

  handle(batch: PacketBatch, row: number): undefined {
    const { view } = batch;
    const tables = this.#tables;
    const counters = this.#counters;
    const port = batch.rowPort[row] as number;
    const segment = tables.portSegment[port];
    if (segment === undefined) return counters.drop('port_unknown');
    const offset = batch.rowOffset[row] as number;
    const end = offset + (batch.rowLength[row] as number);
    if (offset + ETHERNET_HEADER_BYTES > end) return counters.drop('frame_truncated');

    const sourceHigh = view.getUint16(offset + ETHERNET_SOURCE_OFFSET);
    if ((sourceHigh & MAC_GROUP_BIT_HIGH) !== 0) return counters.drop('mac_invalid');
    const isTrusted = tables.portTrusted[port] === 1;
    if (!isTrusted && !tables.isPortMac(port, view, offset + ETHERNET_SOURCE_OFFSET))
      return this.#handleForeign(batch, segment, port, offset, end);

    const etherType = view.getUint16(offset + ETHERNET_TYPE_OFFSET);
    if (etherType === ETHERTYPE_VLAN || etherType === ETHERTYPE_QINQ)
      return counters.drop('vlan_tagged');
    const arpNd = this.#arpNd;
    if (etherType === ETHERTYPE_ARP && arpNd.handleArp(batch, segment, port, offset, end)) return;
    if (etherType === ETHERTYPE_IPV6 && arpNd.handleNdp(batch, segment, port, offset, end)) return;

    const gsoType = batch.rowGsoType[row] as number;
    const gsoSize = batch.rowGsoSize[row] as number;
    const bytes = packetBytes(view, offset, end, etherType, gsoType, gsoSize);
    if (bytes === -1) return counters.drop('gso_invalid');
    if (bytes > segment.mtuBytes)
      return this.#answerTooBig(batch, segment, port, offset, end, etherType);
    this.#isRewritten = false;
    if (segment.vipCount > 0 && isVipMac(view, offset)) {
      const action = this.#vips.egress(batch, row, segment, offset, end, etherType);
      if (action === VIP_DONE) return;
      if (action === VIP_RETURN) return this.#returnToSender(batch, row, port, offset, end);
      this.#isRewritten = true;
    } else if (segment.isIngress && isVipMac(view, offset)) {
      if (!this.#clients.steer(batch, segment, offset, end)) return counters.drop('return_unknown');
      this.#isRewritten = true;
    } else if (segment.vipCount > 0) {
      this.#vips.egressDirect(batch, row, segment, offset, end, etherType);
    }
    this.#policy.noteSent(view, segment, port, offset, end);
    this.#forward(batch, row, segment, port, offset, end, etherType);
  }

  /** A frame from another MAC is forged, or the programs have denied it. An endpoint could send the answer itself. */
  #handleForeign(
    batch: PacketBatch,
    segment: SegmentState,
    port: number,
    offset: number,
    end: number,
  ): undefined {
    if (readMac(batch.view, offset) !== REFUSAL_MAC) return this.#counters.drop('mac_not_attached');
    this.#tables.writePortMac(port, batch.view, offset);
    this.#policy.refusals.answer(batch, segment, offset, end);
  }

  #returnToSender(
    batch: PacketBatch,
    row: number,
    port: number,
    offset: number,
    end: number,
  ): undefined {
    if (batch.outCount >= OUTPUTS_MAX) return this.#counters.drop('batch_full');
    batch.emitToPort(row, offset, end - offset, port);
    this.#counters.local(end - offset);
  }

  #forward(
    batch: PacketBatch,
    row: number,
    segment: SegmentState,
    port: number,
    offset: number,
    end: number,
    etherType: number,
  ): undefined {
    const { view } = batch;
    const high = view.getUint16(offset);
    const low = view.getInt32(offset + 2);
    if (this.#port !== port || this.#macLow !== low || this.#macHigh !== high) {
      const isGroup = (high & MAC_GROUP_BIT_HIGH) !== 0;
      this.#port = port;
      this.#macHigh = high;
      this.#macLow = low;
      this.#location = isGroup ? ABSENT : this.#tables.locate(segment.slot, high, low);
      if ((this.#location & 1) === 0) {
        const identityMac = this.#tables.identityMac(segment.slot, high, low);
        this.#identityHigh = macHigh(identityMac) | 0;
        this.#identityLow = macLow(identityMac) | 0;
      }
    }
    const location = this.#location;
    const length = end - offset;
    if (location === ABSENT) {
      if (this.#isRewritten) return this.#counters.drop('vip_unreachable');
      // The proxy may still use a backend that has left the tables. A copy would reach the next holder of its address.
      if (segment.isIngress && (high & MAC_GROUP_BIT_HIGH) === 0)
        return this.#counters.drop('mac_unknown');
      return this.#flood(batch, row, segment, port, offset, end, etherType);
    }
    if (batch.outCount >= OUTPUTS_MAX) return this.#counters.drop('batch_full');
    if ((location & 1) === 0) {
      const hash = this.#flows.hash(view, offset, end, etherType);
      const { vni, isEncrypted, copiesDscp } = segment;
      view.setUint16(offset, this.#identityHigh);
      view.setInt32(offset + 2, this.#identityLow);
      batch.emitToVtep(row, offset, length, location >>> 1, vni, hash, isEncrypted, copiesDscp);
      if (!this.#isRewritten && !this.#policy.inspects(port)) batch.markCacheable(segment.mtuBytes);
      this.#counters.sent(length);
    } else if (location >>> 1 === port) {
      this.#counters.drop('hairpin');
    } else this.#deliver(batch, row, segment, location >>> 1, offset, end, etherType);
  }

  #deliver(
    batch: PacketBatch,
    row: number,
    segment: SegmentState,
    target: number,
    offset: number,
    end: number,
    etherType: number,
  ): void {
    if (!this.#policy.admit(batch, segment, target, offset, end)) return;
    const mayBeAnswer = segment.vipCount > 0 && !this.#isRewritten;
    if (mayBeAnswer && this.#vips.restore(batch, row, segment, offset, end, etherType))
      this.#policy.markAnswer(batch.view, target, offset);
    if (segment.isIngress && !this.#clients.admit(batch, segment, offset, end)) return;
    batch.emitToPort(row, offset, end - offset, target);
    this.#counters.local(end - offset);
  }

  /** Head-end replication: one copy per VTEP of the segment and per other local port, all or none. */
  #flood(
    batch: PacketBatch,
    row: number,
    segment: SegmentState,
    port: number,
    offset: number,
    end: number,
    etherType: number,
  ): undefined {
    const { floodList, ports, vni, isEncrypted, copiesDscp } = segment;
    const counters = this.#counters;
    const length = end - offset;
    if (isVipMac(batch.view, offset)) return counters.drop('vip_unknown');
    const copies = floodList.length + ports.length - 1;
    if (copies === 0) return counters.drop('flood_empty');
    const gsoSize = batch.rowGsoType[row] === GSO_NONE ? 0 : (batch.rowGsoSize[row] as number);
    if (!segment.floodLimiter.admit(batch.view, offset, end, gsoSize, port, this.#clock.nowMs))
      return counters.drop('flood_limited');
    if (batch.outCount + copies > OUTPUTS_MAX) return counters.drop('batch_full');
    counters.add(TOTAL_INDEX.floodFrames, 1);
    const hash = this.#flows.hash(batch.view, offset, end, etherType);
    for (let i = 0; i < floodList.length; i++) {
      const vtep = floodList[i] as number;
      batch.emitToVtep(row, offset, length, vtep, vni, hash, isEncrypted, copiesDscp);
      counters.sent(length);
    }
    for (let i = 0; i < ports.length; i++) {
      const target = ports[i] as number;
      if (target === port || !this.#policy.admitCopy(batch, segment, target, offset, end)) continue;
      batch.emitToPort(row, offset, length, target);
      counters.local(length);
    }
  }

  /** Drops a frame larger than the MTU, and reports the MTU to its sender where that is allowed. */
  #answerTooBig(
    batch: PacketBatch,
    segment: SegmentState,
    port: number,
    offset: number,
    end: number,
    etherType: number,
  ): undefined {
    const { view } = batch;
    const { mtuBytes, icmpBucket } = segment;
    if (!maySendTooBig(view, offset, end) || !icmpBucket.take(this.#clock.nowMs))
      return this.#counters.drop('mtu_exceeded');
    if (!emitTooBig(batch, port, offset, end, mtuBytes)) return this.#counters.drop('batch_full');
    const is4 = etherType === ETHERTYPE_IPV4;
    this.#counters.add(is4 ? REPLY_INDEX.fragmentation_needed : REPLY_INDEX.packet_too_big, 1);
  }
}
