import type { IncomingMessage } from 'node:http';
import { parseProgress } from '../wire/progress.js';
import { LineReader } from '../wire/raw-stream.js';
import { type EngineClient, EngineError, engineUnreachable } from './engine-client.js';

export const PULL_MS_MAX = 3_600_000;
/** An image has at most 127 layers; the limit is for an engine that misbehaves. */
const LAYERS_MAX = 1024;

export interface PullRequest {
  readonly image: string;
  readonly auth: string | undefined;
  /** The registry has this long to answer. */
  readonly answerMsMax: number;
  /** After the answer, the pull may go this long without progress. */
  readonly stallMsMax: number;
}

/**
 * Runs one pull of an image for all tasks that wait for it. The pull is cancelled when the last of them is cancelled.
 */
export class Pull {
  /** Rejects with an EngineError, or with the reason of the cancellation. */
  readonly done: Promise<void>;
  readonly #ending = new AbortController();
  /** The last message about each layer. */
  readonly #layers = new Map<string, string>();
  #progressAtMs = Number.NEGATIVE_INFINITY;
  #users = 0;

  /** @param lastProgressMs Returns when any pull of this engine last made progress, on the clock of `performance.now`. */
  constructor(client: EngineClient, request: PullRequest, lastProgressMs: () => number) {
    const { image, stallMsMax } = request;
    const startedMs = performance.now();
    const end = (why: string) =>
      this.#ending.abort(new EngineError(0, `the pull of ${image} ${why}: check the registry`));
    const watch = setInterval(() => {
      const nowMs = performance.now();
      // The engine downloads only a few layers at a time, and reports nothing about those that wait for other pulls.
      if (nowMs - Math.max(startedMs, lastProgressMs()) > stallMsMax)
        end(`made no progress for ${stallMsMax / 1000} s`);
      else if (nowMs - startedMs > PULL_MS_MAX) end('took more than an hour');
    }, stallMsMax / 10);
    this.done = this.#run(client, request).finally(() => clearInterval(watch));
  }

  get progressAtMs(): number {
    return this.#progressAtMs;
  }

  get isCancelled(): boolean {
    return this.#ending.signal.aborted;
  }

  /** Keeps the pull going until it ends or `signal` aborts. */
  hold(signal: AbortSignal): void {
    this.#users += 1;
    const release = () => {
      if (--this.#users === 0) this.cancel();
    };
    signal.addEventListener('abort', release, { once: true });
    const forget = () => signal.removeEventListener('abort', release);
    this.done.then(forget, forget);
  }

  cancel(): void {
    this.#ending.abort();
  }

  async #run(client: EngineClient, { image, auth, answerMsMax }: PullRequest): Promise<void> {
    const { signal } = this.#ending;
    const headers = auth === undefined ? {} : { 'x-registry-auth': auth };
    const failure = await pullImage(
      (request) => client.stream({ ...request, headers, msMax: answerMsMax, signal }),
      image,
      (progress) => this.#onProgress(progress),
    ).catch((error) => {
      signal.throwIfAborted();
      throw error instanceof EngineError ? error : engineUnreachable(error);
    });
    if (failure !== undefined) throw new EngineError(0, failure);
  }

  #onProgress({ id, status, line }: PullProgress): void {
    // With containerd's image store, the engine repeats its last message while a download stalls.
    if (this.#layers.get(id) === line || status.startsWith('Retrying')) return;
    if (this.#layers.size >= LAYERS_MAX) this.#layers.clear();
    this.#layers.set(id, line);
    this.#progressAtMs = performance.now();
  }
}

interface PullProgress {
  /** Identifies the layer. */
  readonly id: string;
  readonly status: string;
  readonly line: string;
}

/**
 * Makes an engine pull an image. Resolves to the engine's message if the pull fails, and rejects if the connection does.
 *
 * @param send Sends the request to an engine on any node, with the caller's credentials and time limits.
 */
export async function pullImage(
  send: (request: { method: 'POST'; path: string }) => Promise<IncomingMessage>,
  image: string,
  onProgress?: (progress: PullProgress) => void,
): Promise<string | undefined> {
  const { name: fromImage, tagOrDigest: tag } = imageParts(image);
  const path = `/images/create?${new URLSearchParams({ fromImage, tag })}`;
  const response = await send({ method: 'POST', path });
  for await (const line of readLines(response)) {
    const { error, id, status } = parseProgress(line);
    if (error !== undefined) return error;
    onProgress?.({ id, status, line });
  }
  const { statusCode = 500 } = response;
  return statusCode < 400 ? undefined : `pulling ${image} failed with status ${statusCode}`;
}

async function* readLines(chunks: AsyncIterable<Buffer>): AsyncGenerator<string> {
  const lines = new LineReader();
  for await (const chunk of chunks) yield* lines.push(chunk).map(String);
  yield* lines.end().map(String);
}

/** Splits a reference such as `registry:5000/app/web:1@sha256:…` as `POST /images/create` expects it. */
export function imageParts(image: string): { readonly name: string; readonly tagOrDigest: string } {
  const at = image.indexOf('@');
  const named = at < 0 ? image : image.slice(0, at);
  const colon = named.indexOf(':', named.lastIndexOf('/') + 1);
  const name = colon < 0 ? named : named.slice(0, colon);
  if (at >= 0) return { name, tagOrDigest: image.slice(at + 1) };
  return { name, tagOrDigest: colon < 0 ? 'latest' : named.slice(colon + 1) };
}
