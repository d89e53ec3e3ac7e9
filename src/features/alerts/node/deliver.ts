import type { IncomingMessage } from 'node:http';
import { errorCode } from '../../../base/error.ts';
import { RequestTimeout, sendRequest } from '../../../base/io/http-request.ts';
import { readRetryAfterMs } from '../../../base/io/retry-after.ts';
import {
  describeProxyStatus,
  findProxy,
  type HttpProxy,
  ProxyError,
} from '../../../base/proxy-variables.ts';
import type { Delivery } from '../core/notifier.ts';
import { REQUEST_TIMEOUT_MS } from '../core/timing.ts';
import type { Payload } from '../wire/formats.ts';

const CAUSES: Readonly<Record<string, string>> = {
  ABORT_ERR: 'the delivery was cancelled',
  ECONNREFUSED: 'the connection was refused',
  ENOTFOUND: 'the host name does not resolve',
  EAI_AGAIN: 'the DNS lookup failed',
};

/** Uses only the code, because Node's messages contain the host. */
function describeError(error: unknown): string {
  if (error instanceof ProxyError || error instanceof RequestTimeout) return error.message;
  const code = errorCode(error) || 'invalid response';
  if (/CERT|SIGNATURE/.test(code)) return `the TLS certificate was rejected (${code})`;
  return CAUSES[code] ?? `the request failed (${code})`;
}

/** @param forwarder The proxy, if it has seen the request and may have responded itself. */
function describeResponse(
  { statusCode: status = 0, headers }: IncomingMessage,
  forwarder: HttpProxy | undefined,
): Delivery {
  if (status >= 200 && status < 300) return { error: '' };
  if (forwarder && status === 407) return { error: describeProxyStatus(forwarder, status).message };
  const who = forwarder ? `the receiver or the proxy in ${forwarder.variable}` : 'the receiver';
  const hint = status >= 300 && status < 400 ? ', and redirects are not followed' : '';
  return {
    error: `${who} responded with status ${status}${hint}`,
    retryAfterMs: readRetryAfterMs(headers, Date.now()) ?? 0,
  };
}

/**
 * Posts the payload, or sends a GET without one. Credentials in the URL become basic authentication. The response body
 * is never read: it could be endless, or echo the URL. Never rejects.
 */
export async function deliver(
  url: string,
  payload: Payload | undefined,
  signal: AbortSignal,
): Promise<Delivery> {
  try {
    const target = new URL(url);
    const proxy = findProxy(target, process.env);
    const request = {
      method: payload ? 'POST' : 'GET',
      headers: { 'user-agent': 'shoal', ...payload?.headers },
      body: payload?.body,
      timeoutMs: REQUEST_TIMEOUT_MS,
      proxy,
      signal,
    };
    return await sendRequest(target, request, (response) =>
      describeResponse(response.destroy(), target.protocol === 'https:' ? undefined : proxy),
    );
  } catch (error) {
    return { error: describeError(error) };
  }
}
