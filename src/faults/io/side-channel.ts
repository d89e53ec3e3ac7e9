/**
 * Lists, starts and ends faults through a partition, and on a node whose agent is paused. Requests are datagrams to
 * the gossip port, which firewalls admit; the injector reads copies of them from a raw socket. No fault affects them.
 *
 * A datagram is a magic number, a nonce, and JSON under AES-256-GCM with a key derived from a gossip key.
 */
import { createSecretKey, hkdfSync, type KeyObject, randomFillSync, randomUUID } from 'node:crypto';
import { createSocket } from 'node:dgram';
import { on } from 'node:events';
import * as z from 'zod';
import { defer } from '../../base/defer.ts';
import { AEAD_TAG_BYTES, decryptAead, encryptAead } from '../../base/io/aead.ts';
import { parseJson } from '../../base/json.ts';
import {
  AF,
  attachFilter,
  calls,
  int32,
  isErrno,
  SOCK,
  setSocketOption,
} from '../../dataplane/io/index.ts';
import { PROTOCOL_UDP } from '../../dataplane/wire/ipv4.ts';
import { ACCEPT, BPF, requireValue } from '../../dataplane/wire/socket-filters.ts';
import { UDP_CHECKSUM_OFFSET, UDP_HEADER_BYTES } from '../../dataplane/wire/udp.ts';
import { type Control, controlSchema, type PartState, partStatesSchema } from '../wire/messages.ts';
import { onReadable, openExemptSocket } from './sys.ts';

/** `shf?` and `shf!`. */
const MAGIC = { request: 0x7368_663f, answer: 0x7368_6621 };
/** The header has the magic number, which is authenticated, and the nonce. */
const HEADER_BYTES = 16;
const RETRY_MS = 150;
const DATAGRAM_BYTES_MAX = 65_000;

const requestSchema = z.object({ token: z.uuid(), control: controlSchema });
const answerSchema = z.object({ token: z.uuid(), parts: partStatesSchema });

export function sideChannelKeys(secrets: readonly Uint8Array[], nodeId: string): KeyObject[] {
  return secrets.map((secret) =>
    createSecretKey(Buffer.from(hkdfSync('sha256', secret, nodeId, 'shoal fault 1', 32))),
  );
}

const magicOf = (datagram: Buffer) => datagram.subarray(0, 4);
const nonceOf = (datagram: Buffer) => datagram.subarray(4, HEADER_BYTES);

function encode(magic: number, key: KeyObject, value: unknown): Buffer {
  const plain = Buffer.from(JSON.stringify(value));
  const datagram = Buffer.alloc(HEADER_BYTES + plain.length + AEAD_TAG_BYTES);
  datagram.writeUInt32BE(magic);
  const nonce = randomFillSync(nonceOf(datagram));
  encryptAead(datagram, HEADER_BYTES, key, nonce, magicOf(datagram), [plain]);
  return datagram;
}

function decode<Value>(datagram: Buffer, keys: readonly KeyObject[], schema: z.ZodType<Value>) {
  const encrypted = datagram.subarray(HEADER_BYTES);
  for (const key of keys) {
    const plain = decryptAead(key, nonceOf(datagram), magicOf(datagram), encrypted);
    const value = plain && schema.safeParse(parseJson(plain.toString())).data;
    if (value !== undefined) return { ...value, key };
  }
  return undefined;
}

/** Repeats the request until it is answered or `signal` aborts. The first is sent after a pause, in which a tunnel may answer. */
export async function askBySideChannel(
  { address, port }: { readonly address: string; readonly port: number },
  keys: readonly KeyObject[],
  control: Control,
  signal: AbortSignal,
): Promise<readonly PartState[]> {
  const isIpv6 = address.includes(':');
  const fd = openExemptSocket(isIpv6 ? AF.INET6 : AF.INET, SOCK.DGRAM, 0);
  const socket = createSocket(isIpv6 ? 'udp6' : 'udp4').bind({ fd });
  using _socket = defer(() => socket.close());
  const token = randomUUID();
  // Under each key, because the injector does not follow a rotation.
  using _timer = setInterval(() => {
    for (const key of keys)
      socket.send(encode(MAGIC.request, key, { token, control }), port, address, () => {});
  }, RETRY_MS);
  for await (const [datagram] of on(socket, 'message', { signal })) {
    const answer = decode(datagram, keys, answerSchema);
    if (answer?.token === token) return answer.parts;
  }
  throw new Error('socket closed');
}

/** Answers requests for as long as the process runs. */
export function serveSideChannel(
  keys: () => readonly KeyObject[],
  handle: (control: Control) => readonly PartState[],
): void {
  const received = Buffer.alloc(4096);
  const sender = Buffer.alloc(28);
  for (const family of [AF.INET, AF.INET6]) {
    const fd = openRawSocket(family);
    if (fd === undefined) continue;
    onReadable(fd, () => {
      const length = calls().recvfrom(
        fd,
        received,
        received.length,
        0,
        sender,
        int32(sender.length),
      );
      // Raw sockets deliver the header of IPv4, but not that of IPv6.
      const udp = received.subarray(
        family === AF.INET ? (received.readUInt8(0) & 15) * 4 : 0,
        Math.max(length, 0),
      );
      const request = decode(udp.subarray(UDP_HEADER_BYTES), keys(), requestSchema);
      if (request === undefined) return;
      const payload = encode(MAGIC.answer, request.key, {
        token: request.token,
        parts: handle(request.control),
      });
      if (payload.length > DATAGRAM_BYTES_MAX) return;
      const answer = Buffer.concat([
        udp.subarray(2, 4),
        udp.subarray(0, 2),
        Buffer.alloc(4),
        payload,
      ]);
      answer.writeUInt16BE(answer.length, 4);
      calls().sendto(fd, answer, answer.length, 0, sender, sender.length);
    });
  }
}

/** Receives the datagrams that begin with the magic number. `undefined` on a kernel without IPv6. */
function openRawSocket(family: number): number | undefined {
  let fd: number;
  try {
    fd = openExemptSocket(family, SOCK.RAW, PROTOCOL_UDP);
  } catch (error) {
    if (isErrno(error, 'EAFNOSUPPORT')) return undefined;
    throw error;
  }
  if (family === AF.INET6) setSocketOption(fd, 'IPV6_CHECKSUM', UDP_CHECKSUM_OFFSET);
  attachFilter(fd, [
    [family === AF.INET ? BPF.LOAD_X_IPV4_HEADER_BYTES : BPF.LOAD_X, 0, 0, 0],
    ...requireValue(BPF.LOAD_WORD_INDEXED, UDP_HEADER_BYTES, MAGIC.request),
    ACCEPT,
  ]);
  return fd;
}
