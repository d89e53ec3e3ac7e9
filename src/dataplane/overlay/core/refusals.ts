import type { PacketBatch } from '../../core/batch.ts';
import { REFUSAL_WINDOW, REFUSALS_PER_SECOND, SESSION_UNREADABLE } from '../../core/policy.ts';
import { TokenBucket } from '../../core/token-bucket.ts';
import {
  ETHERNET_HEADER_BYTES,
  ETHERNET_SOURCE_OFFSET,
  ETHERNET_TYPE_OFFSET,
  ETHERTYPE_IPV4,
  readMac,
} from '../../wire/ethernet.ts';
import { IPV4_SOURCE_OFFSET, PROTOCOL_TCP } from '../../wire/ipv4.ts';
import { IPV6_SOURCE_OFFSET } from '../../wire/ipv6.ts';
import { decodeTcpHeader, TCP_ACK, TCP_FIN, TCP_FLAGS_OFFSET, TCP_SYN } from '../../wire/tcp.ts';
import { type Reset, resetFrameBytes, writeReset } from '../../wire/tcp-reset.ts';
import { swapPorts } from '../../wire/udp.ts';
import { REPLY_INDEX } from './counters.ts';
import { GeneratedFrames } from './generated-frames.ts';
import { FRAME_EXEMPT, PolicyFlowKey } from './policy-flow-key.ts';
import { errorFrameBytes, maySendError, writeProhibited } from './replies.ts';
import type { SegmentState } from './segments.ts';
import type { VipStage, VtepParts } from './service-stages.ts';
import { ABSENT } from './word-table.ts';

/** Answers denied frames in the name of their destination, for both data paths. */
export class Refusals {
  /** A local client of a VIP must get the answer from that VIP. */
  vips: Pick<VipStage, 'restore'> | undefined;
  readonly #parts: VtepParts;
  readonly #frames: GeneratedFrames;
  readonly #flowKey = new PolicyFlowKey();
  readonly #bucket = new TokenBucket(REFUSALS_PER_SECOND, REFUSALS_PER_SECOND, 0);

  constructor(parts: VtepParts) {
    this.#parts = parts;
    this.#frames = new GeneratedFrames(parts.tables, parts.counters);
  }

  /** Sends a reset or an ICMP error, within the rate. An open connection is reset at both ends. */
  answer(batch: PacketBatch, segment: SegmentState, offset: number, end: number): void {
    const { view } = batch;
    const flowKey = this.#flowKey;
    if (flowKey.read(view, offset, end, false) === FRAME_EXEMPT) return;
    if (flowKey.protocol === SESSION_UNREADABLE || !maySendError(view, offset, end)) return;
    if (!this.#bucket.take(this.#parts.clock.nowMs)) return;
    const isTcp = flowKey.protocol === PROTOCOL_TCP;
    this.#parts.counters.add(isTcp ? REPLY_INDEX.policy_reset : REPLY_INDEX.policy_prohibited, 1);
    if (isTcp) this.#reset(batch, segment, offset);
    else {
      const frame = writeProhibited(batch, offset, end);
      this.#send(batch, segment, frame, errorFrameBytes(batch.view, offset, end));
    }
  }

  sendSegment(batch: PacketBatch, segment: SegmentState, to: number, from: number, reset: Reset) {
    this.#send(batch, segment, writeReset(batch, to, from, reset), resetFrameBytes(reset));
  }

  /** RFC 9293 §3.10.7.1 gives the numbers. */
  #reset(batch: PacketBatch, segment: SegmentState, offset: number): void {
    const { view } = batch;
    const { transport, end } = this.#flowKey;
    const header = decodeTcpHeader(view, transport, end);
    if (typeof header !== 'number') return;
    const words = readAddresses(view, offset);
    const [task, client] = [readMac(view, offset), readMac(view, offset + ETHERNET_SOURCE_OFFSET)];
    const ports = view.getInt32(transport);
    const sequence = view.getInt32(transport + 4);
    const flags = view.getUint8(transport + TCP_FLAGS_OFFSET);
    const isOpen = (flags & TCP_ACK) !== 0;
    const controls = ((flags & TCP_SYN) === 0 ? 0 : 1) + ((flags & TCP_FIN) === 0 ? 0 : 1);
    this.sendSegment(batch, segment, client, task, {
      words,
      from: 4,
      to: 0,
      ports: swapPorts(ports),
      window: REFUSAL_WINDOW,
      sequence: isOpen ? view.getInt32(transport + 8) : 0,
      acknowledgment: isOpen ? 0 : (sequence + end - transport - header + controls) | 0,
      isAck: !isOpen,
    });
    const toTask = { words, from: 0, to: 4, ports, sequence, acknowledgment: 0, isAck: false };
    if (isOpen) this.sendSegment(batch, segment, task, client, toTask);
  }

  #send(batch: PacketBatch, segment: SegmentState, frame: number, length: number): undefined {
    const { view } = batch;
    const { tables, counters } = this.#parts;
    if (frame === -1) return counters.drop('batch_full');
    const location = tables.locate(segment.slot, view.getUint16(frame), view.getInt32(frame + 2));
    if (location === ABSENT) return counters.drop('mac_unknown');
    if ((location & 1) === 1 && segment.vipCount > 0) {
      const etherType = view.getUint16(frame + ETHERNET_TYPE_OFFSET);
      this.vips?.restore(batch, -1, segment, frame, frame + length, etherType);
    }
    this.#frames.send(batch, segment, frame, length);
  }
}

/** Returns the source and then the destination, as four words each. */
function readAddresses(view: DataView, offset: number): Int32Array {
  const is4 = view.getUint16(offset + ETHERNET_TYPE_OFFSET) === ETHERTYPE_IPV4;
  const ip = offset + ETHERNET_HEADER_BYTES;
  const word = (i: number) =>
    view.getInt32(ip + (is4 ? IPV4_SOURCE_OFFSET : IPV6_SOURCE_OFFSET) + i * 4);
  return is4
    ? Int32Array.of(0, 0, 0xffff, word(0), 0, 0, 0xffff, word(1))
    : Int32Array.from({ length: 8 }, (_, i) => word(i));
}
