import { parseJson } from '../../../base/json.js';
import { pullJson } from '../wire/inspect-json.js';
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
    const { name, tagOrDigest: tag } = imageParts(image);
    const { signal } = this.#ending;
    const lines = new LineReader();
    try {
      const answer = await client.stream({
        method: 'POST',
        path: '/images/create',
        query: { fromImage: name, tag },
        ...(auth === undefined ? {} : { headers: { 'x-registry-auth': auth } }),
        msMax: answerMsMax,
        signal,
      });
      for await (const chunk of answer as AsyncIterable<Buffer>)
        for (const line of lines.push(chunk)) this.#onLine(line.toString());
    } catch (error) {
      signal.throwIfAborted();
      throw error instanceof EngineError ? error : engineUnreachable(error as Error);
    }
    for (const line of lines.end()) this.#onLine(line.toString());
  }

  #onLine(line: string): void {
    const { error, id = '', status = '' } = pullJson.safeParse(parseJson(line)).data ?? {};
    // A pull can fail after the engine has answered with status 200.
    if (error !== undefined) throw new EngineError(0, error);
    // With containerd's image store, the engine repeats its last message while a download stalls.
    if (this.#layers.get(id) === line || status.startsWith('Retrying')) return;
    if (this.#layers.size >= LAYERS_MAX) this.#layers.clear();
    this.#layers.set(id, line);
    this.#progressAtMs = performance.now();
  }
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
