/** Packet formats of `shoal doctor`, `shoal trace` and `shoal capture`. */

export { formatMac, parseMac } from '../wire/ethernet.ts';
export { PROTOCOL_TCP, PROTOCOL_UDP } from '../wire/ipv4.ts';
export { ARP_FILTER, decodeAnswer, encodeProbe } from '../wire/neighbor-frames.ts';
export { PORT_PROBE_MATCH } from '../wire/probe-mark.ts';
export * from './wire/overlay-probe.ts';
export { decodeIp, decodeSegment, flowFilter } from './wire/packets.ts';
export * as pcapng from './wire/pcapng.ts';
export * from './wire/port-probe.ts';
