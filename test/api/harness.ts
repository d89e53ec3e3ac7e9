import { rmSync } from 'node:fs';
import { type IncomingHttpHeaders, request } from 'node:http';
import { join } from 'node:path';
import { ApiServer, type Route } from '../../src/api/index.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { makeTempDir } from '../support/cleanup/index.ts';
import { FakeBackend } from './fake-backend.ts';

export interface Answer {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly text: string;
  readonly bytes: Buffer;
  /** The parsed body; `undefined` if it is not JSON. */
  readonly body: unknown;
}

type Teardown = { teardown(hook: () => unknown): void };

export function temporaryFolder(t: Teardown): string {
  const folder = makeTempDir('shoal-api-');
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

/** Starts a server with a fake backend on its own socket; closes it after the test. */
export async function serve(
  t: Teardown,
  backend = FakeBackend.manager(),
  log = silentLogger,
  routes: readonly Route[] = [],
) {
  const socketPath = join(temporaryFolder(t), 'api.sock');
  const api = await ApiServer.listen({ socketPath }, { backend, log, routes });
  t.teardown(() => api.close());
  return {
    api,
    backend,
    socketPath,
    call: (method: string, path: string, body?: unknown) => call(socketPath, method, path, body),
  };
}

/** Sends a request. A `body` that is not a string is sent as JSON. */
export function call(
  socketPath: string,
  method: string,
  path: string,
  body?: unknown,
  headers: Record<string, string> = {},
): Promise<Answer> {
  return new Promise((resolve, reject) => {
    const payload = body === undefined || typeof body === 'string' ? body : JSON.stringify(body);
    const outgoing = request(
      {
        socketPath,
        method,
        path,
        agent: false,
        headers: {
          ...(payload === undefined
            ? {}
            : {
                'Content-Type': 'application/json',
                'Content-Length': String(Buffer.byteLength(payload)),
              }),
          ...headers,
        },
      },
      (response) => {
        const chunks: Buffer[] = [];
        response.on('data', (chunk: Buffer) => chunks.push(chunk));
        response.on('error', reject);
        response.on('end', () => {
          const bytes = Buffer.concat(chunks);
          const text = bytes.toString();
          // Events are JSON lines.
          const isJson =
            response.headers['content-type'] === 'application/json' && !path.includes('/events?');
          resolve({
            status: response.statusCode ?? 0,
            headers: response.headers,
            text,
            bytes,
            body: isJson && text !== '' ? JSON.parse(text) : undefined,
          });
        });
      },
    );
    outgoing.on('error', reject);
    outgoing.end(payload);
  });
}
