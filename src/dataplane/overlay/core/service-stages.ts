/** Where the VTEP passes frames to load balancing. `services/vtep` implements these stages. */
import type { PacketBatch } from '../../core/batch.ts';
import { ETHERNET_SOURCE_OFFSET, macHigh, macLow } from '../../wire/ethernet.ts';
import type { BatchClock } from './batch-clock.ts';
import type { CounterWriter } from './counters.ts';
import type { TablesUpdate } from './diff.ts';
import type { SegmentState, SegmentTable } from './segments.ts';
import { VIP_MAC } from './tables.ts';

export const VIP_MAC_HIGH = macHigh(VIP_MAC);
export const VIP_MAC_LOW = macLow(VIP_MAC) | 0;

// What to do with a frame after `VipStage.egress`.
/** Forward it to its new destination MAC. */
export const VIP_FORWARD = 1;
/** Return it to the port that sent it: an echo reply, or the client is the backend. */
export const VIP_RETURN = 2;
/** Nothing: it was answered or dropped. */
export const VIP_DONE = 3;

export function isVipMac(view: DataView, at: number): boolean {
  return view.getInt32(at + 2) === VIP_MAC_LOW && view.getUint16(at) === VIP_MAC_HIGH;
}

export function writeVipSource(view: DataView, offset: number): void {
  view.setUint16(offset + ETHERNET_SOURCE_OFFSET, VIP_MAC_HIGH);
  view.setInt32(offset + ETHERNET_SOURCE_OFFSET + 2, VIP_MAC_LOW);
}

type FrameStep<Result> = (
  batch: PacketBatch,
  row: number,
  segment: SegmentState,
  offset: number,
  end: number,
  etherType: number,
) => Result;

export interface VipStage {
  /** While this is false, `egressDirect` and `restore` do nothing. */
  readonly hasFlows: boolean;
  /** Called before the segments change, while the slots of removed ones are still known. */
  applyRemovals(update: TablesUpdate): void;
  /** Called after the segments have changed. @returns The number of services that did not fit. */
  applyAdditions(update: TablesUpdate, nowMs: number): number;
  /** Called before each batch. */
  begin(batch: PacketBatch): void;
  /** Rewrites a frame to `VIP_MAC`. @returns `VIP_FORWARD`, `VIP_RETURN` or `VIP_DONE`. */
  egress: FrameStep<number>;
  /** Rewrites any other frame from a local port, if a flow through a VIP has its addresses and ports. */
  egressDirect: FrameStep<void>;
  /** Rewrites a frame to a local port, if it belongs to a flow through a VIP. @returns Whether that flow's backend sent it. */
  restore: FrameStep<boolean>;
}

/** Frames between local tasks and outside clients, on the ingress network. Both return false to drop the frame. */
export interface ClientStage {
  steer(batch: PacketBatch, segment: SegmentState, offset: number, end: number): boolean;
  admit(batch: PacketBatch, segment: SegmentState, offset: number, end: number): boolean;
}

/** The state of the VTEP that the stages share. */
export interface VtepParts {
  readonly tables: SegmentTable;
  readonly counters: CounterWriter;
  readonly clock: BatchClock;
}
