import { once } from 'node:events';
import { Agent, type IncomingMessage, request } from 'node:http';
import { pipeline, Readable } from 'node:stream';
import type { z } from 'zod';
import { QueueLimits } from '../../../base/io/queue-limits.ts';
import { readBounded } from '../../../base/io/read-bounded.ts';
import { timeoutSignal } from '../../../base/io/timeout-signal.ts';
import { parseJson } from '../../../base/json.ts';
import { minorVersion } from '../wire/api-versions.ts';

const CALL_MS_MAX = 30_000;
/** This limit applies to creating, starting and removing containers, which wait for disks. */
export const WORK_MS_MAX = 120_000;
const ANSWER_BYTES_MAX = 16 << 20;
/** Newest API version requested; an older engine announces its own. */
const NEWEST_VERSION = '1.46';

/** The engine rejected a request or did not answer. */
export class EngineError extends Error {
  override readonly name = 'EngineError';
  /** HTTP status; 0 without an answer. */
  readonly status: number;
  /** No engine listens on the socket, it closed the connection, or it hangs: it may be back later. */
  readonly isUnavailable: boolean;

  constructor(status: number, message: string, isUnavailable = false) {
    super(message);
    this.status = status;
    this.isUnavailable = isUnavailable;
  }
}

/** A call has reached its time limit, so its outcome is unknown. */
export class EngineTimeout extends EngineError {}

/** Returns a handler for `catch` that turns these statuses, which leave nothing to do, into `undefined`. */
export const ignoreStatuses =
  (...statuses: readonly number[]) =>
  (error: unknown): undefined => {
    if (!(error instanceof EngineError && statuses.includes(error.status))) throw error;
  };

export const ignoreMissing = ignoreStatuses(404);

/** Path of the engine's socket, or a function that returns it once an engine has been found. */
export type EngineSocket = string | (() => string | undefined);

export interface EngineCall {
  readonly method?: 'GET' | 'POST' | 'PUT' | 'DELETE';
  readonly path: string;
  readonly query?: Readonly<Record<string, string>>;
  readonly json?: unknown;
  readonly bytes?: Uint8Array;
  /** The engine reads this body as a stream. */
  readonly chunks?: AsyncIterable<Uint8Array>;
  readonly headers?: Readonly<Record<string, string>>;
  /** Time limit for the whole answer; for its headers if it is a stream. */
  readonly msMax?: number;
  readonly signal?: AbortSignal;
  /** The engine waits for another server, so a timeout does not mean that it hangs. */
  readonly asksRegistry?: true;
}

/**
 * Client of a Docker Engine API socket. Every call has a time limit, so a hanging engine causes errors instead of
 * blocking tasks. The limit leaves out the time in which the engine answers earlier calls.
 */
export class EngineClient {
  readonly #socket: EngineSocket;
  readonly #agent = new Agent({ keepAlive: true, maxFreeSockets: 8 });
  readonly #limits = new QueueLimits();
  #version: Promise<string> | undefined;
  #isPodman = false;

  constructor(socket: EngineSocket) {
    this.#socket = socket;
  }

  /** @throws EngineError */
  socketPath(): string {
    const path = typeof this.#socket === 'string' ? this.#socket : this.#socket();
    if (path === undefined) throw engineUnreachable(new Error('none was found'));
    return path;
  }

  close(): void {
    this.#agent.destroy();
  }

  /** Called when a connection is lost: the next engine may be another version. */
  renegotiateVersion(): void {
    this.#version = undefined;
  }

  /** @throws EngineError */
  async call<Schema extends z.ZodType>(schema: Schema, call: EngineCall): Promise<z.infer<Schema>> {
    const text = await this.act(call);
    const parsed = schema.safeParse(text === '' ? undefined : parseJson(text));
    if (parsed.success) return parsed.data;
    throw new EngineError(0, `unexpected answer of the engine to ${call.path}`);
  }

  /** Returns the answer as a stream, which ends when `signal` aborts. @throws EngineError */
  async stream(call: EngineCall & { readonly signal: AbortSignal }): Promise<IncomingMessage> {
    const head = new AbortController();
    const { msMax = CALL_MS_MAX } = call;
    using _timer = setTimeout(() => head.abort(), msMax);
    // Fails first while the engine is unreachable: each `AbortSignal.any` leaves a reference in a long-lived signal.
    await this.apiVersion(head.signal);
    return await this.#send(call, AbortSignal.any([head.signal, call.signal]));
  }

