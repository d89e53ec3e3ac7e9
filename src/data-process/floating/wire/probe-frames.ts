/** A task is probed with a SYN, and then reset. The handshake never completes, so its program sees nothing. */
import { addBytes, finishChecksum } from '../../../dataplane/wire/checksum.ts';
import {
  ETHERNET_HEADER_BYTES,
  ETHERTYPE_IPV4,
  encodeEthernetHeader,
} from '../../../dataplane/wire/ethernet.ts';
import {
  decodeIpv4Header,
  encodeIpv4Header,
  IPV4_HEADER_BYTES,
  IPV4_PROTOCOL_OFFSET,
  IPV4_SOURCE_OFFSET,
  PROTOCOL_TCP,
  pseudoHeaderSum4,
} from '../../../dataplane/wire/ipv4.ts';
import { BPF, type Instruction, requireValue } from '../../../dataplane/wire/socket-filters.ts';
import {
  TASK_PROBE_PORT,
  TCP_ACK,
  TCP_CHECKSUM_OFFSET,
  TCP_DATA_OFFSET_OFFSET,
  TCP_FLAGS_OFFSET,
  TCP_HEADER_BYTES,
  TCP_RST,
  TCP_SYN,
} from '../../../dataplane/wire/tcp.ts';

const TTL = 64;
const IP = ETHERNET_HEADER_BYTES;
const TCP = IP + IPV4_HEADER_BYTES;
const FRAME_BYTES = TCP + TCP_HEADER_BYTES;
const ANSWER_BYTES_MAX = 128;

/** The address is one of IPv4. */
interface Station {
  readonly mac: number;
  readonly address: string;
}

const wordOf = (address: string) =>
  address.split('.').reduce((word, byte) => word * 256 + Number(byte), 0);

/** @param kind The reset follows a SYN with the same `sequence`. */
export function encodeTaskProbe(
  kind: 'syn' | 'reset',
  from: Station,
  to: Station & { readonly port: number },
  sequence: number,
): Uint8Array {
  const frame = new Uint8Array(FRAME_BYTES);
  const view = new DataView(frame.buffer);
  encodeEthernetHeader(view, 0, to.mac, from.mac, ETHERTYPE_IPV4);
  encodeIpv4Header(
    view,
    IP,
    wordOf(from.address),
    wordOf(to.address),
    PROTOCOL_TCP,
    TTL,
    TCP_HEADER_BYTES,
  );
  view.setUint16(TCP, TASK_PROBE_PORT);
  view.setUint16(TCP + 2, to.port);
  view.setUint32(TCP + 4, kind === 'syn' ? sequence : sequence + 1);
  frame[TCP + TCP_DATA_OFFSET_OFFSET] = (TCP_HEADER_BYTES / 4) << 4;
  frame[TCP + TCP_FLAGS_OFFSET] = kind === 'syn' ? TCP_SYN : TCP_RST;
  const pseudo = pseudoHeaderSum4(view, IP, PROTOCOL_TCP, TCP_HEADER_BYTES);
  view.setUint16(
    TCP + TCP_CHECKSUM_OFFSET,
    finishChecksum(addBytes(view, TCP, TCP_HEADER_BYTES, pseudo)),
  );
  return frame;
}

/** Decodes the reply to a SYN with this sequence number; `undefined` for any other frame. */
export function decodeTaskAnswer(frame: Uint8Array, sequence: number) {
  const view = new DataView(frame.buffer, frame.byteOffset, frame.length);
  if (frame.length < FRAME_BYTES || decodeIpv4Header(view, IP, frame.length) !== IPV4_HEADER_BYTES)
    return undefined;
  const flags = view.getUint8(TCP + TCP_FLAGS_OFFSET) & (TCP_SYN | TCP_ACK | TCP_RST);
  const isAccepted = flags === (TCP_SYN | TCP_ACK);
  if (view.getUint32(TCP + 8) !== sequence + 1 || !(isAccepted || flags === (TCP_RST | TCP_ACK)))
    return undefined;
  const address = frame.subarray(IP + IPV4_SOURCE_OFFSET, IP + IPV4_SOURCE_OFFSET + 4).join('.');
  return { address, port: view.getUint16(TCP), isAccepted };
}

/** The proxy's traffic shares the link, and must wake no process. */
export const TASK_ANSWER_FILTER: readonly Instruction[] = [
  ...requireValue(BPF.LOAD_HALF, TCP + 2, TASK_PROBE_PORT),
  ...requireValue(BPF.LOAD_BYTE, IP + IPV4_PROTOCOL_OFFSET, PROTOCOL_TCP),
  [BPF.RETURN, 0, 0, ANSWER_BYTES_MAX],
];
