/**
 * Probes of a port. Each has the mark 02 04 03 SENDER at byte 20 of its transport header. In a SYN that is the first
 * option, a maximum segment size of 768 + SENDER, so an ordinary connection attempt serves as a probe. Datagrams
 * continue with the id of the run.
 */
import { PROTOCOL_TCP, PROTOCOL_UDP } from '../../wire/ipv4.ts';
import { MARK_AT, PROBE_MARK } from '../../wire/probe-mark.ts';
import { matchAny } from '../../wire/socket-filters.ts';
import { TCP_ACK, TCP_FLAGS_OFFSET, TCP_SYN } from '../../wire/tcp.ts';
import { UDP_HEADER_BYTES } from '../../wire/udp.ts';
import { IP_HEADERS_BYTES } from './packets.ts';

const MARK_MASK = 0xffff_ff00;

/** The filter matches packets with or without their IP header. */
export const PORT_PROBE_FILTER = matchAny(
  [0, ...IP_HEADERS_BYTES].map((ip) => ip + MARK_AT),
  4,
  PROBE_MARK,
  MARK_MASK,
);

/** @param sender 0 to 255. */
export const probeMss = (sender: number) => (PROBE_MARK & 0xffff) + sender;

/** The payload of a datagram. It begins with zeros, so VXLAN and gossip drop it as malformed. */
export function encodePortProbe(run: number, sender: number): Buffer {
  const datagram = Buffer.alloc(MARK_AT + 8);
  datagram.writeUInt32BE(PROBE_MARK + sender, MARK_AT);
  datagram.writeUInt32BE(run, MARK_AT + 4);
  return datagram.subarray(UDP_HEADER_BYTES);
}

/** @param transport From the TCP or UDP header on. */
export function decodePortProbe(protocol: number, transport: Buffer, run: number) {
  if (
    transport.length < MARK_AT + 4 ||
    (transport.readUInt32BE(MARK_AT) & MARK_MASK) !== PROBE_MARK
  )
    return undefined;
  const probe = { sender: transport.readUInt8(MARK_AT + 3), port: transport.readUInt16BE(2) };
  const isSyn = (transport.readUInt8(TCP_FLAGS_OFFSET) & (TCP_SYN | TCP_ACK)) === TCP_SYN;
  if (protocol === PROTOCOL_TCP && isSyn) return { ...probe, protocol: 'tcp' } as const;
  const isOfRun = transport.length >= MARK_AT + 8 && transport.readUInt32BE(MARK_AT + 4) === run;
  return protocol === PROTOCOL_UDP && isOfRun
    ? ({ ...probe, protocol: 'udp' } as const)
    : undefined;
}
