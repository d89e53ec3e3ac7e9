import type { PacketBatch } from '../../core/batch.js';
import type { PacketHandler } from '../../core/packet-io.js';
import { BatchClock } from './batch-clock.js';
import { CounterWriter, TOTAL_INDEX } from './counters.js';
import type { TablesUpdate } from './diff.js';
import { Egress } from './egress.js';
import { GeneratedFrames } from './generated-frames.js';
import { Ingress } from './ingress.js';
import { IngressClients } from './ingress-clients.js';
import { type SegmentLimits, SegmentTable } from './segments.js';
import type { VipOutliers } from './vip-services.js';
import { VipPlane } from './vips.js';

export interface VtepConfig {
  /** Per segment. */
  readonly limits: SegmentLimits;
  /** Must be unpredictable to endpoints, which choose the addresses that are hashed. */
  readonly hashSeed: number;
  /** Allocated by `newOverlayCounters`. */
  readonly counters: Float64Array;
  /** A power of 2; default `VIP_FLOWS_MAX`. */
  readonly vipFlowsMax?: number | undefined;
}

export interface VtepDependencies {
  /** Monotonic milliseconds; called at most once per batch. */
  readonly now: () => number;
}

/** Enough for neighbour discovery and service announcements of a /16, not for a broadcast storm. */
export const DEFAULT_SEGMENT_LIMITS: SegmentLimits = {
  floodPerSecond: 2_000,
  floodBurst: 1_000,
  icmpPerSecond: 1_000,
  icmpBurst: 100,
};

/**
 * The overlay's packet core, a VXLAN tunnel end point (RFC 7348): decides where each frame of a local
 * port and each datagram from the underlay is sent. Its tables are configured through `apply`, never
 * learned from packets.
 *
 * Words of packets are read as signed numbers: V8 keeps them in registers, while unsigned ones above
 * 2^30 may be allocated on the heap.
 */
export class Vtep implements PacketHandler {
  readonly #tables: SegmentTable;
  readonly #countersBlock: Float64Array;
  readonly #counters: CounterWriter;
  readonly #clock: BatchClock;
  readonly #vips: VipPlane;
  readonly #egress: Egress;
  readonly #ingress: Ingress;

  constructor(config: VtepConfig, dependencies: VtepDependencies) {
    const { hashSeed, limits, vipFlowsMax } = config;
    const tables = new SegmentTable(limits, hashSeed);
    const counters = new CounterWriter(config.counters);
    const clock = new BatchClock(dependencies.now);
    const frames = new GeneratedFrames(tables, counters);
    const vips = new VipPlane(tables, frames, counters, hashSeed, vipFlowsMax);
    const clients = new IngressClients(tables, frames, counters, clock, hashSeed);
    this.#tables = tables;
    this.#countersBlock = config.counters;
    this.#counters = counters;
    this.#clock = clock;
    this.#vips = vips;
    this.#egress = new Egress(tables, vips, clients, counters, clock);
    this.#ingress = new Ingress(tables, vips, clients, counters);
  }

  /** Changes the tables; called between two batches. */
  apply(update: TablesUpdate): void {
    this.#clock.reset();
    const { nowMs } = this.#clock;
    for (const { vni, serviceId } of update.vipsRemoved) {
      const segment = this.#tables.segmentOf(vni);
      if (segment === undefined) continue;
      segment.vipCount -= 1;
      this.#vips.remove(vni, serviceId, segment.slot);
    }
    for (const vni of update.segmentsRemoved) {
      const segment = this.#tables.segmentOf(vni);
      if (segment !== undefined && this.#vips.isUsed) this.#vips.removeSegment(segment.slot);
    }
    let refused = this.#tables.apply(update, this.#countersBlock, nowMs);
    for (const set of update.vipsSet) {
      const segment = this.#tables.segmentOf(set.vni);
      if (segment === undefined) continue;
      if (!this.#vips.has(set.vni, set.serviceId)) segment.vipCount += 1;
      if (!this.#vips.set(set, segment.slot, nowMs)) refused += 1;
    }
    for (const change of update.backendsChanged) this.#vips.changeBackends(change, nowMs);
    this.#counters.add(TOTAL_INDEX.tableRefusals, refused);
    this.#egress.forgetLookups();
    this.#ingress.forgetLookups();
  }

  /** Whether a flow to a VIP waits for its backend's first byte. */
  get awaitsResponse(): boolean {
    return this.#vips.awaitsResponse;
  }

  /** Called a few times per second while `awaitsResponse`, to detect response timeouts. */
  tick(): void {
    if (!this.#vips.isUsed) return;
    this.#clock.reset();
    this.#vips.tick(this.#clock.nowMs);
  }

  /** Services with ejected backends; `undefined` if nothing has changed since the last call. */
  changedOutliers(): readonly VipOutliers[] | undefined {
    return this.#vips.changedOutliers();
  }

  egress(batch: PacketBatch): void {
    this.#begin(batch);
    for (let row = 0; row < batch.rowCount; row++) this.#egress.handle(batch, row);
  }

  ingress(batch: PacketBatch): void {
    this.#begin(batch);
    for (let row = 0; row < batch.rowCount; row++) this.#ingress.handle(batch, row);
  }

  #begin(batch: PacketBatch): void {
    this.#clock.reset();
    if (this.#vips.isUsed) this.#vips.begin(batch, this.#clock.nowMs);
  }
}
