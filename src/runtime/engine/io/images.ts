import * as z from 'zod';
import { parseJson } from '../../../base/json.js';
import type { RuntimeTask } from '../../core/runtime.js';
import { pullJson } from '../wire/inspect-json.js';
import { type PauseArchitecture, pauseProgram, tarOf } from '../wire/pause-image.js';
import { LineReader } from '../wire/raw-stream.js';
import { type EngineClient, EngineError, unreachable } from './engine-client.js';

/** The tag is the version of the program in the image. */
export const SANDBOX_IMAGE = 'shoal/sandbox:1';
/** Time for a registry to answer if the image exists locally: a slow registry must not delay the task for long. */
const REFRESH_MS_MAX = 20_000;
const PULL_MS_MAX = 3_600_000;

const anything = z.unknown();

export class Images {
  readonly #client: EngineClient;
  readonly #prefersLocal: boolean;

  constructor(client: EngineClient, prefersLocal: boolean) {
    this.#client = client;
    this.#prefersLocal = prefersLocal;
  }

  /**
   * Pulls the image, unless it is present and referenced by digest or local images are preferred. If the pull fails, a
   * present image is used.
   *
   * @throws EngineError
   */
  async ensure(
    { container: { image }, registryAuth }: RuntimeTask,
    signal: AbortSignal,
  ): Promise<void> {
    const isPresent = await this.#has(image, signal);
    if (isPresent && (this.#prefersLocal || image.includes('@'))) return;
    try {
      await this.#pull(image, registryAuth, isPresent, signal);
    } catch (error) {
      signal.throwIfAborted();
      if (!isPresent) throw error;
    }
  }

  /** Creates the image of the sandboxes if it is missing. @throws EngineError */
  async ensureSandbox(): Promise<void> {
    const signal = new AbortController().signal;
    if (await this.#has(SANDBOX_IMAGE, signal)) return;
    const { name, tagOrDigest: tag } = imageParts(SANDBOX_IMAGE);
    const architecture: PauseArchitecture = process.arch === 'arm64' ? 'arm64' : 'x64';
    await this.#client.act({
      method: 'POST',
      path: '/images/create',
      query: { fromSrc: '-', repo: name, tag, changes: 'ENTRYPOINT ["/pause"]' },
      headers: { 'content-type': 'application/x-tar' },
      bytes: tarOf('pause', pauseProgram(architecture)),
    });
  }

  async #has(image: string, signal: AbortSignal): Promise<boolean> {
    try {
      await this.#client.call(anything, { path: `/images/${encodeURI(image)}/json`, signal });
      return true;
    } catch (error) {
      if (error instanceof EngineError && error.status === 404) return false;
      throw error;
    }
  }

  async #pull(
    image: string,
    auth: string | undefined,
    isPresent: boolean,
    signal: AbortSignal,
  ): Promise<void> {
    const { name, tagOrDigest: tag } = imageParts(image);
    const ending = AbortSignal.any([signal, AbortSignal.timeout(PULL_MS_MAX)]);
    const answer = await this.#client.stream({
      method: 'POST',
      path: '/images/create',
      query: { fromImage: name, tag },
      ...(auth === undefined ? {} : { headers: { 'x-registry-auth': auth } }),
      msMax: isPresent ? REFRESH_MS_MAX : PULL_MS_MAX,
      signal: ending,
    });
    const lines = new LineReader();
    try {
      for await (const chunk of answer as AsyncIterable<Buffer>)
        for (const line of lines.push(chunk)) throwPullError(line);
    } catch (error) {
      if (error instanceof EngineError || ending.aborted) throw error;
      throw unreachable(error as Error);
    }
    for (const line of lines.end()) throwPullError(line);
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

/** A pull can fail after the engine has answered with status 200. */
function throwPullError(line: Buffer): void {
  const parsed = pullJson.safeParse(parseJson(line.toString()));
  if (parsed.success && parsed.data.error !== undefined)
    throw new EngineError(0, parsed.data.error);
}
