/**
 * A message between two agents on the data port, encrypted with AES-256-GCM. Big-endian:
 *
 *   0      1        2          4          10          18               length - 16
 *  +------+--------+----------+----------+-----------+----------------+-----+
 *  | 0x50 | key id | port bit | sender   | counter   | ciphertext ... | tag |
 *  +------+--------+----------+----------+-----------+----------------+-----+
 *
 * VXLAN's I flag is clear in the first byte, so other VTEPs drop it. `sender` selects the key, and `counter` is part of
 * the nonce. `port bit` is sent as 0: the receiver's kernel path may move the top bit of the UDP source port there.
 */
export const ENVELOPE_MARKER = 0x50;
export const KEY_ID_OFFSET = 1;
export const PORT_BIT_OFFSET = 2;
export const SENDER_OFFSET = 4;
export const COUNTER_OFFSET = 10;
/** From here on the layout is that of an encrypted VXLAN datagram. */
export const AUTHENTICATED_OFFSET = 6;
export const ENVELOPE_HEADER_BYTES = 18;
export const ENVELOPE_OVERHEAD_BYTES = ENVELOPE_HEADER_BYTES + 16;

/** On the wire, a node is named by the start of the SHA-256 of its id. */
export const NODE_TAG_BYTES = 6;
