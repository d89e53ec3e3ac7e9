/**
 * The HTTP client for the agents of other nodes and for this host's engine. The caller supplies the connection: a gossip
 * tunnel, which has authenticated the peer, or the engine's socket. Joins, Raft and requests to the leader use the
 * control plane's own protocols over TLS, which are not HTTP.
 */
import {
  request as ask,
  type ClientRequest,
  type IncomingHttpHeaders,
  type IncomingMessage,
  type ServerResponse,
} from 'node:http';
import { type Duplex, Readable } from 'node:stream';
import type * as z from 'zod';
import { errorMessage } from '../../base/error.ts';
import { abortWith, ScopedAbortController } from '../../base/io/abort-with.ts';
import { readBounded } from '../../base/io/read-bounded.ts';
import { watchStreamed } from '../../base/io/stream-garbage.ts';
import { IdleTimeout, watchPauses } from '../../base/io/watch-pauses.ts';
import { parseJson } from '../../base/json.ts';
import { type OperationOutcome, readOutcome } from '../../model/operation-outcome.ts';
import { compareApiVersions } from '../core/version.ts';
import { ApiError, notSupported } from '../wire/errors.ts';
import { readUpgradeBody, readUpgradeHead } from './http.ts';
import { watchClose } from './long-operation.ts';
import type { TunnelPool } from './tunnel-pool.ts';

/** Another server of Docker's API: this host's engine, or the agent of another node. */
export interface Upstream {
  /** Identifies the upstream in error messages. */
  readonly name: string;
  /** `nodeId` is absent for this host's engine. */
  readonly nodeId?: string;
  readonly prefix: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly apiVersion: string;
  /** The node did not respond to the last ping: a request may hang. */
  readonly isUnreachable?: boolean;
  /** The error for a route that the node's agent does not offer to other nodes. */
  readonly tooOldText?: string;
  /** Size limit of a JSON response; default: `ANSWER_BYTES_MAX`. */
  readonly jsonBytesMax?: number;
  /**
   * Replaces `connect` for HTTP requests to `nodeId`. Only for short requests that the caller can repeat, because the
   * peer may have closed a reused tunnel.
   */
  readonly pool?: TunnelPool;
  connect(signal: AbortSignal): Promise<Duplex>;
}

/** Timeout of the agent's own requests. */
const ASK_MS_MAX = 30_000;
const ANSWER_BYTES_MAX = 64 << 20;
const tooLarge = () => new Error('the response is too large');

/** Hop-by-hop headers (RFC 9110 §7.6.1), and `Host`. */
const HOP_BY_HOP = new Set([
  ...['connection', 'keep-alive', 'proxy-connection', 'te', 'trailer', 'transfer-encoding'],
  ...['upgrade', 'host'],
]);

/** The path on `upstream`, with the API version lowered to the newest that it supports. */
function pathFor({ prefix, apiVersion }: Upstream, url: string): string {
  const version = /^\/v(\d+\.\d+)\//.exec(url)?.[1];
  const isTooNew = version !== undefined && compareApiVersions(version, apiVersion) > 0;
  return prefix + (isTooNew ? url.replace(`/v${version}/`, `/v${apiVersion}/`) : url);
}

function unreachableUpstream({ name }: Upstream, error: unknown): ApiError {
  return new ApiError(
    { code: 'API_UNAVAILABLE' },
    `${name} cannot be reached: ${errorMessage(error)}`,
    { cause: error },
  );
}

/** Opens a request, which lasts until `signal` aborts. Without `body`, the caller writes one and ends the request. */
export async function openRequest(
  upstream: Upstream,
  { method = 'GET', path, headers = {} }: Omit<UpstreamRequest, 'json'>,
  signal: AbortSignal,
  body?: string,
): Promise<ClientRequest> {
  const connection = upstream.pool ? undefined : await upstream.connect(signal);
  const outgoing = ask({
    method,
    path: pathFor(upstream, path),
    headers: headersFor(upstream, headers, body),
    signal,
    ...(connection
      ? { createConnection: () => connection }
      : { agent: upstream.pool, host: upstream.nodeId }),
  });
  // Callers see errors while they wait for the response. Later ones must not be unhandled.
  outgoing.on('error', () => {});
  return body === undefined ? outgoing : outgoing.end(body);
}

/**
 * Forwards a request and streams the response back. A client that disconnects cancels the request.
 *
 * @param json Replaces a body that was already read.
 * @param mapLine Rewrites each line of a successful response.
 * @throws ApiError API_UNAVAILABLE
 */
