import { encodeIpv4Header, IPV4_HEADER_BYTES, PROTOCOL_UDP } from '../../wire/ipv4.ts';

export const DNS_PORT = 53;
const UDP_HEADER_BYTES = 8;
const TTL = 64;

const toNumber = (address: string) =>
  address.split('.').reduce((sum, byte) => sum * 256 + Number(byte), 0);

/** Wraps a reply in an IPv4 packet from port 53. It crosses only the loopback link, so the optional UDP checksum is 0. */
export function encodeReplyPacket(
  source: string,
  client: { readonly address: string; readonly port: number },
  reply: Uint8Array,
): Buffer {
  const udpBytes = UDP_HEADER_BYTES + reply.length;
  const packet = Buffer.allocUnsafe(IPV4_HEADER_BYTES + udpBytes);
  const view = new DataView(packet.buffer, packet.byteOffset, packet.length);
  encodeIpv4Header(
    view,
    0,
    toNumber(source),
    toNumber(client.address),
    PROTOCOL_UDP,
    TTL,
    udpBytes,
  );
  view.setUint16(IPV4_HEADER_BYTES, DNS_PORT);
  view.setUint16(IPV4_HEADER_BYTES + 2, client.port);
  view.setUint16(IPV4_HEADER_BYTES + 4, udpBytes);
  view.setUint16(IPV4_HEADER_BYTES + 6, 0);
  packet.set(reply, IPV4_HEADER_BYTES + UDP_HEADER_BYTES);
  return packet;
}