  /** Returns the answer as text. @throws EngineError */
  act(call: EngineCall): Promise<string> {
    const { msMax = CALL_MS_MAX } = call;
    return this.#limits.run(msMax, async (late) => {
      const signal = call.signal === undefined ? late : AbortSignal.any([late, call.signal]);
      try {
        return await textOf(await this.#send(call, signal), signal, msMax);
      } catch (error) {
        if (!late.aborted || call.signal?.aborted || call.asksRegistry) throw error;
        throw new EngineTimeout(0, `the container engine did not answer within ${msMax} ms`, true);
      }
    });
  }

  /** Returns the newest version that both sides support, such as `1.41`. @throws EngineError */
  async apiVersion(signal = timeoutSignal(CALL_MS_MAX)): Promise<string> {
    this.#version ??= this.#askVersion(signal);
    try {
      return await this.#version;
    } catch (error) {
      this.#version = undefined;
      throw error;
    }
  }

  /** @throws EngineError */
  async isPodman(): Promise<boolean> {
    await this.apiVersion();
    return this.#isPodman;
  }

  async #askVersion(signal: AbortSignal): Promise<string> {
    const answer = await this.#request('/_ping', { path: '/_ping' }, signal);
    await textOf(answer, signal, CALL_MS_MAX);
    this.#isPodman = answer.headers['libpod-api-version'] !== undefined;
    const offered = String(answer.headers['api-version'] ?? '1.41');
    return minorVersion(offered) < minorVersion(NEWEST_VERSION) ? offered : NEWEST_VERSION;
  }

  async #send(call: EngineCall, signal: AbortSignal, isRetry = false): Promise<IncomingMessage> {
    const query = new URLSearchParams(call.query ?? {}).toString();
    const path = `/v${await this.apiVersion(signal)}${call.path}${query === '' ? '' : `?${query}`}`;
    const answer = await this.#request(path, call, signal);
    const status = answer.statusCode ?? 0;
    if (status < 400) return answer;
    const text = await textOf(answer, signal, CALL_MS_MAX);
    const { message = text } = (parseJson(text) ?? {}) as { readonly message?: string };
    if (status === 400 && !isRetry && /^client version \S+ is too (?:old|new)/.test(message)) {
      // The engine was replaced between two requests.
      this.renegotiateVersion();
      return this.#send(call, signal, true);
    }
    // Podman answers 500 instead of 404 if a container is removed while it is being read.
    if (status === 500 && (call.method ?? 'GET') === 'GET' && /: no such container$/.test(message))
      throw new EngineError(404, message);
    throw new EngineError(status, message.trim() || `the engine answered with status ${status}`);
  }

  async #request(path: string, call: EngineCall, signal: AbortSignal): Promise<IncomingMessage> {
    const body = call.json === undefined ? call.bytes : JSON.stringify(call.json);
    const sent = request({
      socketPath: this.socketPath(),
      // A streamed body cannot be sent again, so it gets a new connection.
      agent: call.chunks === undefined ? this.#agent : false,
      method: call.method ?? 'GET',
      path,
      signal,
      headers: {
        host: 'engine',
        ...(body === undefined ? {} : { 'content-length': Buffer.byteLength(body) }),
        ...(call.json === undefined ? {} : { 'content-type': 'application/json' }),
        ...call.headers,
      },
    });
    // `once` below reports errors before the answer, reading the answer reports later ones.
    sent.on('error', () => undefined);
    if (call.chunks === undefined) sent.end(body);
    else pipeline(Readable.from(call.chunks, { objectMode: false }), sent, () => {});
    try {
      const [answer] = (await once(sent, 'response')) as [IncomingMessage];
      answer.on('error', () => undefined);
      return answer;
    } catch (error) {
      // Podman closes idle connections. The pool is finite, so the repetitions end at a new connection.
      if (sent.reusedSocket && isSafeToRepeat(error as Error, sent.method))
        return this.#request(path, call, signal);
      this.renegotiateVersion();
      throw unanswered(error as Error, call.signal);
    }
  }
}

/** A unix socket fails a write or a read only if its peer has closed it without reading the whole request. */
function isSafeToRepeat({ code, syscall }: NodeJS.ErrnoException, method: string): boolean {
  return (code === 'EPIPE' || code === 'ECONNRESET') && (syscall !== undefined || method === 'GET');
}

function unanswered(error: Error, callSignal: AbortSignal | undefined): Error {
  if (callSignal?.aborted === true) return error;
  if (error.name === 'AbortError') return new EngineError(0, 'the engine did not answer in time');
  return engineUnreachable(error);
}

export const engineUnreachable = (error: Error) =>
  new EngineError(0, `the container engine cannot be reached: ${error.message}`, true);

async function textOf(
  answer: IncomingMessage,
  signal: AbortSignal,
  msMax: number,
): Promise<string> {
  const tooLarge = () => new EngineError(0, "the engine's answer is too large");
  try {
    return (await readBounded(answer, ANSWER_BYTES_MAX, tooLarge)).toString();
  } catch (error) {
    if (error instanceof EngineError) throw error;
    if (signal.aborted) throw new EngineError(0, `the engine did not answer within ${msMax} ms`);
    throw engineUnreachable(error as Error);
  }
}
