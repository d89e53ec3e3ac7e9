import {
  GSO_NONE,
  NOT_ENCRYPTED,
  OUTPUTS_MAX,
  type PacketBatch,
  ROW_CONSUMED,
  ROW_FROM_ENVELOPE,
  ROW_NEEDS_CHECKSUM,
} from '../../core/batch.ts';
import { ASSUMED_INNER_MTU_BYTES } from '../../core/unfinished-frame.ts';
import {
  ETHERNET_HEADER_BYTES,
  ETHERNET_SOURCE_OFFSET,
  ETHERNET_TYPE_OFFSET,
  ETHERTYPE_QINQ,
  ETHERTYPE_VLAN,
  MAC_GROUP_BIT_HIGH,
} from '../../wire/ethernet.ts';
import { decodeVxlanHeader, VXLAN_HEADER_BYTES } from '../../wire/vxlan.ts';
import type { CounterWriter, OverlayDrop } from './counters.ts';
import { packetBytes } from './inner.ts';
import type { PolicyStage } from './policy-stage.ts';
import type { SegmentState, SegmentTable } from './segments.ts';
import { type ClientStage, isVipMac, type VipStage, type VtepParts } from './service-stages.ts';
import { ABSENT } from './word-table.ts';

/** An Ethernet frame may exceed the MTU by its header and a VLAN tag that was removed on the way. */
const FRAME_OVERHEAD_BYTES_MAX = ETHERNET_HEADER_BYTES + 4;
/** Offsets in `struct lane_header` of kernel/bpf/layout.h. */
const LANE_HEADER = { index: 4, vtep: 16, vxlan: 32 } as const;

/**
 * Datagrams from the underlay: accepted from known VTEPs only, and delivered to local ports only
 * (split horizon), so frames cannot loop.
 */
export class VtepRx {
  readonly #tables: SegmentTable;
  readonly #vips: VipStage;
  readonly #clients: ClientStage;
  readonly #policy: PolicyStage;
  readonly #counters: CounterWriter;

  // The last look-ups: consecutive datagrams mostly belong to one flow.
  #segment: SegmentState | undefined;
  #vni = -1;
  #keyVtep = NOT_ENCRYPTED;
  #senderA = 0;
  #senderB = 0;
  #senderC = 0;
  #senderD = 0;
  #sourceMacHigh = -1;
  #sourceMacLow = -1;
  #sourceLocation = ABSENT;
  #targetMacHigh = -1;
  #targetMacLow = -1;
  #targetLocation = ABSENT;

  constructor(parts: VtepParts, vips: VipStage, clients: ClientStage, policy: PolicyStage) {
    this.#tables = parts.tables;
    this.#vips = vips;
    this.#clients = clients;
    this.#policy = policy;
    this.#counters = parts.counters;
  }

  /** Invalidates the cached lookups. Call after every change to the tables. */
  forgetLookups(): void {
    this.#vni = -1;
    this.#sourceMacHigh = -1;
    this.#targetMacHigh = -1;
  }

