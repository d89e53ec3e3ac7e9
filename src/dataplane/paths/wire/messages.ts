/** The plaintext of an envelope: a type byte, then the fields in the order of `encodePathMessage`. */

import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { isUplinkName } from '../../../model/uplinks.ts';
import { ADDRESS_BYTES, formatAddress, parseAddress } from '../../wire/address.ts';
import { NODE_TAG_BYTES } from './envelope.ts';

export interface UdpEndpoint {
  readonly address: string;
  readonly port: number;
}

/** The sender's latest step in `Handshake`. The strings are hexadecimal. */
export interface HandshakeFields {
  /** An ephemeral X25519 key, of `SHARE_BYTES`. */
  readonly share?: string;
  /** The id of an agreement that the sender can decrypt. */
  readonly agreement?: string;
  /** The sender has no agreement with the receiver at all, as after a reboot. */
  readonly isColdStart?: true;
}

/** Tells the receiver how the sender encrypts, and what it can decrypt. */
export interface SessionOffer {
  readonly handshake: HandshakeFields;
  /** The number of the sender's lanes (ADR 72), if it has more than one. */
  readonly lanes?: number;
  /** The sender's CPU has no AES instructions, so it asks to use ChaCha20-Poly1305 (ADR 90). */
  readonly wantsChaCha?: true;
  /** The sender decrypts ChaCha20-Poly1305 under its agreements. */
  readonly acceptsChaCha?: true;
}

export const AGREEMENT_ID_BYTES = 4;
export const SHARE_BYTES = 32;
/** These precede the agreement's id. They are ignored when read. */
const RESERVED = Buffer.alloc(16, 0xff);
/** Without an agreement to name, the id is zero for a cold start, and any other value otherwise. */
const NO_AGREEMENT = {
  cold: '00'.repeat(AGREEMENT_ID_BYTES),
  warm: 'ff'.repeat(AGREEMENT_ID_BYTES),
};

/** The uplink that the sender uses. */
export interface AnnouncedUplink {
  readonly name: string;
  /** Increases each time that the sender moves to another uplink. */
  readonly epoch: number;
}

/** Bytes after the fields are padding. */
export interface PathProbe {
  readonly kind: 'probe' | 'answer';
  /** Repeated by the answer; 0: no answer is wanted. */
  readonly id: number;
  /** Sent as VXLAN is: from any port to the advertised address. */
  readonly isVxlan: boolean;
  /** The sender looks for a route, and asks the receiver to open its NAT. */
  readonly isSearching: boolean;
  /** The sender has just chosen the route of this probe. */
  readonly isNewRoute: boolean;
  readonly isMetered: boolean;
  /** Shortest interval of routine probes that the sender accepts. */
  readonly intervalSeconds: number;
  /** MTU of the sender's interface. */
  readonly mtuBytes: number;
  /** The sender's data port outside its NAT. */
  readonly publicEndpoint: UdpEndpoint | undefined;
  /** An answer gives the source of the probe here. */
  readonly observed: UdpEndpoint | undefined;
  /** `Carrier` adds it to each probe that it sends, and drops a received probe without it. */
  readonly session?: SessionOffer;
  /** The probe only tests one of the sender's uplinks, so its source is no route to the sender. */
  readonly isUplinkCheck?: true;
  readonly uplink?: AnnouncedUplink;
  /** Sent through another uplink than the active one, in search of a route inside the site. */
  readonly isPinned?: true;
}

export interface Fragment {
  readonly kind: 'fragment';
  readonly id: number;
  readonly index: number;
  readonly count: number;
  readonly body: Buffer;
}

/** To a relay, `body` being an envelope for `target`; and from the relay to `target`. */
export interface Forward {
  readonly kind: 'forward';
  readonly isProbe: boolean;
  readonly target: number;
  readonly body: Buffer;
}

export type PathMessage =
  | PathProbe
  | Fragment
  | Forward
  /** An unreliable datagram for the peer's data process. The health checks of network routes use it. */
  | { readonly kind: 'control'; readonly body: Buffer }
  | { readonly kind: 'frame'; readonly vni: number; readonly body: Buffer };

export const FRAME_MESSAGE_HEADER_BYTES = 4;
export const FRAGMENT_HEADER_BYTES = 7;
export const FORWARD_HEADER_BYTES = 2 + NODE_TAG_BYTES;

