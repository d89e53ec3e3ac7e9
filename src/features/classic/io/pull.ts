import type { IncomingMessage } from 'node:http';
import { requestStream, type Upstream } from '../../../api/io/upstream.ts';
import { pullImage } from '../../../runtime/index.ts';

/** The client's registry credentials, if any. */
export type PullHeaders = Readonly<Record<'x-registry-auth', string>> | Record<string, never>;

export function pullHeadersOf({ headers }: IncomingMessage): PullHeaders {
  const auth = headers['x-registry-auth'];
  return auth === undefined ? {} : { 'x-registry-auth': String(auth) };
}

/** Pulls an image on one node, without a timeout. @returns An error message on failure. */
export function pull(
  upstream: Upstream,
  image: string,
  headers: PullHeaders,
  signal: AbortSignal,
): Promise<string | undefined> {
  return pullImage((request) => requestStream(upstream, { ...request, headers }, signal), image);
}
