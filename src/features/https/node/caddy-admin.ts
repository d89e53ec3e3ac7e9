import { constants, lstatSync, openSync } from 'node:fs';
import { asText, sendRequest } from '../../../base/io/http-request.ts';
import { ownFd } from '../../../base/io/own-fd.ts';
import { parseJson } from '../../../base/json.ts';
import { listeningPorts, preferNewerListener } from '../../../dataplane/io/index.ts';
import { PROXY_PORTS } from '../../../model/https/http-routes.ts';

/** asm-generic/fcntl.h has this value. */
const O_PATH = 0o10000000;
const TIMEOUT_MS = 30_000;
const readResponse = asText(65_536, { keepsStart: true });
const ERROR_CHARS_MAX = 300;

export type LoadResult =
  | { readonly kind: 'loaded' }
  /** `refused`: Caddy keeps its last configuration. `silent`: it does not run, or does not answer. */
  | { readonly kind: 'refused' | 'silent'; readonly error: string };

/** Replaces Caddy's configuration. Caddy does nothing if it has the same one. Never rejects. */
export async function loadCaddyConfig(socketPath: string, config: string): Promise<LoadResult> {
  try {
    // The task may write to the socket's folder, and a link there could lead to any socket of the host.
    using socket = ownFd(openSync(socketPath, O_PATH | constants.O_NOFOLLOW));
    const headers = { 'content-type': 'application/json' };
    const request = {
      socketPath: `/proc/self/fd/${socket.fd}`,
      method: 'POST',
      headers,
      body: config,
      timeoutMs: TIMEOUT_MS,
    };
    const { status, text } = await sendRequest('http://localhost/load', request, readResponse);
    if (status === 200) return { kind: 'loaded' };
    const { error = text } = (parseJson(text) ?? {}) as { error?: unknown };
    // The end of Caddy's chain of errors is the cause.
    return { kind: 'refused', error: String(error).trim().slice(-ERROR_CHARS_MAX) };
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    return { kind: 'silent', error: code ?? message };
  }
}

/** Makes the listeners of Caddy's next configuration take all new connections at once. It does nothing if no Caddy runs. */
export function prepareReload(socketPath: string, netns: string): void {
  const { uid } = lstatSync(socketPath, { throwIfNoEntry: false }) ?? {};
  if (uid === undefined) return;
  for (const port of listeningPorts(netns, 'tcp'))
    if (port === PROXY_PORTS.http || port === PROXY_PORTS.https)
      preferNewerListener(netns, port, uid);
}