const KINDS = ['probe', 'answer', 'frame', 'fragment', 'forward', 'control'] as const;
const KIND_FRAME = KINDS.indexOf('frame');
const KIND_FORWARD = KINDS.indexOf('forward');
const FLAG = {
  vxlan: 1,
  searching: 2,
  newRoute: 4,
  metered: 8,
  session: 16,
  lanes: 32,
  wantsChaCha: 64,
  acceptsChaCha: 128,
};
/** A second byte of flags may follow the fields of the first. Padding is zero, and so reads as no flags. */
const MORE_FLAGS = {
  uplinkCheck: 1,
  uplink: 2,
  /** Both bits are set in every probe with a session. */
  handshake: 4 | 8,
  share: 16,
  agreement: 32,
  pinned: 64,
};

/** @param paddedBytes Smallest size of a probe. */
export function encodePathMessage(message: PathMessage, paddedBytes = 0): Buffer {
  const writer = new ByteWriter(
    'body' in message ? message.body.length + FORWARD_HEADER_BYTES : 96,
  );
  writer.u8(KINDS.indexOf(message.kind));
  switch (message.kind) {
    case 'frame':
      writer.u8(message.vni >>> 16);
      writer.u16(message.vni & 0xffff);
      break;
    case 'fragment':
      writer.u32(message.id);
      writer.u8(message.index);
      writer.u8(message.count);
      break;
    case 'forward':
      writer.flag(message.isProbe);
      writer.u48(message.target);
      break;
    case 'control':
      break;
    default:
      writeProbe(writer, message);
  }
  writer.bytes(
    'body' in message ? message.body : Buffer.alloc(Math.max(0, paddedBytes - writer.sizeBytes)),
  );
  return writer.finish();
}

/** Returns `undefined` if the message is malformed or of a newer version. Bodies are views. */
export function decodePathMessage(bytes: Buffer): PathMessage | undefined {
  const reader = new ByteReader(bytes);
  const kind = KINDS[reader.u8()];
  const message = kind && readFields(reader, kind);
  return reader.failed ? undefined : message;
}

/** Reads a message without allocating. @returns The VNI if it is a frame, otherwise -1. */
export function readFrameVni(view: DataView, offset: number, length: number): number {
  return length >= FRAME_MESSAGE_HEADER_BYTES && view.getUint8(offset) === KIND_FRAME
    ? view.getUint32(offset) & 0xff_ffff
    : -1;
}

/** Reads a message without allocating. @returns The target if it asks to forward data, otherwise -1. */
export function readForwardTarget(view: DataView, offset: number, length: number): number {
  return length >= FORWARD_HEADER_BYTES && view.getUint16(offset) === KIND_FORWARD << 8
    ? view.getUint16(offset + 2) * 2 ** 32 + view.getUint32(offset + 4)
    : -1;
}

function readFields(reader: ByteReader, kind: PathMessage['kind']): PathMessage {
  switch (kind) {
    case 'frame':
      return {
        kind,
        vni: (reader.u8() << 16) | reader.u16(),
        body: reader.bytes(reader.remaining),
      };
    case 'fragment':
      return {
        kind,
        id: reader.u32(),
        index: reader.u8(),
        count: reader.u8(),
        body: reader.bytes(reader.remaining),
      };
    case 'forward':
      return {
        kind,
        isProbe: reader.flag(),
        target: reader.u48(),
        body: reader.bytes(reader.remaining),
      };
    case 'control':
      return { kind, body: reader.bytes(reader.remaining) };
    default:
      return readProbe(reader, kind);
  }
}

