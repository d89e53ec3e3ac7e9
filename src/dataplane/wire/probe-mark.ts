import { TCP_HEADER_BYTES } from './tcp.ts';

/** The probes of `shoal doctor` have this mark in their transport header. Its last byte names the sender. */
export const PROBE_MARK = 0x0204_0300;
export const MARK_AT = TCP_HEADER_BYTES;
/** This expression of nft matches them. */
export const PORT_PROBE_MATCH = `meta l4proto { tcp, udp } @th,${8 * MARK_AT},24 ${PROBE_MARK >>> 8}`;
