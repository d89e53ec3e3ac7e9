import type { IncomingMessage } from 'node:http';
import { linesOf, requestStream, type Upstream } from '../../../api/io/upstream.js';
import { asObject, asText } from '../../../api/wire/json-values.js';
import { parseJson } from '../../../base/json.js';
import { pullQuery } from '../wire/image-name.js';

/** The client's registry credentials, if any. */
export type PullHeaders = Readonly<Record<'x-registry-auth', string>> | Record<string, never>;

export function pullHeadersOf({ headers }: IncomingMessage): PullHeaders {
  const auth = headers['x-registry-auth'];
  return auth === undefined ? {} : { 'x-registry-auth': String(auth) };
}

/** Pulls an image on one node, without a timeout. @returns An error message on failure. */
export async function pull(
  upstream: Upstream,
  image: string,
  headers: PullHeaders,
  signal: AbortSignal,
): Promise<string | undefined> {
  const path = `/images/create?${pullQuery(image)}`;
  const answer = await requestStream(upstream, { method: 'POST', path, headers }, signal);
  let failure: string | undefined;
  for await (const line of linesOf(answer)) failure = errorOf(line) ?? failure;
  if ((answer.statusCode ?? 500) < 400) return failure;
  return failure ?? `pulling ${image} failed with status ${answer.statusCode}`;
}

/** The error in a progress message (`error`) or an error response (`message`). */
function errorOf(line: string): string | undefined {
  const { error, message } = asObject(parseJson(line));
  return asText(error) || asText(message) || undefined;
}