function writeProbe(writer: ByteWriter, probe: PathProbe): void {
  writer.u8(
    (probe.isVxlan ? FLAG.vxlan : 0) |
      (probe.isSearching ? FLAG.searching : 0) |
      (probe.isNewRoute ? FLAG.newRoute : 0) |
      (probe.isMetered ? FLAG.metered : 0) |
      (probe.session ? FLAG.session : 0) |
      (probe.session?.lanes ? FLAG.lanes : 0) |
      (probe.session?.wantsChaCha ? FLAG.wantsChaCha : 0) |
      (probe.session?.acceptsChaCha ? FLAG.acceptsChaCha : 0),
  );
  writer.u32(probe.id);
  writer.varint(probe.intervalSeconds);
  writer.u16(probe.mtuBytes);
  writeEndpoint(writer, probe.publicEndpoint);
  writeEndpoint(writer, probe.observed);
  const { share, agreement, isColdStart } = probe.session?.handshake ?? {};
  if (probe.session) {
    writer.bytes(RESERVED);
    writer.bytes(Buffer.from(agreement ?? NO_AGREEMENT[isColdStart ? 'cold' : 'warm'], 'hex'));
  }
  if (probe.session?.lanes) writer.u8(probe.session.lanes);
  const more =
    (probe.isUplinkCheck ? MORE_FLAGS.uplinkCheck : 0) |
    (probe.uplink ? MORE_FLAGS.uplink : 0) |
    (probe.session ? MORE_FLAGS.handshake : 0) |
    (probe.isPinned ? MORE_FLAGS.pinned : 0) |
    (share ? MORE_FLAGS.share : 0) |
    (agreement ? MORE_FLAGS.agreement : 0);
  if (more !== 0) writer.u8(more);
  if (probe.uplink) writeUplink(writer, probe.uplink);
  if (share) writer.bytes(Buffer.from(share, 'hex'));
}

function readProbe(reader: ByteReader, kind: PathProbe['kind']): PathProbe {
  const flags = reader.u8();
  const probe: PathProbe = {
    kind,
    isVxlan: (flags & FLAG.vxlan) !== 0,
    isSearching: (flags & FLAG.searching) !== 0,
    isNewRoute: (flags & FLAG.newRoute) !== 0,
    isMetered: (flags & FLAG.metered) !== 0,
    id: reader.u32(),
    intervalSeconds: reader.varint(0xffff_ffff),
    mtuBytes: reader.u16(),
    publicEndpoint: readEndpoint(reader),
    observed: readEndpoint(reader),
  };
  const hasSession = (flags & FLAG.session) !== 0;
  if (hasSession) reader.bytes(RESERVED.length);
  const agreement = hasSession ? reader.bytes(AGREEMENT_ID_BYTES).toString('hex') : undefined;
  const options: Omit<SessionOffer, 'handshake'> = {
    ...((flags & FLAG.lanes) !== 0 && { lanes: reader.u8() }),
    ...((flags & FLAG.wantsChaCha) !== 0 && { wantsChaCha: true }),
    ...((flags & FLAG.acceptsChaCha) !== 0 && { acceptsChaCha: true }),
  };
  const more = reader.remaining > 0 ? reader.u8() : 0;
  return {
    ...probe,
    ...((more & MORE_FLAGS.uplinkCheck) !== 0 && { isUplinkCheck: true }),
    ...((more & MORE_FLAGS.uplink) !== 0 && { uplink: readUplink(reader) }),
    ...((more & MORE_FLAGS.pinned) !== 0 && { isPinned: true }),
    ...(agreement !== undefined &&
      (more & MORE_FLAGS.handshake) === MORE_FLAGS.handshake && {
        session: { ...options, handshake: readHandshake(reader, more, agreement) },
      }),
  };
}

function readHandshake(reader: ByteReader, flags: number, agreement: string): HandshakeFields {
  const share =
    (flags & MORE_FLAGS.share) === 0 ? {} : { share: reader.bytes(SHARE_BYTES).toString('hex') };
  if ((flags & MORE_FLAGS.agreement) !== 0) return { ...share, agreement };
  return agreement === NO_AGREEMENT.cold ? { ...share, isColdStart: true } : share;
}

function writeUplink(writer: ByteWriter, { name, epoch }: AnnouncedUplink): void {
  writer.u32(epoch);
  writer.u8(name.length);
  writer.bytes(Buffer.from(name, 'latin1'));
}

function readUplink(reader: ByteReader): AnnouncedUplink {
  const epoch = reader.u32();
  const name = reader.bytes(reader.u8()).toString('latin1');
  return { name: isUplinkName(name) ? name : 'unknown', epoch };
}

function writeEndpoint(writer: ByteWriter, endpoint: UdpEndpoint | undefined): void {
  const address = endpoint && parseAddress(endpoint.address);
  writer.flag(address !== undefined);
  if (endpoint === undefined || address === undefined) return;
  writer.bytes(address);
  writer.u16(endpoint.port);
}

function readEndpoint(reader: ByteReader): UdpEndpoint | undefined {
  if (!reader.flag()) return undefined;
  const address = reader.bytes(ADDRESS_BYTES);
  const port = reader.u16();
  return reader.failed ? undefined : { address: formatAddress(address), port };
}
