/** Detection of duplicate IPv4 addresses, RFC 5227. */
import {
  ARP_BYTES,
  ARP_REQUEST,
  ARP_SENDER_ADDRESS_OFFSET,
  ARP_SENDER_MAC_OFFSET,
  decodeArp,
  encodeArp,
} from '../../wire/arp.js';
import {
  ETHERNET_HEADER_BYTES,
  ETHERNET_TYPE_OFFSET,
  ETHERTYPE_ARP,
  encodeEthernetHeader,
  formatMac,
  parseMac,
  readMac,
} from '../../wire/ethernet.js';
import { matchAny } from './filter.js';
import { addressBytes, viewOf } from './packets.js';

const ARP_AT = ETHERNET_HEADER_BYTES;
const BROADCAST = 2 ** 48 - 1;

export const ARP_FILTER = matchAny([ETHERNET_TYPE_OFFSET], 2, ETHERTYPE_ARP);

/** Its sender address is 0.0.0.0, so it changes no ARP cache. */
export function encodeAddressProbe(mac: string, address: string): Buffer {
  const frame = Buffer.alloc(ARP_AT + ARP_BYTES);
  const own = parseMac(mac) ?? 0;
  encodeEthernetHeader(viewOf(frame), 0, BROADCAST, own, ETHERTYPE_ARP);
  encodeArp(viewOf(frame), ARP_AT, ARP_REQUEST, own, 0, 0, addressBytes(address).readUInt32BE());
  return frame;
}

/** The MAC for which an ARP frame claims the address. */
export function decodeAddressOwner(frame: Buffer, address: string): string | undefined {
  const view = viewOf(frame);
  if (decodeArp(view, ARP_AT, frame.length) === 'arp_malformed') return undefined;
  const isClaimed =
    view.getUint32(ARP_AT + ARP_SENDER_ADDRESS_OFFSET) === addressBytes(address).readUInt32BE();
  return isClaimed ? formatMac(readMac(view, ARP_AT + ARP_SENDER_MAC_OFFSET)) : undefined;
}
