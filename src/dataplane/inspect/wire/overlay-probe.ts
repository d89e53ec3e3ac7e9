/**
 * TCP segments through an overlay that differ in the work they leave to the network card. Each frame follows a
 * `struct virtio_net_hdr`. The source port holds sender and kind, the acknowledgement number the id of the run.
 */
import { addBytes, finishChecksum } from '../../wire/checksum.ts';
import {
  ETHERNET_HEADER_BYTES,
  ETHERTYPE_IPV4,
  encodeEthernetHeader,
  parseMac,
} from '../../wire/ethernet.ts';
import {
  encodeIpv4Header,
  IPV4_HEADER_BYTES,
  PROTOCOL_TCP,
  pseudoHeaderSum4,
} from '../../wire/ipv4.ts';
import { matchAny } from '../../wire/socket-filters.ts';
import {
  TCP_ACK,
  TCP_CHECKSUM_OFFSET,
  TCP_DATA_OFFSET_OFFSET,
  TCP_HEADER_BYTES,
} from '../../wire/tcp.ts';
import { addressBytes, viewOf } from './packets.ts';

/**
 * `segmented`: a super-frame. `offloaded`: small, with an unfinished checksum. `full`: as large as the MTU. `small`.
 * Sent in this order: each kind is evaluated against the later ones, which a delay cannot favour.
 */
export const OVERLAY_PROBES = ['segmented', 'offloaded', 'full', 'small'] as const;

const VIRTIO_BYTES = 10;
const NEEDS_CSUM = 1;
const GSO_TCPV4 = 1;
const IP_AT = ETHERNET_HEADER_BYTES;
const TCP_AT = IP_AT + IPV4_HEADER_BYTES;
const DATA_AT = TCP_AT + TCP_HEADER_BYTES;
const RUN_AT = TCP_AT + 8;
const SOURCE_PORT_MIN = 1024;
/** Discard, RFC 863. */
const PORT = 9;
const SMALL_BYTES = 64;
const SEGMENTS = 4;
const SEGMENT_BYTES_MAX = 9000;
const TTL = 64;

export const OVERLAY_PROBE_FILTER = matchAny([TCP_AT + 2], 2, PORT);

interface Host {
  readonly mac: string;
  /** IPv4. */
  readonly address: string;
}

interface OverlayProbe {
  readonly run: number;
  readonly sender: number;
  readonly kind: (typeof OVERLAY_PROBES)[number];
  readonly from: Host;
  readonly to: Host;
  readonly mtuBytes: number;
}

export function encodeOverlayProbe({ run, sender, kind, from, to, mtuBytes }: OverlayProbe) {
  const mss = Math.min(mtuBytes - IPV4_HEADER_BYTES - TCP_HEADER_BYTES, SEGMENT_BYTES_MAX);
  const dataBytes = {
    segmented: SEGMENTS * mss,
    offloaded: SMALL_BYTES,
    full: mss,
    small: SMALL_BYTES,
  }[kind];
  const tcpBytes = TCP_HEADER_BYTES + dataBytes;
  const whole = Buffer.alloc(VIRTIO_BYTES + DATA_AT + dataBytes);
  const frame = whole.subarray(VIRTIO_BYTES).fill('shoal doctor ', DATA_AT);
  const view = viewOf(frame);
  const word = ({ address }: Host) => addressBytes(address).readUInt32BE();
  encodeEthernetHeader(view, 0, parseMac(to.mac) ?? 0, parseMac(from.mac) ?? 0, ETHERTYPE_IPV4);
  encodeIpv4Header(view, IP_AT, word(from), word(to), PROTOCOL_TCP, TTL, tcpBytes);
  const number = sender * OVERLAY_PROBES.length + OVERLAY_PROBES.indexOf(kind);
  view.setUint16(TCP_AT, SOURCE_PORT_MIN + number);
  view.setUint16(TCP_AT + 2, PORT);
  view.setUint32(RUN_AT, run);
  frame.set([(TCP_HEADER_BYTES / 4) << 4, TCP_ACK], TCP_AT + TCP_DATA_OFFSET_OFFSET);
  if (kind === 'full' || kind === 'small') {
    view.setUint16(TCP_AT + TCP_CHECKSUM_OFFSET, checksumOf(view));
    return whole;
  }
  const pseudoHeader = pseudoHeaderSum4(view, IP_AT, PROTOCOL_TCP, tcpBytes);
  view.setUint16(TCP_AT + TCP_CHECKSUM_OFFSET, ~finishChecksum(pseudoHeader));
  const isSegmented = kind === 'segmented';
  whole.set([NEEDS_CSUM, isSegmented ? GSO_TCPV4 : 0]);
  // hdr_len, gso_size, csum_start, csum_offset
  const fields = [DATA_AT, isSegmented ? mss : 0, TCP_AT, TCP_CHECKSUM_OFFSET];
  for (const [index, field] of fields.entries()) whole.writeUInt16LE(field, 2 + 2 * index);
  return whole;
}

function checksumOf(frame: DataView): number {
  const bytes = frame.byteLength - TCP_AT;
  return finishChecksum(
    addBytes(frame, TCP_AT, bytes, pseudoHeaderSum4(frame, IP_AT, PROTOCOL_TCP, bytes)),
  );
}

export function decodeOverlayProbe(whole: Buffer, run: number) {
  const frame = whole.subarray(VIRTIO_BYTES);
  if (frame.length <= DATA_AT || frame.readUInt32BE(RUN_AT) !== run) return undefined;
  const number = frame.readUInt16BE(TCP_AT) - SOURCE_PORT_MIN;
  const kind = OVERLAY_PROBES[number % OVERLAY_PROBES.length];
  if (number < 0 || kind === undefined) return undefined;
  // An unfinished checksum on arrival: the frame crossed only virtual links, or GRO has verified and joined it.
  const isIntact = (whole.readUInt8(0) & NEEDS_CSUM) !== 0 || checksumOf(viewOf(frame)) === 0;
  return { sender: Math.floor(number / OVERLAY_PROBES.length), kind, isIntact };
}
