import { finished } from 'node:stream/promises';
import { formatHost } from '../base/host-port.ts';
import { RequestTimeout, sendRequest as sendHttp } from '../base/io/http-request.ts';
import type { FaultNode } from '../faults/core/selectors.ts';
import { type LoadSpec, NODE_VARIABLE } from './load-spec.ts';

export interface RequestTarget {
  /** The samples of this target get this as their `node`. */
  readonly node: string;
  readonly url: string;
}

export function requestTargets(url: string, nodes: readonly FaultNode[]): readonly RequestTarget[] {
  if (!url.includes(NODE_VARIABLE)) return [{ node: '', url }];
  return nodes.map(({ id, address }) => ({
    node: id,
    url: url.replaceAll(NODE_VARIABLE, formatHost(address)),
  }));
}

/** Sends a request on a new connection. @returns Why it failed, if it did. */
export function sendRequest(
  url: string,
  { method, headers, body, timeoutMs }: LoadSpec,
): Promise<string | undefined> {
  // Node adds no length to the body of a GET or DELETE.
  const length = body !== undefined && { 'content-length': Buffer.byteLength(body) };
  const request = { method, headers: { ...headers, ...length }, body, timeoutMs };
  return sendHttp(url, request, async (response) => {
    const { statusCode = 500 } = response;
    await finished(response.resume());
    return statusCode < 400 ? undefined : `HTTP ${statusCode}`;
  }).catch((error: NodeJS.ErrnoException) =>
    error instanceof RequestTimeout ? 'timeout' : (error.code ?? error.message),
  );
}

/**
 * Calls `send` at a fixed rate, whether or not earlier calls have ended: a slow swarm does not lower the load.
 *
 * @returns Stops, and waits for the open calls.
 */
export function sendAtRate(
  perSecond: number,
  send: (index: number) => Promise<unknown>,
): () => Promise<unknown> {
  const open = new Set<Promise<unknown>>();
  const startMs = performance.now();
  let sent = 0;
  const timer = setInterval(() => {
    const due = Math.round(((performance.now() - startMs) * perSecond) / 1000);
    // After this process was suspended, at most one second is made up for.
    for (sent = Math.max(sent, due - Math.ceil(perSecond)); sent < due; sent++) {
      const call = send(sent).finally(() => open.delete(call));
      open.add(call);
    }
  }, 1000 / perSecond);
  return () => {
    clearInterval(timer);
    return Promise.all(open);
  };
}
