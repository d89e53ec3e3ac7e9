import { type IncomingMessage, type OutgoingHttpHeaders, request } from 'node:http';
import { createInterface } from 'node:readline';
import type { Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { printable } from '../../base/printable.js';
import { CliError, usage } from '../error.js';
import type { Resources } from './docker-json.js';

export const SOCKET_DEFAULT = '/run/shoal/docker.sock';
const RESPONSE_BYTES_MAX = 64 << 20;

/** Socket of the agent: from the flag, else `SHOAL_SOCKET`, else `DOCKER_HOST`, else the default. */
export function socketPathOf(flag: string | undefined, env: NodeJS.ProcessEnv): string {
  const chosen = flag ?? env['SHOAL_SOCKET'];
  if (chosen !== undefined && chosen !== '') return chosen.replace(/^unix:\/\//, '');
  const host = env['DOCKER_HOST'] ?? '';
  if (host === '') return SOCKET_DEFAULT;
  const path = /^unix:\/\/(?<path>\/.+)$/.exec(host)?.groups?.['path'];
  if (path !== undefined) return path;
  throw usage(`DOCKER_HOST=${host} is not a unix socket: give --socket`);
}

/** Whether the agent answered 404. */
export function notFound(error: unknown): boolean {
  return (
    error instanceof CliError && error.detail.code === 'CLI_REFUSED' && error.detail.status === 404
  );
}

/** Client of the agent's HTTP API on a unix socket. */
export class AgentClient {
  readonly #socketPath: string;
  readonly #timeoutMs: number;
  readonly #signal: AbortSignal | undefined;

  /**
   * @param timeoutMs Timeout of a request; attaching waits for a manager.
   * @param signal Aborts requests.
   */
  constructor(socketPath: string, timeoutMs = 60_000, signal?: AbortSignal) {
    this.#socketPath = socketPath;
    this.#timeoutMs = timeoutMs;
    this.#signal = signal;
  }

  get socketPath(): string {
    return this.#socketPath;
  }

  /**
   * @returns The parsed JSON, or the text if it is not JSON; `undefined` for an empty body.
   * @throws CliError CLI_UNREACHABLE, CLI_REFUSED.
   */
  async call(
    method: 'GET' | 'POST' | 'DELETE',
    path: string,
    body?: unknown,
    headers: OutgoingHttpHeaders = {},
  ): Promise<unknown> {
    const { status, text } = await this.#exchange(method, path, body, headers);
    const value = parseBody(text);
    if (status < 400) return value;
    throw this.#refused(status, value, path);
  }

  /** Calls GET, and gives the answer the type of that object of Docker's API. */
  get<Path extends keyof Resources>(path: Path): Promise<Resources[Path]> {
    return this.call('GET', path) as Promise<Resources[Path]>;
  }

  #refused(status: number, value: unknown, path: string): CliError {
    const { message, code } = (typeof value === 'object' && value !== null ? value : {}) as {
      message?: unknown;
      code?: unknown;
    };
    const refusal = typeof code === 'string' ? code : undefined;
    // A container engine does not have Shoal's paths.
    if (status === 404 && refusal === undefined && path.startsWith('/shoal/')) {
      const node = /^\/shoal\/v1\/nodes\/([^/]+)\//.exec(path)?.[1];
      const text =
        node !== undefined && message === 'no such route'
          ? `node ${node} runs an older version of shoal: upgrade it`
          : `${this.#socketPath} does not belong to a shoal agent: give --socket`;
      return new CliError({ code: 'CLI_REFUSED', status, refusal }, text);
    }
    const text = typeof message === 'string' && message !== '' ? message : `HTTP status ${status}`;
    return new CliError({ code: 'CLI_REFUSED', status, refusal }, text);
  }

  /**
   * Writes the body of a response to `sink`, with backpressure.
   *
   * @param onBytes Called with the number of bytes received so far.
   * @throws CliError CLI_UNREACHABLE, also if the response is truncated; CLI_REFUSED.
   */
  download(path: string, sink: Writable, onBytes: (bytes: number) => void): Promise<void> {
    return new Promise((resolve, reject) => {
      const outgoing = request(
        {
          socketPath: this.#socketPath,
          path,
          headers: { host: 'shoal', connection: 'close' },
          timeout: this.#timeoutMs,
          ...(this.#signal === undefined ? {} : { signal: this.#signal }),
        },
        (response) => {
          const { statusCode: status = 500 } = response;
          if (status >= 400) {
            textOf(response).then(
              (text) => reject(this.#refused(status, parseBody(text), path)),
              (error) => reject(this.#unreachable(error)),
            );
            return;
          }
          let bytes = 0;
          response.on('data', (chunk: Buffer) => {
            bytes += chunk.length;
            onBytes(bytes);
          });
          pipeline(response, sink).then(resolve, (error: NodeJS.ErrnoException) =>
            // Write errors of the sink are reported as they are.
            reject(error.syscall === 'write' ? error : this.#unreachable(error)),
          );
        },
      );
      // The request's own event is emitted only once.
      outgoing.on('socket', (socket) =>
        socket.on('timeout', () => {
          // While the sink is busy, as when a pager waits for its user, the silence is not the agent's.
          if (sink.writableLength > 0) socket.setTimeout(this.#timeoutMs);
          else outgoing.destroy(this.#timeoutError());
        }),
      );
      outgoing.on('error', (error) => reject(this.#unreachable(error)));
      outgoing.end();
    });
  }

  /**
   * Posts a request whose response stays open after its first line, until the client's signal aborts.
   *
   * @param onClose Called when a successful response ends.
   * @returns The first line, as `call` does.
   */
  hold(path: string, body: unknown, onClose: () => void): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const outgoing = request({
        socketPath: this.#socketPath,
        method: 'POST',
        path,
        headers: { host: 'shoal', connection: 'close', 'content-type': 'application/json' },
        timeout: this.#timeoutMs,
        signal: this.#signal,
      });
      const fail = (error: Error) => reject(this.#unreachable(error));
      outgoing.on('response', (response) => {
        const { statusCode: status = 500 } = response;
        if (status >= 400) {
          textOf(response).then(
            (text) => reject(this.#refused(status, parseBody(text), path)),
            fail,
          );
          return;
        }
        response.once('close', () => {
          fail(new Error('empty response'));
          onClose();
        });
        createInterface(response)
          .on('error', fail)
          .once('line', (line) => {
            outgoing.setTimeout(0);
            resolve(parseBody(line));
          });
      });
      outgoing.on('timeout', () => outgoing.destroy(this.#timeoutError()));
      outgoing.on('error', fail);
      outgoing.end(JSON.stringify(body));
    });
  }

  #timeoutError(): Error {
    return new Error(`no response within ${this.#timeoutMs / 1000} s`);
  }

  #exchange(
    method: string,
    path: string,
    body: unknown,
    headers: OutgoingHttpHeaders,
  ): Promise<{ readonly status: number; readonly text: string }> {
    return new Promise((resolve, reject) => {
      const payload = body === undefined ? undefined : JSON.stringify(body);
      const outgoing = request(
        {
          socketPath: this.#socketPath,
          method,
          path,
          headers: {
            ...headers,
            host: 'shoal',
            connection: 'close',
            ...(payload === undefined
              ? {}
              : {
                  'content-type': 'application/json',
                  'content-length': Buffer.byteLength(payload),
                }),
          },
          timeout: this.#timeoutMs,
          ...(this.#signal === undefined ? {} : { signal: this.#signal }),
        },
        (response) => {
          for (const warning of response.headersDistinct['shoal-warning'] ?? [])
            console.error(`warning: ${printable(decodeURI(warning))}`);
          textOf(response).then(
            (text) => resolve({ status: response.statusCode ?? 500, text }),
            (error) => reject(this.#unreachable(error)),
          );
        },
      );
      outgoing.on('timeout', () => outgoing.destroy(this.#timeoutError()));
      outgoing.on('error', (error) => reject(this.#unreachable(error)));
      outgoing.end(payload);
    });
  }

  #unreachable(error: NodeJS.ErrnoException): CliError {
    const socket = this.#socketPath;
    const why: Readonly<Record<string, string>> = {
      ENOENT: `no agent socket at ${socket}: start 'shoal agent' or give --socket`,
      ECONNREFUSED: `no agent listens on ${socket}: start 'shoal agent' or give --socket`,
      EACCES: `permission denied for ${socket}: run as root`,
    };
    const message =
      why[error.code ?? ''] ?? `request to the agent on ${socket} failed: ${error.message}`;
    return new CliError({ code: 'CLI_UNREACHABLE', socket }, message, { cause: error });
  }
}

function textOf(response: IncomingMessage): Promise<string> {
  return new Promise((resolve, reject) => {
    let text = '';
    response.setEncoding('utf8');
    response.on('data', (chunk: string) => {
      text += chunk;
      if (text.length > RESPONSE_BYTES_MAX) response.destroy(new Error('response too large'));
    });
    response.on('end', () => resolve(text));
    response.on('error', reject);
  });
}

function parseBody(text: string): unknown {
  if (text === '') return undefined;
  try {
    return JSON.parse(text);
  } catch {
    return text;
  }
}