export async function forward(
  upstream: Upstream,
  request: IncomingMessage,
  response: ServerResponse,
  json?: unknown,
  mapLine?: (line: string) => Promise<string>,
): Promise<void> {
  const disconnected = watchClose(response);
  const body = json === undefined ? undefined : JSON.stringify(json);
  let outgoing: ClientRequest;
  let answer: IncomingMessage;
  try {
    const { method = 'GET', url: path = '/', headers } = request;
    outgoing = await openRequest(upstream, { method, path, headers }, disconnected, body);
    if (body === undefined) watchStreamed(request).pipe(outgoing);
    answer = await answerOf(outgoing);
  } catch (error) {
    if (disconnected.aborted) return;
    throw unreachableUpstream(upstream, error);
  }
  // An answer without this header is not from the node's API, but from the filter in front of it.
  if (
    upstream.tooOldText !== undefined &&
    answer.statusCode === 404 &&
    !answer.headers['api-version']
  ) {
    outgoing.destroy();
    throw notSupported(upstream.tooOldText);
  }
  const output =
    mapLine && answer.statusCode === 200 ? Readable.from(mapLines(answer, mapLine)) : answer;
  if (output !== answer) delete answer.headers['content-length'];
  writeHead(response, answer);
  output.on('error', () => response.destroy());
  answer.on('aborted', () => response.destroy());
  await new Promise<void>((resolve) => {
    response.once('close', resolve);
    watchStreamed(output).pipe(response);
  });
}

async function* mapLines(answer: IncomingMessage, map: (line: string) => Promise<string>) {
  for await (const line of linesOf(answer)) yield `${await map(line)}\n`;
}

/**
 * Sends a request of the agent itself and reads the JSON response.
 *
 * @param signal Replaces the timeout.
 * @throws ApiError API_UNAVAILABLE
 */
export async function requestJson(
  upstream: Upstream,
  request: UpstreamRequest & { readonly timeoutMs?: number },
  signal: AbortSignal = AbortSignal.timeout(request.timeoutMs ?? ASK_MS_MAX),
): Promise<{ readonly status: number; readonly json: unknown }> {
  try {
    const answer = await requestStream(upstream, request, signal);
    const body = await readBounded(answer, upstream.jsonBytesMax ?? ANSWER_BYTES_MAX, tooLarge);
    return { status: answer.statusCode ?? 0, json: parseJson(body.toString()) };
  } catch (error) {
    throw unreachableUpstream(upstream, error);
  }
}

/** Asks the agent of another node, and checks its answer. */
export async function askAgent<Answer extends object>(
  upstream: Upstream,
  request: Parameters<typeof requestJson>[1],
  schema: z.ZodType<Answer>,
): Promise<Answer | 'silent'> {
  const answer = await requestJson(upstream, request).catch(() => undefined);
  return schema.safeParse(answer?.json).data ?? 'silent';
}

/** The body of a successful response; `undefined` if the upstream is unreachable or fails. */
export async function optionalJson(upstream: Upstream, request: UpstreamRequest): Promise<unknown> {
  if (upstream.isUnreachable === true) return undefined;
  const answer = await requestJson(upstream, request).catch(() => undefined);
  return answer?.status === 200 ? answer.json : undefined;
}

export interface UpstreamRequest {
  readonly method?: string;
  readonly path: string;
  readonly headers?: IncomingHttpHeaders;
  readonly json?: unknown;
}

/** Sends a request of the agent itself; the caller reads the response as a stream. */
export async function requestStream(
  upstream: Upstream,
  { json, ...request }: UpstreamRequest,
  signal: AbortSignal,
): Promise<IncomingMessage> {
  const body = json === undefined ? undefined : JSON.stringify(json);
  const headers = { ...request.headers, ...(body && JSON_TYPE) };
  const outgoing = await openRequest(upstream, { ...request, headers }, signal, body);
  if (body === undefined) outgoing.end();
  return answerOf(outgoing);
}

/**
 * Sends a request whose response may take any time, as long as the upstream is never silent for `idleMsMax`. The caller
 * must abort `signal` when it is done, which closes the connection.
 *
 * @throws IdleTimeout, also while `chunks` is read.
 */
export async function requestChunks(
  upstream: Upstream,
  request: UpstreamRequest & { readonly idleMsMax: number },
  signal: AbortSignal,
): Promise<{ readonly response: IncomingMessage; readonly chunks: AsyncIterable<Buffer> }> {
  const own = new AbortController();
  using _timer = setTimeout(
    () => own.abort(new IdleTimeout('it does not answer')),
    request.idleMsMax,
  );
  try {
    const response = await requestStream(upstream, request, abortWith(own, signal));
    response.on('error', () => {});
    return { response, chunks: watchPauses(response, request.idleMsMax) };
  } catch (error) {
    own.signal.throwIfAborted();
    throw error;
  }
}

/** A long operation sends a heartbeat every few seconds. */
const OPERATION_IDLE_MS_MAX = 90_000;
const OUTCOME_BYTES_MAX = 16 << 20;

/** Calls a `longOperation` route, which cancels its work if `signal` aborts. Rejects if the connection fails. */
export async function requestOperation(
  upstream: Upstream,
  request: Pick<UpstreamRequest, 'path' | 'json'>,
  signal: AbortSignal,
): Promise<OperationOutcome<unknown>> {
  using done = new ScopedAbortController();
  const sent = { ...request, method: 'POST', idleMsMax: OPERATION_IDLE_MS_MAX };
  const { chunks } = await requestChunks(upstream, sent, abortWith(done, signal));
  const body = await readBounded(chunks, OUTCOME_BYTES_MAX, tooLarge);
  return readOutcome(parseJson(body.toString()));
}

