import type { IncomingMessage } from 'node:http';
import { abortWith } from '../../../base/io/abort-with.ts';
import { parseProgress } from '../wire/progress.ts';
import { LineReader } from '../wire/raw-stream.ts';
import { type EngineClient, EngineError, engineUnreachable } from './engine-client.ts';

/** An image has at most 127 layers; the limit is for an engine that misbehaves. */
export const LAYERS_MAX = 1024;

export interface PullRequest {
  readonly image: string;
  readonly auth: string | undefined;
  /** The registry has this long to answer. */
  readonly answerMsMax: number;
  /** After the answer, the pull may go this long without progress. */
  readonly stallMsMax: number;
}

export interface PullWatcher {
  /** Returns when any pull of this engine last made progress, on the clock of `performance.now`. */
  lastProgressMs(): number;
  /** Called for each message that is not a repetition. */
  onProgress?(progress: PullProgress): void;
}

/** A transfer has broken off, or has stalled. */
export class TransientPullError extends EngineError {
  constructor(message: string) {
    super(0, message);
  }
}

/** Runs one pull in an engine. It has no time limit while it makes progress. */
export class Pull {
  /** Rejects with an EngineError, or with the reason of the cancellation. */
  readonly done: Promise<void>;
  readonly #ending = new AbortController();
  readonly #watcher: PullWatcher;
  /** The last message about each layer. */
  readonly #layers = new Map<string, string>();
  #progressAtMs = Number.NEGATIVE_INFINITY;

  constructor(
    client: EngineClient,
    request: PullRequest,
    watcher: PullWatcher,
    signal: AbortSignal,
  ) {
    const { image, stallMsMax } = request;
    const startedMs = performance.now();
    this.#watcher = watcher;
    abortWith(this.#ending, signal);
    const watch = setInterval(() => {
      // The engine downloads only a few layers at a time, and reports nothing about those that wait for other pulls.
      if (performance.now() - Math.max(startedMs, watcher.lastProgressMs()) <= stallMsMax) return;
      const why = `made no progress for ${stallMsMax / 1000} s`;
      this.#ending.abort(new TransientPullError(`the pull of ${image} ${why}: check the registry`));
    }, stallMsMax / 10);
    this.done = this.#run(client, request).finally(() => {
      clearInterval(watch);
      this.cancel();
    });
  }

  get progressAtMs(): number {
    return this.#progressAtMs;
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
      if (!(error instanceof EngineError)) throw engineUnreachable(error);
      // Without a status, the engine has waited for the registry for longer than `answerMsMax`.
      throw error.status === 0 && !error.isUnavailable
        ? new TransientPullError(error.message)
        : error;
    });
    if (failure !== undefined) throw new EngineError(0, failure);
  }

  #onProgress(progress: PullProgress): void {
    const { id, status, line } = progress;
    // With containerd's image store, the engine repeats its last message while a download stalls.
    if (this.#layers.get(id) === line) return;
    if (this.#layers.size >= LAYERS_MAX) this.#layers.clear();
    this.#layers.set(id, line);
    if (!status.startsWith('Retrying')) this.#progressAtMs = performance.now();
    this.#watcher.onProgress?.(progress);
  }
}

export interface PullProgress {
  /** For a layer, the first 12 digits of its digest in the registry. */
  readonly id: string;
  readonly status: string;
  /** The bytes of the step that `status` names; 0 if it has none. */
  readonly progressDetail: { readonly current: number; readonly total: number };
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
    const { error, id, status, progressDetail } = parseProgress(line);
    if (error !== undefined) return error;
    onProgress?.({ id, status, progressDetail, line });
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
