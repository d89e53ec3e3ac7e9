import { OUTPUTS_MAX, type PacketBatch } from '../../core/batch.ts';
import { ETHERNET_TYPE_OFFSET, writeMac } from '../../wire/ethernet.ts';
import { type Reset, resetFrameBytes, writeReset } from '../../wire/tcp-reset.ts';
import type { CounterWriter } from './counters.ts';
import { FlowHasher } from './inner.ts';
import type { SegmentState, SegmentTable } from './segments.ts';
import { ABSENT } from './word-table.ts';

/** Generated frames are never fragments, so it keeps no state. */
const flows = new FlowHasher();

/** Sends frames that the packet core generates itself, and that therefore have no row in the received batch. */
export class GeneratedFrames {
  readonly #tables: SegmentTable;
  readonly #counters: CounterWriter;

  constructor(tables: SegmentTable, counters: CounterWriter) {
    this.#tables = tables;
    this.#counters = counters;
  }

  /** Sends the frame at `offset` to its destination MAC, on this node or behind a VTEP. */
  send(batch: PacketBatch, segment: SegmentState, offset: number, length: number): undefined {
    const { view } = batch;
    const high = view.getUint16(offset);
    const low = view.getInt32(offset + 2);
    const location = this.#tables.locate(segment.slot, high, low);
    if (location === ABSENT) return this.#counters.drop('vip_unreachable');
    if (batch.outCount >= OUTPUTS_MAX) return this.#counters.drop('batch_full');
    if ((location & 1) === 1) {
      batch.emitToPort(-1, offset, length, location >>> 1);
      return;
    }
    const etherType = view.getUint16(offset + ETHERNET_TYPE_OFFSET);
    const hash = flows.hash(view, offset, offset + length, etherType);
    writeMac(view, offset, this.#tables.identityMac(segment.slot, high, low));
    batch.emitToVtep(-1, offset, length, location >>> 1, segment.vni, hash, segment.isEncrypted);
    this.#counters.sent(length);
  }

  /** @returns False if the batch has no room for the frame. */
  sendReset(
    batch: PacketBatch,
    segment: SegmentState,
    destinationMac: number,
    sourceMac: number,
    reset: Reset,
  ): boolean {
    const frame = writeReset(batch, destinationMac, sourceMac, reset);
    if (frame === -1) return false;
    this.send(batch, segment, frame, resetFrameBytes(reset));
    return true;
  }
}