  handle(batch: PacketBatch, row: number): undefined {
    const { view } = batch;
    const counters = this.#counters;
    const flags = batch.rowFlags[row] as number;
    if (flags === ROW_CONSUMED) return;
    const start = batch.rowOffset[row] as number;
    const end = start + (batch.rowLength[row] as number);
    const vni = decodeVxlanHeader(view, start, end);
    if (typeof vni !== 'number') return counters.drop(vni);
    const keyVtep = batch.rowVtep[row] as number;
    const sender = batch.rowSender[row] as number;
    const segment =
      keyVtep === NOT_ENCRYPTED
        ? this.#admitFromAddress(view, sender, vni)
        : this.#admitFromVtep(keyVtep, vni);
    if (segment === undefined) return;
    // Envelopes are always encrypted, and carry frames from nodes with a larger MTU.
    const isVxlan = (flags & ROW_FROM_ENVELOPE) === 0;
    if (isVxlan && !segment.isEncrypted && keyVtep !== NOT_ENCRYPTED && !segment.isSwitching)
      return counters.drop('seal_unexpected');

    const offset = start + VXLAN_HEADER_BYTES;
    const length = end - offset;
    if (length < ETHERNET_HEADER_BYTES) return counters.drop('inner_truncated');
    const etherType = view.getUint16(offset + ETHERNET_TYPE_OFFSET);
    if (
      isVxlan &&
      length > segment.mtuBytes + FRAME_OVERHEAD_BYTES_MAX &&
      !this.#hasSegmentsWithin(batch, row, offset, end, etherType, segment.mtuBytes)
    )
      return counters.drop('oversized');
    if (etherType === ETHERTYPE_VLAN || etherType === ETHERTYPE_QINQ)
      return counters.drop('vlan_tagged');
    if (!this.#isSourceValid(view, segment, offset + ETHERNET_SOURCE_OFFSET)) return;
    this.#deliver(batch, row, segment, offset, length);
  }

  /** Handles an egress row of `LANE_PORT` as the datagram that its lane has decrypted. */
  handleFromLane(batch: PacketBatch, row: number): undefined {
    const { view, rowOffset, rowLength, rowVtep } = batch;
    const start = rowOffset[row] as number;
    const vtep = view.getInt32(start + LANE_HEADER.index, true);
    // The index may have passed to another node, or be that of a predecessor.
    for (let word = 0; word < 4; word++)
      if (view.getInt32(start + LANE_HEADER.vtep + 4 * word) !== this.#tables.vtepWord(vtep, word))
        return this.#counters.drop('vtep_unknown');
    rowOffset[row] = start + LANE_HEADER.vxlan;
    rowLength[row] = (rowLength[row] as number) - LANE_HEADER.vxlan;
    rowVtep[row] = vtep + 1;
    this.handle(batch, row);
    // The driver's offsets of checksums count from the start of the row.
    rowOffset[row] = start;
  }

  /**
   * Returns whether an oversized frame is a super-frame whose segments fit the MTU: joined by the driver, or
   * never segmented because both nodes are on one machine (veth).
   */
  #hasSegmentsWithin(
    batch: PacketBatch,
    row: number,
    offset: number,
    end: number,
    etherType: number,
    mtuBytes: number,
  ): boolean {
    const gsoType = batch.rowGsoType[row] as number;
    const isUnfinished = ((batch.rowFlags[row] as number) & ROW_NEEDS_CHECKSUM) !== 0;
    if (gsoType === GSO_NONE && !isUnfinished) return false;
    const gsoSize = batch.rowGsoSize[row] as number;
    const bytes = packetBytes(batch.view, offset, end, etherType, gsoType, gsoSize);
    return bytes !== -1 && bytes <= Math.max(mtuBytes, isUnfinished ? ASSUMED_INNER_MTU_BYTES : 0);
  }

  /** The segment, if the sender may send into it; otherwise the datagram is dropped and counted. */
  #admitFromAddress(view: DataView, sender: number, vni: number): SegmentState | undefined {
    const a = view.getInt32(sender);
    const b = view.getInt32(sender + 4);
    const c = view.getInt32(sender + 8);
    const d = view.getInt32(sender + 12);
    return this.#admit(NOT_ENCRYPTED, a, b, c, d, vni);
  }

