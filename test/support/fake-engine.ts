import { once } from 'node:events';
import { rmSync } from 'node:fs';
import { createServer, type Server, type ServerResponse } from 'node:http';
import { join } from 'node:path';
import { makeTempDir } from './cleanup/index.ts';

export interface EngineRequest {
  /** Without the version. */
  readonly path: string;
  readonly version: string;
  readonly body: string;
}

/** Answers with a status and a JSON body; `undefined`: 404. */
type Answer = (
  request: EngineRequest,
) => { readonly status?: number; readonly json?: unknown } | undefined;

/** A Docker Engine API socket that can be stopped and started again, with scripted answers. */
export class FakeEngine {
  readonly dir = makeTempDir('shoal-fake-engine-', '/dev/shm');
  readonly socketPath = join(this.dir, 'sock');
  readonly requests: EngineRequest[] = [];
  /** Newest and oldest supported API version. */
  apiVersion = '1.41';
  minApiVersion = '1.12';
  answer: Answer;
  /** A client has asked for the events. */
  hasSubscriber = false;
  readonly #subscribers = new Set<ServerResponse>();
  #server: Server | undefined;

  constructor(answer: Answer) {
    this.answer = answer;
  }

  async start(): Promise<void> {
    const server = createServer(async (request, response) => {
      const chunks: Buffer[] = [];
      for await (const chunk of request as AsyncIterable<Buffer>) chunks.push(chunk);
      this.#respond(request.url ?? '', Buffer.concat(chunks).toString(), response);
    });
    this.#server = server;
    server.listen(this.socketPath);
    await once(server, 'listening');
  }

  /** Sends an event to all subscribers, whatever their filters. */
  emit(event: object): void {
    for (const response of this.#subscribers) response.write(`${JSON.stringify(event)}\n`);
  }

  async stop(): Promise<void> {
    const server = this.#server;
    if (server === undefined) return;
    this.#server = undefined;
    const closed = once(server, 'close');
    server.close();
    server.closeAllConnections();
    await closed;
  }

  async remove(): Promise<void> {
    await this.stop();
    rmSync(this.dir, { recursive: true, force: true });
  }

  #respond(url: string, body: string, response: ServerResponse): void {
    if (url === '/_ping') {
      response.setHeader('api-version', this.apiVersion);
      response.end('OK');
      return;
    }
    const [, version = '', path = ''] = /^\/v([\d.]+)(\/[^?]*)/.exec(url) ?? [];
    const minor = (text: string) => Number(text.split('.')[1]);
    if (minor(version) < minor(this.minApiVersion)) {
      const message = `client version ${version} is too old. Minimum supported API version is ${this.minApiVersion}`;
      response.writeHead(400).end(JSON.stringify({ message }));
      return;
    }
    if (path === '/events') {
      response.writeHead(200).flushHeaders();
      this.hasSubscriber = true;
      this.#subscribers.add(response.on('close', () => this.#subscribers.delete(response)));
      return;
    }
    const request = { path, version, body };
    this.requests.push(request);
    const { status = 200, json = {} } = this.answer(request) ?? { status: 404 };
    response.writeHead(status).end(JSON.stringify(json));
  }
}
