/** Packet formats of `shoal doctor`, `shoal trace` and `shoal capture`. */

export { formatMac, parseMac } from '../wire/ethernet.js';
export { PROTOCOL_TCP, PROTOCOL_UDP } from '../wire/ipv4.js';
export { ARP_FILTER, decodeAnswer, encodeProbe } from '../wire/neighbor-frames.js';
export { PORT_PROBE_MATCH } from '../wire/probe-mark.js';
export * from './wire/overlay-probe.js';
export { decodeIp, decodeSegment, flowFilter } from './wire/packets.js';
export * as pcapng from './wire/pcapng.js';
export * from './wire/port-probe.js';
