import { OUTPUTS_MAX, type PacketBatch } from '../../core/batch.ts';
import {
  ARP_REQUEST,
  ARP_SENDER_ADDRESS_OFFSET,
  ARP_SENDER_MAC_OFFSET,
  ARP_TARGET_ADDRESS_OFFSET,
  decodeArp,
} from '../../wire/arp.ts';
import { ETHERNET_HEADER_BYTES } from '../../wire/ethernet.ts';
import {
  decodeIpv6Header,
  IPV6_DESTINATION_OFFSET,
  IPV6_HEADER_BYTES,
  IPV6_SOURCE_OFFSET,
  isMulticast6,
  PROTOCOL_ICMPV6,
} from '../../wire/ipv6.ts';
import {
  decodeNdp,
  hidesNdp,
  NDP_TARGET_OFFSET,
  NEIGHBOR_ADVERTISEMENT,
  NEIGHBOR_SOLICITATION,
  ROUTER_SOLICITATION,
} from '../../wire/ndp.ts';
import { type CounterWriter, type OverlayDrop, REPLY_INDEX } from './counters.ts';
import {
  ADVERTISEMENT_FRAME_BYTES,
  ARP_REPLY_BYTES,
  writeAdvertisement,
  writeArpReply,
} from './replies.ts';
import type { SegmentState, SegmentTable } from './segments.ts';
import { ABSENT } from './word-table.ts';

/**
 * Answers ARP and neighbour discovery of local endpoints from the tables, so that they need not be
 * flooded (proxy ARP/ND as in EVPN, RFC 9161), and drops messages that claim another's address.
 */
export class ArpNdProxy {
  readonly #tables: SegmentTable;
  readonly #counters: CounterWriter;

  constructor(tables: SegmentTable, counters: CounterWriter) {
    this.#tables = tables;
    this.#counters = counters;
  }

  /** @returns Whether the frame was answered or dropped; otherwise it is forwarded like any other. */
  handleArp(
    batch: PacketBatch,
    segment: SegmentState,
    port: number,
    offset: number,
    end: number,
  ): boolean {
    const { view } = batch;
    const tables = this.#tables;
    const arp = offset + ETHERNET_HEADER_BYTES;
    const operation = decodeArp(view, arp, end);
    if (typeof operation !== 'number') return this.#drop(operation);

    const sender = view.getInt32(arp + ARP_SENDER_ADDRESS_OFFSET);
    const target = view.getInt32(arp + ARP_TARGET_ADDRESS_OFFSET);
    const ownMac = tables.portMac(port);
    if (tables.portTrusted[port] !== 1) {
      const senderMac = tables.neighbor4(segment.slot, sender);
      const isOwn = tables.isPortMac(port, view, arp + ARP_SENDER_MAC_OFFSET);
      if (!isOwn || (senderMac !== ABSENT && senderMac !== ownMac))
        return this.#drop('address_spoofed');
    }
    const mac = tables.neighbor4(segment.slot, target);
    // An announcement of an address that the swarm has not assigned moves a floating address, and must reach all caches.
    if (sender === target)
      return (mac !== ABSENT || segment.isIngress) && this.#drop('announcement_suppressed');
    if (operation !== ARP_REQUEST || mac === ABSENT) return false;
    if (mac === ownMac) return this.#drop('own_address_asked');
    const reply = writeArpReply(batch, offset, mac);
    return this.#reply(batch, REPLY_INDEX.arp_reply, port, reply, ARP_REPLY_BYTES);
  }

  /** @returns Whether the frame was answered or dropped; otherwise it is forwarded like any other. */
  handleNdp(
    batch: PacketBatch,
    segment: SegmentState,
    port: number,
    offset: number,
    end: number,
  ): boolean {
    const { view } = batch;
    const tables = this.#tables;
    const ip = offset + ETHERNET_HEADER_BYTES;
    const protocol = decodeIpv6Header(view, ip, end);
    if (typeof protocol !== 'number') return false;
    // No stack sends neighbour discovery with extension headers, but Linux accepts it.
    if (protocol !== PROTOCOL_ICMPV6) return hidesNdp(view, ip, end) && this.#drop('ndp_malformed');
    const type = decodeNdp(view, ip, end);
    if (typeof type !== 'number') return this.#drop(type);
    if (type !== NEIGHBOR_SOLICITATION && type !== NEIGHBOR_ADVERTISEMENT)
      return isPointless(type, segment) && this.#drop('announcement_suppressed');

    const target = ip + IPV6_HEADER_BYTES + NDP_TARGET_OFFSET;
    const mac = tables.neighbor6(segment.slot, view, target);
    const ownMac = tables.portMac(port);
    if (tables.portTrusted[port] !== 1) {
      const senderMac = tables.neighbor6(segment.slot, view, ip + IPV6_SOURCE_OFFSET);
      if (senderMac !== ABSENT && senderMac !== ownMac) return this.#drop('address_spoofed');
      if (type === NEIGHBOR_ADVERTISEMENT && mac !== ABSENT && mac !== ownMac)
        return this.#drop('address_spoofed');
    }
    if (type === NEIGHBOR_ADVERTISEMENT) {
      const isUnsolicited = isMulticast6(view, ip + IPV6_DESTINATION_OFFSET) && mac !== ABSENT;
      return isUnsolicited && this.#drop('announcement_suppressed');
    }
    if (mac === ABSENT) return false;
    if (mac === ownMac) return this.#drop('own_address_asked');
    const reply = writeAdvertisement(batch, offset, mac);
    const { neighbor_advertisement: counter } = REPLY_INDEX;
    return this.#reply(batch, counter, port, reply, ADVERTISEMENT_FRAME_BYTES);
  }

  #reply(batch: PacketBatch, counter: number, port: number, offset: number, length: number): true {
    if (offset === -1 || batch.outCount >= OUTPUTS_MAX) return this.#drop('batch_full');
    batch.emitToPort(-1, offset, length, port);
    this.#counters.add(counter, 1);
    return true;
  }

  #drop(reason: OverlayDrop): true {
    this.#counters.drop(reason);
    return true;
  }
}

/** The ingress network has no router, and Linux repeats its solicitations for ever, to all nodes. */
function isPointless(icmpType: number, { isIngress }: SegmentState): boolean {
  return isIngress && icmpType === ROUTER_SOLICITATION;
}
