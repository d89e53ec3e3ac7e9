import { request as httpRequest, type IncomingMessage } from 'node:http';
import { request as httpsRequest } from 'node:https';
import { errorCode } from '../../../base/error.ts';
import { withTimeLimit } from '../../../base/io/abort-with.ts';
import { describeProxyStatus, findProxy, routeRequest } from '../../../base/io/outbound-proxy.ts';
import { type HttpProxy, ProxyError } from '../../../base/proxy-variables.ts';
import type { Delivery } from '../core/notifier.ts';
import { REQUEST_TIMEOUT_MS } from '../core/timing.ts';
import type { Payload } from '../wire/formats.ts';

const CAUSES: Readonly<Record<string, string>> = {
  ABORT_ERR: `no response within ${REQUEST_TIMEOUT_MS / 1000} s`,
  ECONNREFUSED: 'the connection was refused',
  ENOTFOUND: 'the host name does not resolve',
  EAI_AGAIN: 'the DNS lookup failed',
};

/** Uses only the code, because Node's messages contain the host. */
function describeError(error: unknown): string {
  if (error instanceof ProxyError) return error.message;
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
  const retryAfter = headers['retry-after'] ?? '';
  return {
    error: `${who} responded with status ${status}${hint}`,
    retryAfterMs: 1000 * Number(retryAfter) || Date.parse(retryAfter) - Date.now() || 0,
  };
}

/**
 * Posts the payload, or sends a GET without one. Credentials in the URL become basic authentication. The response body
 * is never read: it could be endless, or echo the URL. Never rejects.
 */
export function deliver(
  url: string,
  payload: Payload | undefined,
  stop: AbortSignal,
): Promise<Delivery> {
  const send = async (signal: AbortSignal) => {
    const target = new URL(url);
    const isSecure = target.protocol === 'https:';
    const proxy = await findProxy(target);
    const headers = { 'user-agent': 'shoal', ...payload?.headers };
    const method = payload ? 'POST' : 'GET';
    const options = await routeRequest(target, { method, headers, signal }, proxy);
    return new Promise<Delivery>((resolve, reject) => {
      const request = (isSecure ? httpsRequest : httpRequest)(target, options);
      request.on('response', (response) => {
        resolve(describeResponse(response, isSecure ? undefined : proxy));
        response.destroy();
      });
      // An unsolicited protocol upgrade closes the request without an error.
      request.on('error', reject).on('close', () => reject(new Error('closed')));
      request.end(payload?.body);
    });
  };
  return withTimeLimit(REQUEST_TIMEOUT_MS, [stop], send).catch((error) => ({
    error: describeError(error),
  }));
}