/** Forwards a protocol upgrade: connects the client to the upstream. @returns Closes both connections. */
export async function splice(
  upstream: Upstream,
  request: IncomingMessage,
  socket: Duplex,
  head: Buffer,
  connect: (client: Duplex, server: Duplex) => void = join,
): Promise<() => void> {
  return sendUpgrade(upstream, request, socket, await readUpgradeHead(request, head), connect);
}

async function sendUpgrade(
  upstream: Upstream,
  request: IncomingMessage,
  socket: Duplex,
  received: Buffer,
  connect: (client: Duplex, server: Duplex) => void,
): Promise<() => void> {
  const disconnected = new AbortController();
  const hangUp = () => disconnected.abort();
  socket.once('close', hangUp);
  socket.on('error', () => socket.destroy());
  const other = await upstream.connect(disconnected.signal);
  socket.off('close', hangUp);
  const lines = [`${request.method} ${pathFor(upstream, request.url ?? '/')} HTTP/1.1`];
  for (let at = 0; at + 1 < request.rawHeaders.length; at += 2)
    lines.push(`${request.rawHeaders[at]}: ${request.rawHeaders[at + 1]}`);
  for (const [name, value] of Object.entries(upstream.headers)) lines.push(`${name}: ${value}`);
  other.write(`${lines.join('\r\n')}\r\n\r\n`);
  if (received.length > 0) other.write(received);
  connect(socket, other);
  return () => other.destroy();
}

/**
 * Forwards an upgrade of a client that is no admin. An engine that refuses an upgrade goes on reading requests, so
 * nothing but the request reaches it before it has answered 101.
 */
export async function spliceIfUpgraded(
  upstream: Upstream,
  request: IncomingMessage,
  socket: Duplex,
  head: Buffer,
): Promise<() => void> {
  const { body, input } = await readUpgradeBody(request, head);
  return sendUpgrade(upstream, request, socket, body, (client, server) => {
    const abandon = () => {
      client.destroy();
      server.destroy();
    };
    client.once('close', abandon);
    server.on('error', abandon).once('end', abandon).once('close', abandon);
    server.once('data', (first: Buffer) => {
      server.off('end', abandon).off('close', abandon);
      client.write(first);
      if (first.toString('latin1', 0, 13) === 'HTTP/1.1 101 ') {
        client.off('close', abandon);
        server.write(input);
        join(client, server);
      } else server.end().pipe(client.resume());
    });
  });
}

/** Half-closed connections stay open: after the end of its input a client still reads the output. */
function join(a: Duplex, b: Duplex): void {
  for (const [one, other] of [
    [a, b],
    [b, a],
  ] as const) {
    one.on('error', () => one.destroy());
    one.once('close', () => {
      if (!one.readableEnded) other.destroy();
    });
    watchStreamed(one).pipe(other);
  }
}

function answerOf(outgoing: ClientRequest): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    outgoing.on('error', reject);
    outgoing.once('response', resolve);
  });
}

const JSON_TYPE = { 'content-type': 'application/json' };

function headersFor(upstream: Upstream, headers: IncomingHttpHeaders, body: string | undefined) {
  const kept = Object.entries(headers).filter(
    ([name]) => !HOP_BY_HOP.has(name) && !(body !== undefined && name === 'content-length'),
  );
  return {
    ...Object.fromEntries(kept),
    host: 'docker',
    ...(body === undefined ? {} : { 'content-length': Buffer.byteLength(body) }),
    ...upstream.headers,
  };
}

function writeHead(response: ServerResponse, answer: IncomingMessage): void {
  for (const [name, value] of Object.entries(answer.headers)) {
    if (value !== undefined && !HOP_BY_HOP.has(name) && !OWN_HEADERS.has(name))
      response.setHeader(name, value);
  }
  response.writeHead(answer.statusCode ?? 502, answer.statusMessage);
  // `POST /containers/{id}/wait` sends its body much later than its head, for which the CLI waits.
  response.flushHeaders();
}

const OWN_HEADERS = new Set(['api-version', 'server']);

/** Events and progress messages are much shorter. */
const LINE_CHARS_MAX = 1 << 20;

/** The lines of a response, without empty ones. */
export async function* linesOf(answer: IncomingMessage): AsyncGenerator<string> {
  let rest = '';
  answer.setEncoding('utf8');
  for await (const chunk of answer as AsyncIterable<string>) {
    const lines = chunk.split('\n');
    lines[0] = rest + lines[0];
    rest = lines.pop() ?? '';
    if (rest.length > LINE_CHARS_MAX) throw new Error('a line of the response is too long');
    for (const line of lines) if (line.trim() !== '') yield line.replace(/\r$/, '');
  }
  if (rest.trim() !== '') yield rest;
}
