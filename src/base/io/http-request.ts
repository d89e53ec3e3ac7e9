/** The HTTP client for single requests. `fetch` can take neither a root nor a `Host`, and loads several megabytes of code. */
import http, { type IncomingHttpHeaders, type IncomingMessage } from 'node:http';
import https, { type RequestOptions } from 'node:https';
import { connect, type Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { addressOf, type HttpProxy } from '../proxy-variables.ts';
import { abortWith, onAbort, ScopedAbortController } from './abort-with.ts';
import { ROUND_TRIP_MS_MAX } from './dial-host.ts';
import { dialOutbound, dialProxy, loginHeaders } from './dial-outbound.ts';
import { PendingSocket } from './pending-socket.ts';

/** The time limit of a small request to the internet: twice what it needs on the slowest link. */
export const INTERNET_REQUEST_MS = 15 * ROUND_TRIP_MS_MAX;

export interface HttpRequest extends Omit<RequestOptions, 'agent' | 'timeout'> {
  readonly body?: string | undefined;
  /** Covers the whole exchange, until the response has been read. */
  readonly timeoutMs: number;
  /** Without it the connection is direct, whatever the environment says, as it must be to nodes and tasks. */
  readonly proxy?: HttpProxy | undefined;
}

export interface TextResponse {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly text: string;
}

export class RequestTimeout extends Error {
  override readonly name = 'TimeoutError';

  constructor(timeoutMs: number) {
    super(`no response within ${timeoutMs / 1000} s`);
  }
}

/**
 * Sends one request on a new connection, and follows no redirect.
 *
 * @param read Consumes or destroys the response, which closes the connection. It may also return the response, and leave
 *   that to the caller.
 * @throws RequestTimeout, ProxyError, or an error of Node.
 */
export async function sendRequest<Result>(
  target: URL | string,
  { body, timeoutMs, proxy, ...options }: HttpRequest,
  read: (response: IncomingMessage) => Result | Promise<Result>,
): Promise<Result> {
  const url = new URL(target);
  const client = url.protocol === 'https:' ? https : http;
  // A proxy tunnels HTTPS, but takes plain HTTP as a request for the whole URL (RFC 9112 §3.2.2).
  const forwarder = client === http ? proxy : undefined;
  const forwarding = forwarder && {
    path: url.origin + url.pathname + url.search,
    headers: { ...options.headers, ...loginHeaders(forwarder) } as http.OutgoingHttpHeaders,
  };
  const limit = new AbortController();
  const timer = setTimeout(() => limit.abort(new RequestTimeout(timeoutMs)), timeoutMs);
  const dial = async () => {
    if (options.socketPath) return connect(options.socketPath);
    using dialing = new ScopedAbortController();
    const signal = abortWith(dialing, limit.signal, ...(options.signal ? [options.signal] : []));
    return await (forwarder
      ? dialProxy(forwarder, signal)
      : dialOutbound(addressOf(url), proxy, signal));
  };
  let socket: Socket | undefined;
  try {
    socket = await dial().catch((cause: unknown) => {
      throw options.signal?.aborted ? abortError(cause) : cause;
    });
    const agent = createAgent(socket, client === https);
    const request = client.request(url, { ...options, ...forwarding, agent });
    return await readResponse(request.end(body), read, limit.signal);
  } catch (error) {
    socket?.destroy();
    throw error;
  } finally {
    clearTimeout(timer);
  }
}

/** The same error as for a request that is cancelled once it is connected. */
const abortError = (cause: unknown) =>
  Object.assign(new Error('The operation was aborted', { cause }), {
    name: 'AbortError',
    code: 'ABORT_ERR',
  });

/**
 * Returns an agent for one request on an open connection. The agent derives the TLS options from the request.
 *
 * Node drops a socket that has unread bytes when a request takes it. With TLS these may be the server's handshake or
 * session tickets, which arrive at any time, so Node gets a stream in front of such a socket.
 */
function createAgent(socket: Socket, hasTls: boolean): http.Agent {
  const agent = hasTls ? new https.Agent() : new http.Agent();
  const create = agent.createConnection.bind(agent);
  agent.createConnection = (options) => {
    const top = hasTls ? create({ ...options, ...{ socket } }) : socket;
    return top instanceof TLSSocket
      ? new PendingSocket(Promise.resolve(top.on('error', () => {})))
      : top;
  };
  return agent;
}

function readResponse<Result>(
  request: http.ClientRequest,
  read: (response: IncomingMessage) => Result | Promise<Result>,
  limit: AbortSignal,
): Promise<Result> {
  return new Promise((resolve, reject) => {
    const fail = (error: unknown) => {
      reject(error);
      request.destroy();
    };
    // A response with the status 101 closes the request without any other event.
    const onClose = () => fail(new Error('the connection was closed'));
    request.on('error', fail).on('close', onClose);
    request.on('response', (response) => {
      request.off('close', onClose);
      const { socket } = response;
      response.once('end', () => socket.destroy());
      // Reading the body reports its errors.
      Promise.try(
        read,
        response.on('error', () => {}),
      ).then(resolve, fail);
    });
    onAbort(limit, () => fail(limit.reason));
  });
}

/** Returns a reader for `sendRequest`. A body above the limit counts as empty, or is cut with `keepsStart`. */
export const asText =
  (bytesMax: number, { keepsStart = false } = {}) =>
  async (response: IncomingMessage): Promise<TextResponse> => {
    const { statusCode: status = 0, headers } = response;
    const chunks: Buffer[] = [];
    let bytes = 0;
    for await (const chunk of response as AsyncIterable<Buffer>) {
      chunks.push(chunk);
      bytes += chunk.length;
      if (bytes > bytesMax)
        return {
          status,
          headers,
          text: keepsStart ? Buffer.concat(chunks, bytesMax).toString() : '',
        };
    }
    return { status, headers, text: Buffer.concat(chunks).toString() };
  };

/** Node.js gives no message if all addresses of a name fail. */
export function describeError(error: unknown): string {
  const { message, code } = error as NodeJS.ErrnoException;
  return message || code || 'unknown error';
}
