import { type PacketBatch, ROW_NEEDS_CHECKSUM } from '../../../core/batch.ts';
import { adjustChecksum, replaceWord } from '../../../wire/checksum.ts';
import { ICMP_ECHO_REPLY, ICMP_ECHO_REQUEST, isIcmpError } from '../../../wire/icmp.ts';
import { ICMPV6_ECHO_REPLY, ICMPV6_ECHO_REQUEST, isIcmpv6Error } from '../../../wire/icmpv6.ts';
import {
  IPV4_CHECKSUM_OFFSET,
  IPV4_DESTINATION_OFFSET,
  IPV4_SOURCE_OFFSET,
  PROTOCOL_TCP,
  PROTOCOL_UDP,
} from '../../../wire/ipv4.ts';
import { IPV6_DESTINATION_OFFSET, IPV6_SOURCE_OFFSET } from '../../../wire/ipv6.ts';
import { swapPorts } from '../../../wire/udp.ts';
import {
  BACKEND,
  BACKEND_PORTS,
  CLIENT,
  type FlowTable,
  PORTS,
  portsOf,
  SEGMENT_PROTOCOL,
  VIP,
} from './flow-table.ts';
import { VipPacket } from './vip-packet.ts';

/** ICMP and ICMPv6 through VIPs: answers echo requests, and translates errors about flows (RFC 5508 §4.2). */
export class VipIcmp {
  readonly #packet: VipPacket;
  readonly #flows: FlowTable;
  readonly #quoted = new VipPacket();

  constructor(packet: VipPacket, flows: FlowTable) {
    this.#packet = packet;
    this.#flows = flows;
  }

  isComplete(): boolean {
    const { isFragment, transport, end } = this.#packet;
    return !isFragment && transport + 8 <= end;
  }

  /**
   * A later fragment does not show its type, and is taken for a part of an echo request. So each is answered by itself,
   * in any order. If it was none, its sender gets no first fragment and discards it.
   */
  isEchoRequest(view: DataView): boolean {
    const { is4, isFirst, transport, end } = this.#packet;
    if (!isFirst) return true;
    return (
      transport + 8 <= end &&
      view.getUint8(transport) === (is4 ? ICMP_ECHO_REQUEST : ICMPV6_ECHO_REQUEST)
    );
  }

  /** Turns the current echo request into its reply, except for the Ethernet header. */
  writeEchoReply(view: DataView): void {
    const packet = this.#packet;
    const { key, transport } = packet;
    key.set(packet.source, CLIENT);
    key.set(packet.destination, VIP);
    packet.writeSource(view, VIP);
    packet.writeDestination(view, CLIENT);
    if (!packet.isFirst) return;
    const before = view.getUint16(transport);
    view.setUint8(transport, packet.is4 ? ICMP_ECHO_REPLY : ICMPV6_ECHO_REPLY);
    adjustChecksum(view, transport + 2, (~before & 0xffff) + view.getUint16(transport));
  }

  /** Reads the packet quoted by an error. @returns False for any other message. */
  readError(view: DataView): boolean {
    const { is4, transport, end } = this.#packet;
    const quoted = this.#quoted;
    const type = view.getUint8(transport);
    return (
      (is4 ? isIcmpError(type) : isIcmpv6Error(type)) &&
      quoted.readAt(view, transport + 8, end, is4) &&
      quoted.isFirst &&
      quoted.transport + 4 <= end &&
      (quoted.protocol === PROTOCOL_TCP || quoted.protocol === PROTOCOL_UDP)
    );
  }

  /**
   * Translates a client's error about a packet that came from the VIP: towards the backend, about
   * the packet that the backend sent.
   *
   * @returns The flow; -1 if there is none.
   */
  translateToBackend(view: DataView, slot: number): number {
    const packet = this.#packet;
    const { key } = packet;
    key.set(this.#quoted.destination, CLIENT);
    key.set(this.#quoted.source, VIP);
    key[PORTS] = swapPorts(view.getInt32(this.#quoted.transport));
    key[SEGMENT_PROTOCOL] = (slot << 8) | this.#quoted.protocol;
    const flow = this.#flows.findByVip(key);
    if (flow === -1 || this.#flows.hairpin[flow] === 1) return -1;
    packet.loadFlow(this.#flows, flow);
    const delta = packet.delta(VIP, BACKEND);
    this.#rewriteQuoted(view, true, BACKEND, delta);
    packet.writeDestination(view, BACKEND);
    this.#adjustOuter(view, delta);
    return flow;
  }

  /** Translates an error about a packet that was sent to a backend: now about the packet to the VIP. */
  translateToClient(batch: PacketBatch, row: number, slot: number): void {
    const { view } = batch;
    if (((batch.rowFlags[row] as number) & ROW_NEEDS_CHECKSUM) !== 0) return;
    const packet = this.#packet;
    const { key } = packet;
    key.set(this.#quoted.source, CLIENT);
    key.set(this.#quoted.destination, BACKEND);
    key[BACKEND_PORTS] = view.getInt32(this.#quoted.transport);
    key[SEGMENT_PROTOCOL] = (slot << 8) | this.#quoted.protocol;
    const flow = this.#flows.findByBackend(key);
    if (flow === -1 || this.#flows.hairpin[flow] === 1) return;
    packet.loadFlow(this.#flows, flow);
    const delta = packet.delta(BACKEND, VIP);
    this.#rewriteQuoted(view, false, VIP, delta);
    // An error from a router on the way keeps its source.
    if (!isEqual(packet.source, key, BACKEND)) return;
    packet.writeSource(view, VIP);
    this.#adjustOuter(view, delta);
  }

  /** Replaces the quoted packet's source or destination by the address at `word` of the key, and the client's port to match. */
  #rewriteQuoted(view: DataView, isSource: boolean, word: number, delta: number): void {
    const { key, is4, transport } = this.#packet;
    if (key[PORTS] !== key[BACKEND_PORTS]) {
      const port = (key[portsOf(word)] as number) >>> 16;
      const at = this.#quoted.transport + (isSource ? 2 : 0);
      adjustChecksum(view, transport + 2, replaceWord(view, at, port));
    }
    if (is4) {
      const at = this.#quoted.ip + (isSource ? IPV4_SOURCE_OFFSET : IPV4_DESTINATION_OFFSET);
      view.setInt32(at, key[word + 3] as number);
      // With its checksum updated, the quoted header's sum is unchanged, and so is the message's.
      adjustChecksum(view, this.#quoted.ip + IPV4_CHECKSUM_OFFSET, delta);
      return;
    }
    const at = this.#quoted.ip + (isSource ? IPV6_SOURCE_OFFSET : IPV6_DESTINATION_OFFSET);
    for (let i = 0; i < 4; i++) view.setInt32(at + i * 4, key[word + i] as number);
    adjustChecksum(view, transport + 2, delta);
  }

  /** Updates the checksum that covers the outer addresses: the IPv4 header's, or ICMPv6's. */
  #adjustOuter(view: DataView, delta: number): void {
    const { is4, ip, transport } = this.#packet;
    adjustChecksum(view, is4 ? ip + IPV4_CHECKSUM_OFFSET : transport + 2, delta);
  }
}

function isEqual(words: Int32Array, key: Int32Array, at: number): boolean {
  for (let i = 0; i < 4; i++) if (words[i] !== key[at + i]) return false;
  return true;
}
