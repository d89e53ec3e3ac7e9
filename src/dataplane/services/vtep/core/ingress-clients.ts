import type { PacketBatch } from '../../../core/batch.ts';
import type { BatchClock } from '../../../overlay/core/batch-clock.ts';
import { type CounterWriter, REPLY_INDEX } from '../../../overlay/core/counters.ts';
import type { GeneratedFrames } from '../../../overlay/core/generated-frames.ts';
import { errorFrameBytes, writeProhibited } from '../../../overlay/core/replies.ts';
import type { SegmentState, SegmentTable } from '../../../overlay/core/segments.ts';
import type { ClientStage, VtepParts } from '../../../overlay/core/service-stages.ts';
import { ABSENT } from '../../../overlay/core/word-table.ts';
import {
  ETHERNET_HEADER_BYTES,
  ETHERNET_SOURCE_OFFSET,
  ETHERNET_TYPE_OFFSET,
  ETHERTYPE_IPV4,
  ETHERTYPE_IPV6,
  readMac,
} from '../../../wire/ethernet.ts';
import { IPV4_HEADER_BYTES, IPV4_SOURCE_OFFSET } from '../../../wire/ipv4.ts';
import { IPV6_HEADER_BYTES, IPV6_SOURCE_OFFSET } from '../../../wire/ipv6.ts';
import { swapPorts } from '../../../wire/udp.ts';
import { RETURN_NUMBER } from './return-path-table.ts';
import { ReturnPaths, type SavedReturnPath } from './return-paths.ts';

/**
 * Packets between local tasks and clients outside the overlay, on the ingress network. A node that
 * accepts a client's connection forwards it with the client's source address, so replies must be
 * sent back to that node.
 */
export class IngressClients implements ClientStage {
  readonly #tables: SegmentTable;
  readonly #frames: GeneratedFrames;
  readonly #counters: CounterWriter;
  readonly #clock: BatchClock;
  readonly #paths: ReturnPaths;

  constructor({ tables, counters, clock }: VtepParts, frames: GeneratedFrames, seed: number) {
    this.#tables = tables;
    this.#frames = frames;
    this.#counters = counters;
    this.#clock = clock;
    this.#paths = new ReturnPaths(
      seed,
      (slot, macHigh, macLow) => tables.locate(slot, macHigh, macLow) !== ABSENT,
    );
  }

  save(sinceMs?: number): Iterable<SavedReturnPath> {
    this.#clock.reset();
    const vniOf = (slot: number) => this.#tables.segmentAt(slot)?.vni;
    return this.#paths.save(vniOf, this.#clock.nowMs, sinceMs);
  }

  restore(paths: readonly SavedReturnPath[]): void {
    this.#clock.reset();
    for (const path of paths) {
      const segment = this.#tables.segmentOf(path.vni);
      if (segment !== undefined) this.#paths.restore(path, segment.slot, this.#clock.nowMs);
    }
  }

  /**
   * Sets the destination MAC of a task's frame to a client: the node that the client connected to.
   *
   * @returns False if no such node is known.
   */
  steer(batch: PacketBatch, segment: SegmentState, offset: number, end: number): boolean {
    return this.#paths.steer(batch, segment.slot, offset, end, this.#clock.nowMs);
  }

  /**
   * Learns the return path from a frame to a local task. If another node already forwards a flow
   * with the same client address and port, the new one is rejected.
   *
   * @returns Whether the frame may be delivered.
   */
  admit(batch: PacketBatch, segment: SegmentState, offset: number, end: number): boolean {
    const { view } = batch;
    const etherType = view.getUint16(offset + ETHERNET_TYPE_OFFSET);
    const ip = offset + ETHERNET_HEADER_BYTES;
    let mac: number;
    if (etherType === ETHERTYPE_IPV4 && ip + IPV4_HEADER_BYTES <= end)
      mac = this.#tables.neighbor4(segment.slot, view.getInt32(ip + IPV4_SOURCE_OFFSET));
    else if (etherType === ETHERTYPE_IPV6 && ip + IPV6_HEADER_BYTES <= end)
      mac = this.#tables.neighbor6(segment.slot, view, ip + IPV6_SOURCE_OFFSET);
    else return true;
    // The source is an endpoint: replies use its own MAC.
    if (mac !== ABSENT) return true;
    const paths = this.#paths;
    if (paths.learn(batch, segment.slot, offset, end, this.#clock.nowMs) !== 'conflict')
      return true;
    if (paths.isSyn) this.#reset(batch, segment, offset);
    else if (paths.isDatagram) this.#prohibit(batch, segment, offset, end);
    else this.#counters.drop('return_conflict');
    return false;
  }

  /** The rejected node then connects from another port of the client, or from its own address. */
  #reset(batch: PacketBatch, segment: SegmentState, offset: number): undefined {
    const { view } = batch;
    const { key, sequence } = this.#paths;
    const sender = readMac(view, offset + ETHERNET_SOURCE_OFFSET);
    const isSent = this.#frames.sendReset(batch, segment, sender, readMac(view, offset), {
      words: key,
      from: 4,
      to: 0,
      ports: swapPorts(key[RETURN_NUMBER] as number),
      sequence: 0,
      acknowledgment: (sequence + 1) | 0,
      isAck: true,
    });
    if (!isSent) return this.#counters.drop('batch_full');
    this.#counters.add(REPLY_INDEX.return_reset, 1);
  }

  #prohibit(batch: PacketBatch, segment: SegmentState, offset: number, end: number): undefined {
    if (!segment.icmpBucket.take(this.#clock.nowMs)) return this.#counters.drop('return_conflict');
    const frame = writeProhibited(batch, offset, end);
    if (frame === -1) return this.#counters.drop('batch_full');
    this.#frames.send(batch, segment, frame, errorFrameBytes(batch.view, offset, end));
    this.#counters.add(REPLY_INDEX.return_prohibited, 1);
  }
}
