/** The HTTP client for single requests. `fetch` can take neither a root nor a `Host`, and loads several megabytes of code. */
import http, { type IncomingHttpHeaders, type IncomingMessage } from 'node:http';
import https, { type RequestOptions } from 'node:https';
import type { HttpProxy } from '../proxy-variables.ts';
import { ProxyConnection } from './proxy-connection.ts';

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
export function sendRequest<Result>(
  target: URL | string,
  { body, timeoutMs, proxy, ...options }: HttpRequest,
  read: (response: IncomingMessage) => Result | Promise<Result>,
): Promise<Result> {
  let timer: NodeJS.Timeout | undefined;
  return new Promise<Result>((resolve, reject) => {
    const url = new URL(target);
    const client = url.protocol === 'https:' ? https : http;
    const route = proxy && new ProxyConnection(proxy, client.Agent, options.signal);
    const request = client.request(url, { ...options, agent: route?.agent ?? false });
    const fail = (error: Error) => {
      reject(route?.explain(error, error instanceof RequestTimeout) ?? error);
      request.destroy();
      route?.destroy();
    };
    // A response with the status 101 closes the request without any other event.
    const onClose = () => fail(new Error('the connection was closed'));
    timer = setTimeout(() => fail(new RequestTimeout(timeoutMs)), timeoutMs);
    request.on('error', fail).on('close', onClose);
    request.on('response', (response) => {
      request.off('close', onClose);
      // Reading the body reports its errors.
      Promise.try(
        read,
        response.on('error', () => {}),
      ).then(resolve, fail);
    });
    request.end(body);
  }).finally(() => clearTimeout(timer));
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
