import { randomInt } from 'node:crypto';
import { createSocket, type Socket as UdpSocket } from 'node:dgram';
import { isIPv6, Socket } from 'node:net';
import { networkInterfaces } from 'node:os';
import { withTimeLimit } from '../../../base/io/abort-with.ts';
import { untilAborted } from '../../../base/io/until-aborted.ts';
import type { DnsTransport } from '../core/resolver.ts';
import {
  encodeAddressQuery,
  isLameResponse,
  isResponseTo,
  messageId,
  withMessageId,
} from '../wire/dns.ts';
import { DNS_PORT } from '../wire/reply-packet.ts';
import { frameMessage, MessageSplitter } from './stream-messages.ts';

const ATTEMPT_TIMEOUT_MS = 1_500;
/** Passes through the list of upstream servers: datagrams may be lost. */
const ROUNDS = 2;
/** Timeout of one query, ms; below the 5 s of the C library. */
export const QUERY_TIMEOUT_MS = 4_500;

export interface UpstreamResolver {
  readonly address: string;
  readonly port: number;
}

export interface UpstreamSockets {
  udp(address: string): Promise<UdpSocket>;
  tcp(address: string): Socket;
}

const HOST_SOCKETS: UpstreamSockets = {
  udp: async (address) => createSocket(isIPv6(address) ? 'udp6' : 'udp4'),
  tcp: () => new Socket(),
};

/** systemd-resolved writes a zone as an interface index (`fe80::1%2`), but libuv understands only names. */
function withNamedZone(address: string): string {
  return address.replace(/%(\d{1,10})$/, (zone, index) => {
    const [name] =
      Object.entries(networkInterfaces()).find(([, own]) =>
        own?.some(({ scopeid }) => scopeid === Number(index)),
      ) ?? [];
    return name === undefined ? zone : `%${name}`;
  });
}

/** Parses `10.0.0.1` or, with a port as in dnsmasq, `10.0.0.1#5353`. */
export function parseUpstream(text: string): UpstreamResolver {
  const [address = '', port] = text.split('#');
  return { address: withNamedZone(address), port: port === undefined ? DNS_PORT : Number(port) };
}

/**
 * Asks the upstream servers one after the other until one answers.
 *
 * Each attempt uses a new connected socket and a random id, so that a forged response must match port, id and address
 * (RFC 5452).
 *
 * @param signal Aborts the query and closes its sockets.
 * @returns The response with the id of `message`; `undefined` if there was none in time.
 */
export async function forwardQuery(
  upstreams: readonly string[],
  message: Buffer,
  transport: DnsTransport,
  signal: AbortSignal,
  sockets = HOST_SOCKETS,
): Promise<Buffer | undefined> {
  const attempt = async (upstream: UpstreamResolver, request: Buffer, limit: AbortSignal) =>
    transport === 'udp'
      ? askByUdp(await sockets.udp(upstream.address), upstream, request, limit)
      : askByTcp(sockets.tcp(upstream.address), upstream, request, limit);
  return withTimeLimit(QUERY_TIMEOUT_MS, [signal], (deadline) =>
    askEach(upstreams, message, attempt, deadline),
  );
}

/** Returns whether a server responds by the host's route. It needs no internet for `localhost` (RFC 6761 §6.3). */
export async function isResponding(upstream: string): Promise<boolean> {
  const query = encodeAddressQuery('localhost', 'A');
  return (await forwardQuery([upstream], query, 'udp', new AbortController().signal)) !== undefined;
}

async function askEach(
  upstreams: readonly string[],
  message: Buffer,
  attempt: (upstream: UpstreamResolver, request: Buffer, limit: AbortSignal) => Promise<Buffer>,
  deadline: AbortSignal,
): Promise<Buffer | undefined> {
  let lame: Buffer | undefined;
  for (let round = 0; round < ROUNDS; round++) {
    for (const upstream of upstreams) {
      if (deadline.aborted) return lame;
      const request = withMessageId(message, randomInt(0x1_0000));
      try {
        const response = await withTimeLimit(ATTEMPT_TIMEOUT_MS, [deadline], (queryTimer) =>
          attempt(parseUpstream(upstream), request, queryTimer),
        );
        const answer = withMessageId(response, messageId(message));
        if (!isLameResponse(answer)) return answer;
        lame = answer;
      } catch {
        // Refused, unreachable or timed out: try the next one.
      }
    }
    // All servers responded, none usefully: another round would not change that.
    if (lame !== undefined) return lame;
  }
  return undefined;
}

function askByUdp(
  socket: UdpSocket,
  upstream: UpstreamResolver,
  request: Buffer,
  signal: AbortSignal,
) {
  const answered = new Promise<Buffer>((resolve, reject) => {
    socket.on('error', reject);
    // A forged response must not end the attempt: the real one may follow.
    socket.on('message', (response) => isResponseTo(response, request) && resolve(response));
    socket.on('connect', () => socket.send(request));
    if (!signal.aborted) socket.connect(upstream.port, upstream.address);
  });
  return untilAborted(answered, signal).finally(() => socket.close());
}

function askByTcp(
  socket: Socket,
  upstream: UpstreamResolver,
  request: Buffer,
  signal: AbortSignal,
) {
  const answered = new Promise<Buffer>((resolve, reject) => {
    const splitter = new MessageSplitter();
    socket.connect({ host: upstream.address, port: upstream.port });
    socket.on('connect', () => socket.write(frameMessage(request)));
    socket.on('data', (chunk: Buffer) => {
      splitter.push(chunk);
      for (let message = splitter.take(); message !== undefined; message = splitter.take())
        if (isResponseTo(message, request)) resolve(message);
    });
    socket.on('error', reject);
    socket.on('close', () => reject(new Error('closed without an answer')));
  });
  return untilAborted(answered, signal).finally(() => socket.destroy());
}
