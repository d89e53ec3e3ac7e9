/** Opens connections to outside servers, directly or through an HTTP proxy. Nodes use `dialPeer` instead. */
import { on } from 'node:events';
import { isIP, type Socket } from 'node:net';
import { type ConnectionOptions, connect, type TLSSocket } from 'node:tls';
import { errorCode } from '../error.ts';
import { formatHostPort, type HostPort } from '../host-port.ts';
import { addressOf, describeProxyStatus, type HttpProxy, ProxyError } from '../proxy-variables.ts';
import { awaitOpen, dialHost } from './dial-host.ts';

const HEAD_BYTES_MAX = 16_384;
const NO_TLS = 'does not use TLS: write its URL with http://';
const FAILURES: Readonly<Record<string, string>> = {
  ECONNREFUSED: 'refused the connection',
  ECONNRESET: 'closed the connection',
  ENOTFOUND: 'has a host name that does not resolve',
  EPROTO: NO_TLS,
  ERR_SSL_WRONG_VERSION_NUMBER: NO_TLS,
};

/**
 * Returns a connection to `remote`, which is a tunnel (RFC 9110 §9.3.6) if there is a proxy.
 *
 * @param signal Cancels the dial. It has no effect on the connected socket.
 * @throws ProxyError, the reason of `signal`, or an error of Node.
 */
export async function dialOutbound(
  remote: HostPort,
  proxy: HttpProxy | undefined,
  signal: AbortSignal,
): Promise<Socket> {
  if (proxy === undefined) return dialHost(remote, signal);
  const socket = await dialProxy(proxy, signal);
  const target = formatHostPort(remote);
  const headers = Object.entries({ host: target, ...loginHeaders(proxy) });
  try {
    const lines = [`CONNECT ${target} HTTP/1.1`, ...headers.map((pair) => pair.join(': '))];
    socket.write(`${lines.join('\r\n')}\r\n\r\n`);
    const status = await readStatus(socket, signal);
    if (status < 200 || status >= 300) throw describeProxyStatus(proxy, status);
    return socket;
  } catch (error) {
    socket.destroy();
    signal.throwIfAborted();
    if (error instanceof ProxyError) throw error;
    throw new ProxyError(proxy, 'opened no tunnel: check that it is an HTTP proxy');
  }
}

/** Reads the head of a response, and leaves what follows it in the socket. */
async function readStatus(socket: Socket, signal: AbortSignal): Promise<number> {
  let bytes = Buffer.alloc(0);
  for await (const _ of on(socket, 'readable', { signal, close: ['end', 'close'] })) {
    for (let chunk = socket.read(); chunk !== null; chunk = socket.read())
      bytes = Buffer.concat([bytes, chunk]);
    const end = bytes.indexOf('\r\n\r\n');
    if (end < 0 && bytes.length < HEAD_BYTES_MAX) continue;
    const [, status] = /^HTTP\/1\.\d (\d{3})\b/.exec(bytes.toString('latin1', 0, 13)) ?? [];
    if (end < 0 || status === undefined) break;
    socket.unshift(bytes.subarray(end + 4));
    return Number(status);
  }
  throw new Error('no HTTP response');
}

/** Connects to the proxy itself. Errors do not repeat Node's messages, which contain the proxy's host. */
export async function dialProxy(proxy: HttpProxy, signal: AbortSignal): Promise<Socket> {
  const url = new URL(proxy.url);
  const remote = addressOf(url);
  try {
    const socket = await dialHost(remote, signal);
    return url.protocol === 'https:' ? await startTls(socket, remote, {}, signal) : socket;
  } catch (error) {
    if (signal.aborted && signal.reason?.name !== 'TimeoutError') throw error;
    const code = errorCode(error) || 'invalid response';
    const what = FAILURES[code] ?? `cannot be used (${code})`;
    throw new ProxyError(proxy, signal.aborted ? 'did not respond' : what);
  }
}

export const loginHeaders = ({ login }: HttpProxy): Record<string, string> =>
  login ? { 'proxy-authorization': `Basic ${Buffer.from(login).toString('base64')}` } : {};

/** Runs a TLS handshake with `remote` on its open connection, which is closed if that fails. */
export function startTls(
  socket: Socket,
  { address: host }: HostPort,
  options: ConnectionOptions,
  signal: AbortSignal,
): Promise<TLSSocket> {
  try {
    const named = isIP(host) === 0 && { servername: host };
    return awaitOpen(connect({ ...named, ...options, host, socket }), 'secureConnect', signal);
  } catch (error) {
    socket.destroy();
    throw error;
  }
}
