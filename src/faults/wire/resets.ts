/** Builds the Ethernet frames with which the `reset` fault aborts TCP connections (RFC 9293 §3.5.2). */

import { ETHERNET_HEADER_BYTES } from '../../dataplane/wire/ethernet.ts';
import { TCP_ACK, TCP_FLAGS_OFFSET } from '../../dataplane/wire/tcp.ts';
import { type End, encodeSegment } from '../../dataplane/wire/tcp-reset.ts';

/** Returns the resets that replace a segment. The receiver of a first SYN has no connection yet, and gets none. */
export function encodeResets(
  frame: Buffer,
  tcpAt: number,
): { toSender: Buffer; toReceiver?: Buffer } {
  const ip = frame.subarray(ETHERNET_HEADER_BYTES);
  const [at, bytes] = ip.readUInt8(0) >> 4 === 4 ? [12, 4] : [8, 16];
  const [sender, receiver] = [0, 1].map((i) => ({
    mac: frame.readUIntBE(6 - 6 * i, 6),
    address: ip.subarray(at + i * bytes, at + (i + 1) * bytes),
    port: frame.readUInt16BE(tcpAt + 2 * i),
  })) as [End, End];
  const sequence = frame.readInt32BE(tcpAt + 4);
  if (!(frame.readUInt8(tcpAt + TCP_FLAGS_OFFSET) & TCP_ACK))
    return {
      toSender: encodeSegment(receiver, sender, {
        sequence: 0,
        acknowledgment: sequence + 1,
        isAck: true,
      }),
    };
  const plain = { acknowledgment: 0, isAck: false };
  return {
    toSender: encodeSegment(receiver, sender, { ...plain, sequence: frame.readInt32BE(tcpAt + 8) }),
    toReceiver: encodeSegment(sender, receiver, { ...plain, sequence }),
  };
}
