import type { PacketBatch } from '../../../core/batch.ts';
import { REPLY_INDEX } from '../../../overlay/core/counters.ts';
import type { GeneratedFrames } from '../../../overlay/core/generated-frames.ts';
import type { SegmentState } from '../../../overlay/core/segments.ts';
import type { VtepParts } from '../../../overlay/core/service-stages.ts';
import { VIP_MAC } from '../../../overlay/core/tables.ts';
import { ABSENT } from '../../../overlay/core/word-table.ts';
import { ETHERNET_SOURCE_OFFSET, macOf, readMac } from '../../../wire/ethernet.ts';
import { decodeTcpHeader, TCP_ACK, TCP_FIN, TCP_FLAGS_OFFSET, TCP_SYN } from '../../../wire/tcp.ts';
import type { Reset } from '../../../wire/tcp-reset.ts';
import { swapPorts } from '../../../wire/udp.ts';
import {
  BACKEND,
  BACKEND_PORTS,
  BACKEND_SIDE,
  CLIENT,
  CLIENT_SIDE,
  FLOW_WORDS,
  type FlowTable,
  PORTS,
  VIP,
} from './flow-table.ts';
import type { VipPacket } from './vip-packet.ts';

/** Sends TCP resets for connections through VIPs. */
export class VipResets {
  readonly #packet: VipPacket;
  readonly #flows: FlowTable;
  readonly #parts: VtepParts;
  readonly #frames: GeneratedFrames;

  constructor(packet: VipPacket, flows: FlowTable, parts: VtepParts, frames: GeneratedFrames) {
    this.#packet = packet;
    this.#flows = flows;
    this.#parts = parts;
    this.#frames = frames;
  }

  /** Answers the current packet, whose Ethernet header is at `offset`; RFC 9293 §3.10.7.1. */
  reply(batch: PacketBatch, segment: SegmentState, offset: number): void {
    const { view } = batch;
    const { transport, end, key } = this.#packet;
    const header = decodeTcpHeader(view, transport, end);
    if (typeof header !== 'number') {
      this.#parts.counters.drop('vip_malformed');
      return;
    }
    const client = readMac(view, offset + ETHERNET_SOURCE_OFFSET);
    const flags = view.getUint8(transport + TCP_FLAGS_OFFSET);
    const isAcked = (flags & TCP_ACK) !== 0;
    const payload = end - transport - header;
    const controls = ((flags & TCP_SYN) === 0 ? 0 : 1) + ((flags & TCP_FIN) === 0 ? 0 : 1);
    key.set(this.#packet.source, CLIENT);
    key.set(this.#packet.destination, VIP);
    const isSent = this.#send(batch, segment, client, VIP_MAC, {
      words: key,
      from: VIP,
      to: CLIENT,
      ports: swapPorts(view.getInt32(transport)),
      sequence: isAcked ? view.getInt32(transport + 8) : 0,
      acknowledgment: isAcked ? 0 : (view.getInt32(transport + 4) + payload + controls) | 0,
      isAck: !isAcked,
    });
    if (!isSent) this.#parts.counters.drop('batch_full');
  }

  /** Resets an open connection towards both its ends. */
  resetFlow(batch: PacketBatch, segment: SegmentState, flow: number): void {
    const flows = this.#flows;
    const words = new Int32Array(FLOW_WORDS);
    for (let at = 0; at < FLOW_WORDS; at++) words[at] = flows.word(flow, at);
    const client = this.#parts.tables.neighborAt(segment.slot, words, CLIENT);
    if (client === ABSENT) return;
    const ports = words[PORTS] as number;
    const sequence =
      ((flows.sequenceDown[flow] as number) + Number(flows.hasFin(flow, BACKEND_SIDE))) | 0;
    const acknowledgment =
      ((flows.sequenceUp[flow] as number) + Number(flows.hasFin(flow, CLIENT_SIDE))) | 0;
    const toClient = { words, from: VIP, to: CLIENT, isAck: true };
    this.#send(batch, segment, client, VIP_MAC, {
      ...toClient,
      ports: swapPorts(ports),
      sequence,
      acknowledgment,
    });
    const back = {
      ports: words[BACKEND_PORTS] as number,
      sequence: acknowledgment,
      acknowledgment: sequence,
    };
    if (flows.hairpin[flow] === 1) {
      this.#send(batch, segment, client, VIP_MAC, { ...toClient, ...back });
      return;
    }
    const backend = macOf(flows.macHigh[flow] as number, (flows.macLow[flow] as number) >>> 0);
    const toBackend = { words, from: CLIENT, to: BACKEND, isAck: true, ...back };
    this.#send(batch, segment, backend, client, toBackend);
  }

  #send(
    batch: PacketBatch,
    segment: SegmentState,
    destinationMac: number,
    sourceMac: number,
    reset: Reset,
  ): boolean {
    const isSent = this.#frames.sendReset(batch, segment, destinationMac, sourceMac, reset);
    if (isSent) this.#parts.counters.add(REPLY_INDEX.vip_reset, 1);
    return isSent;
  }
}