  /** The key identifies the sender of an encrypted datagram, even if NAT changed its address. */
  #admitFromVtep(keyVtep: number, vni: number): SegmentState | undefined {
    const tables = this.#tables;
    const vtep = keyVtep - 1;
    const a = tables.vtepWord(vtep, 0);
    const b = tables.vtepWord(vtep, 1);
    const c = tables.vtepWord(vtep, 2);
    const d = tables.vtepWord(vtep, 3);
    return this.#admit(keyVtep, a, b, c, d, vni);
  }

  #admit(
    keyVtep: number,
    a: number,
    b: number,
    c: number,
    d: number,
    vni: number,
  ): SegmentState | undefined {
    if (
      this.#vni === vni &&
      this.#keyVtep === keyVtep &&
      this.#senderD === d &&
      this.#senderC === c &&
      this.#senderB === b &&
      this.#senderA === a
    )
      return this.#segment;

    const segment = this.#tables.segmentOf(vni);
    if (this.#tables.isOwnAddress(a, b, c, d)) return this.#counters.drop('looped');
    if (segment === undefined) return this.#counters.drop('vni_unknown');
    if (!this.#tables.isSender(segment.slot, a, b, c, d))
      return this.#counters.drop('vtep_unknown');
    if (segment.isEncrypted && keyVtep === NOT_ENCRYPTED && !segment.isSwitching)
      return this.#counters.drop('unsealed');
    this.#vni = vni;
    this.#keyVtep = keyVtep;
    this.#segment = segment;
    this.#senderA = a;
    this.#senderB = b;
    this.#senderC = c;
    this.#senderD = d;
    // MAC locations are remembered for one segment only.
    this.#sourceMacHigh = -1;
    this.#targetMacHigh = -1;
    return segment;
  }

  /** Returns whether the admitted sender may use the source MAC; otherwise the frame is dropped and counted. */
  #isSourceValid(view: DataView, segment: SegmentState, at: number): boolean {
    const high = view.getUint16(at);
    const low = view.getInt32(at + 2);
    if (this.#sourceMacLow !== low || this.#sourceMacHigh !== high) {
      if ((high & MAC_GROUP_BIT_HIGH) !== 0) return this.#reject('mac_invalid');
      // Policy takes frames from this MAC for those of the node's own balancer.
      if (isVipMac(view, at)) return this.#reject('mac_spoofed');
      this.#sourceMacHigh = high;
      this.#sourceMacLow = low;
      this.#sourceLocation = this.#tables.locate(segment.slot, high, low);
    }
    const location = this.#sourceLocation;
    if (location === ABSENT) return true;
    if ((location & 1) === 1) return this.#reject('looped');
    // Nodes behind one NAT share an address; encryption keys tell them apart.
    const isSenders =
      this.#keyVtep === NOT_ENCRYPTED
        ? this.#tables.isVtepAt(
            location >>> 1,
            this.#senderA,
            this.#senderB,
            this.#senderC,
            this.#senderD,
          )
        : location >>> 1 === this.#keyVtep - 1;
    return isSenders || this.#reject('mac_spoofed');
  }

  #deliver(
    batch: PacketBatch,
    row: number,
    segment: SegmentState,
    offset: number,
    length: number,
  ): undefined {
    const { view } = batch;
    const high = view.getUint16(offset);
    const low = view.getInt32(offset + 2);
    if ((high & MAC_GROUP_BIT_HIGH) !== 0)
      return this.#deliverToAll(batch, row, segment, offset, length);
    if (this.#targetMacLow !== low || this.#targetMacHigh !== high) {
      this.#targetMacHigh = high;
      this.#targetMacLow = low;
      this.#targetLocation = this.#tables.locateReceiver(segment.slot, high, low);
    }
    const location = this.#targetLocation;
    if (location === ABSENT) return this.#counters.drop('mac_unknown');
    if ((location & 1) === 0) return this.#counters.drop('mac_remote');
    if (batch.outCount >= OUTPUTS_MAX) return this.#counters.drop('batch_full');
    const port = location >>> 1;
    // The frame may be addressed to the port's identity MAC.
    this.#tables.writePortMac(port, view, offset);
    const end = offset + length;
    if (!this.#policy.admit(batch, segment, port, offset, end)) return;
    if (segment.vipCount > 0) {
      const etherType = view.getUint16(offset + ETHERNET_TYPE_OFFSET);
      if (this.#vips.restore(batch, row, segment, offset, end, etherType))
        this.#policy.markAnswer(view, port, offset);
    }
    if (segment.isIngress && !this.#clients.admit(batch, segment, offset, end)) return;
    batch.emitToPort(row, offset, length, port);
    // On the ingress network, each frame may create or renew a return path.
    if (!segment.isIngress && !this.#policy.inspects(port)) batch.markCacheable(segment.mtuBytes);
    this.#counters.received(length);
  }

  /** Delivers to every local port but to no VTEP, because the sender has replicated the frame. */
  #deliverToAll(
    batch: PacketBatch,
    row: number,
    segment: SegmentState,
    offset: number,
    length: number,
  ): undefined {
    const { ports } = segment;
    if (ports.length === 0) return this.#counters.drop('flood_empty');
    if (batch.outCount + ports.length > OUTPUTS_MAX) return this.#counters.drop('batch_full');
    for (let i = 0; i < ports.length; i++) {
      const port = ports[i] as number;
      if (this.#policy.admitCopy(batch, segment, port, offset, offset + length))
        batch.emitToPort(row, offset, length, port);
    }
    this.#counters.received(length);
  }

  #reject(reason: OverlayDrop): false {
    this.#counters.drop(reason);
    return false;
  }
}
