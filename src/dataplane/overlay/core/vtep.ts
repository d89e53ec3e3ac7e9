import type { PacketBatch } from '../../core/batch.ts';
import { type CachePolicy, NO_CACHING, type PacketHandler } from '../../core/packet-io.ts';
import { BatchClock } from './batch-clock.ts';
import { CounterWriter, TOTAL_INDEX } from './counters.ts';
import { LANE_PORT, type TablesUpdate } from './diff.ts';
import { PolicyStage } from './policy-stage.ts';
import { type SegmentLimits, SegmentTable } from './segments.ts';
import type { ClientStage, VipStage, VtepParts } from './service-stages.ts';
import { VtepRx } from './vtep-rx.ts';
import { VtepTx } from './vtep-tx.ts';

export interface VtepConfig {
  /** These limits apply to each segment. */
  readonly limits: SegmentLimits;
  /** Must be unpredictable to endpoints, which choose the addresses that are hashed. */
  readonly hashSeed: number;
  /** Allocated by `newOverlayCounters`. */
  readonly counters: Float64Array;
}

export interface VtepDependencies<Vips, Clients> {
  /** Monotonic milliseconds; called at most once per batch. */
  readonly now: () => number;
  readonly createStages: (
    parts: VtepParts,
    policy: PolicyStage,
  ) => { vips: Vips; clients: Clients };
}

/** The limits are enough for neighbour discovery and service announcements of a /16, but not for a broadcast storm. */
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
export class Vtep<Vips extends VipStage, Clients extends ClientStage> implements PacketHandler {
  readonly vips: Vips;
  readonly clients: Clients;
  readonly policy: PolicyStage;
  readonly caching: CachePolicy;
  readonly #tables: SegmentTable;
  readonly #counters: CounterWriter;
  readonly #clock: BatchClock;
  readonly #tx: VtepTx;
  readonly #rx: VtepRx;
  #updates = 0;

  constructor(config: VtepConfig, dependencies: VtepDependencies<Vips, Clients>) {
    const { hashSeed, limits } = config;
    const tables = new SegmentTable(limits, hashSeed);
    const counters = new CounterWriter(config.counters);
    const clock = new BatchClock(dependencies.now);
    const parts = { tables, counters, clock };
    const policy = new PolicyStage(parts, hashSeed);
    const { vips, clients } = dependencies.createStages(parts, policy);
    policy.refusals.vips = vips;
    this.policy = policy;
    this.#tables = tables;
    this.#counters = counters;
    this.#clock = clock;
    this.vips = vips;
    this.clients = clients;
    this.#tx = new VtepTx(parts, vips, clients, policy);
    this.#rx = new VtepRx(parts, vips, clients, policy);
    this.caching = {
      totals: config.counters.subarray(TOTAL_INDEX.txFrames, TOTAL_INDEX.rxBytes + 1),
      // Any frame may belong to a VIP flow. On the kernel path the programs keep these flows, so the table stays empty.
      generation: () => (vips.hasFlows ? NO_CACHING : this.#updates + policy.evaluatorChanges),
    };
  }

  /** Changes the tables; called between two batches. */
  apply(update: TablesUpdate): void {
    this.#clock.reset();
    const { nowMs } = this.#clock;
    this.vips.applyRemovals(update);
    this.policy.removePorts(update.portsRemoved);
    const refused = this.#tables.apply(update, nowMs) + this.vips.applyAdditions(update, nowMs);
    this.#counters.add(TOTAL_INDEX.tableRefusals, refused);
    this.#updates += 1;
    this.#tx.forgetLookups();
    this.#rx.forgetLookups();
  }

  egress(batch: PacketBatch): void {
    this.#begin(batch);
    for (let row = 0; row < batch.rowCount; row++)
      if (batch.rowPort[row] === LANE_PORT) this.#rx.handleFromLane(batch, row);
      else this.#tx.handle(batch, row);
  }

  ingress(batch: PacketBatch): void {
    this.#begin(batch);
    for (let row = 0; row < batch.rowCount; row++) this.#rx.handle(batch, row);
  }

  #begin(batch: PacketBatch): void {
    this.#clock.reset();
    this.vips.begin(batch);
  }
}
