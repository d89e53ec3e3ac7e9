import { setTimeout as delay } from 'node:timers/promises';
import * as z from 'zod';
import { errorMessage } from '../../../base/error.js';
import { type Logger, silentLogger } from '../../../base/logger.js';
import { encodeTar } from '../../../base/tar.js';
import { BUILT_HOST, localTagOf } from '../../../model/images.js';
import type { RuntimeTask } from '../../core/runtime.js';
import { type PauseArchitecture, pauseProgram } from '../wire/pause-image.js';
import { type EngineClient, EngineError, ignoreMissing } from './engine-client.js';
import { PULL_MS_MAX, Pull } from './pull.js';

/** The tag is the version of the program in the image. */
export const SANDBOX_IMAGE = 'shoal/sandbox:1';

/** The engine reports progress every 512 KiB, which takes a minute on a slow link. */
const PULL_LIMITS = {
  /** If the image is on the node, a registry has `answerMs` to answer, and a pull may go `stallMs` without progress. */
  answerMs: 20_000,
  stallMs: 120_000,
  /** If the image is missing, a pull may go this long without progress. */
  missingMs: 300_000,
};

export type PullLimits = Readonly<typeof PULL_LIMITS>;

/** The end of a restart delay is kept for creating the containers. */
const CREATION_MS = 2000;
/** On a new node, the replacement of a crashed task waits this long for a pull's first and next progress. */
const RESTART_WAIT_MS = 700;
const POLL_MS = 100;

export interface ImageOrder {
  readonly image: string;
  readonly signal: AbortSignal;
  onProgress(progress: string): void;
  /** Pulls the image. It is absent if no registry has the image, or that has been tried. */
  readonly pull?: ((signal: AbortSignal) => Promise<void>) | undefined;
}

const idJson = z.object({ Id: z.string().default('') });

/** A pull has added this image to the engine. */
export interface NewImage {
  readonly image: string;
  readonly id: string;
  /** What the tag pointed to before, if it existed. */
  readonly previousId?: string | undefined;
}

/** Gets pinned images from the other nodes of the swarm. */
export interface ImagePeers {
  /** The nodes of this site ask each other before they ask a registry. */
  readonly sharesPulls: boolean;
  /** Resolves when the engine has the image, under its own name or that of `localTagOf`. */
  obtain(order: ImageOrder): Promise<void>;
  /** The engine has pulled a pinned image with these credentials. No task waits for what follows. */
  afterPull(image: string, auth: string | undefined): void;
  /** Also called for tags, and for a pull that no task waits for any more. */
  onNewImage?(image: NewImage): void;
}

/** A store of images that is asked before any registry. In a lab, this is the machine's own engine. */
export interface ImageSource {
  has(image: string): Promise<boolean>;
  /**
   * Copies an image to the node's engine, unless that has the current version.
   *
   * @returns The image's name in the node's engine; `undefined` if the source lacks it.
   */
  copy(image: string): Promise<string | undefined>;
  /** Tells the user how to provide an image that neither the source nor a registry has supplied. */
  explainMissing(image: string): string;
}

export interface PullOptions {
  readonly imageSource?: ImageSource | undefined;
  /** Skips the pull of images that are present. */
  readonly prefersLocalImages?: boolean;
  readonly imagePeers?: ImagePeers | undefined;
}

/**
 * Makes sure that the engine has a task's image. Tasks of one revision share a pull, and a task that has a local image
 * waits for the registry only as long as its restart allows. docs/reference/images.md has these times.
 */
export class Images {
  readonly #client: EngineClient;
  readonly #options: PullOptions;
  readonly #log: Logger;
  readonly #limits: PullLimits;
  readonly #pulls = new Map<string, Pull>();
  /** A pull that has ended made its last progress then. */
  #endedProgressMs = Number.NEGATIVE_INFINITY;
  #sandboxImport: Promise<void> | undefined;

  constructor(
    client: EngineClient,
    options: PullOptions,
    log = silentLogger,
    limits = PULL_LIMITS,
  ) {
    this.#client = client;
    this.#options = options;
    this.#log = log;
    this.#limits = limits;
  }

  /**
   * Pulls the image, unless it is present and referenced by digest or local images are preferred. A present image is used
   * if the pull fails, or would delay a restart; that pull goes on for later tasks.
   *
   * A pinned image that is missing may come from another node.
   *
   * @param onPull Called before the wait for a registry or a node, and with each report of progress.
   * @returns The name by which the engine knows the image.
   * @throws EngineError
   */
  async ensure(
    task: RuntimeTask,
    signal: AbortSignal,
    onPull?: (progress?: string) => void,
  ): Promise<string> {
    const { image } = task.container;
    const { prefersLocalImages, imagePeers: peers, imageSource } = this.#options;
    const tag = localTagOf(image);
    const presentId = await this.#findId(image, signal);
    const isPresent = presentId !== undefined;
    const hasRegistry = !image.startsWith(`${BUILT_HOST}/`);
    if (isPresent && (prefersLocalImages || image.includes('@') || !hasRegistry)) return image;
    if (!hasRegistry && tag !== image)
      throw new EngineError(
        0,
        `${image} is not the whole name of a built image, whose tag has 64 digits: use the name that 'shoal image push' or 'shoal service inspect' prints`,
      );
    if (tag !== undefined && tag !== image && (await this.#has(tag, signal))) return tag;
    signal.throwIfAborted();
    onPull?.();
    if (imageSource !== undefined && hasRegistry) {
      const copied = await imageSource.copy(image);
      signal.throwIfAborted();
      if (copied !== undefined) return copied;
    }
    if (tag === undefined || peers === undefined) {
      await this.#awaitPull(task, presentId, signal);
      return image;
    }
    const pullPinned = async (end: AbortSignal) => {
      await this.#awaitPull(task, undefined, end);
      peers.afterPull(image, task.registryAuth);
    };
    const pull = tag === image ? undefined : pullPinned;
    let failure = '';
    try {
      if (pull && !peers.sharesPulls) return await pull(signal).then(() => image);
    } catch (error) {
      if (!(error instanceof EngineError) || error.isUnavailable) throw error;
      failure = `${error.message}; `;
    }
    try {
      const onProgress = (progress: string) => onPull?.(progress);
      await peers.obtain({ image, signal, onProgress, pull: failure ? undefined : pull });
    } catch (error) {
      signal.throwIfAborted();
      // The task must wait if the engine was unreachable during the transfer. If it is unreachable now, `#has` throws.
      if (error instanceof EngineError && error.isUnavailable) throw error;
      if (!(await this.#has(tag, signal))) throw new EngineError(0, failure + errorMessage(error));
    }
    return (await this.#has(image, signal)) ? image : tag;
  }

  async #awaitPull(
    task: RuntimeTask,
    presentId: string | undefined,
    signal: AbortSignal,
  ): Promise<void> {
    const isPresent = presentId !== undefined;
    const { image } = task.container;
    signal.throwIfAborted();
    const pull = this.#pull(task, presentId);
    pull.hold(signal);
    const waited = new AbortController();
    const ending = AbortSignal.any([signal, waited.signal]);
    try {
      await Promise.race([pull.done, giveUp(pull, isPresent ? task.restart : undefined, ending)]);
    } catch (error) {
      signal.throwIfAborted();
      if (!isPresent) throw this.#explainFailure(image, error);
      const detail = { task: task.id, image, reason: errorMessage(error) };
      this.#log.info(detail, 'using the local image');
    } finally {
      waited.abort();
    }
  }

  #explainFailure(image: string, error: unknown): unknown {
    const remedy = this.#options.imageSource?.explainMissing(image);
    if (remedy === undefined || !(error instanceof EngineError) || error.isUnavailable)
      return error;
    return new EngineError(error.status, `${remedy} (${error.message})`);
  }

  close(): void {
    for (const pull of this.#pulls.values()) pull.cancel();
  }

  /** Creates the image of the sandboxes if it is missing. @throws EngineError */
  ensureSandbox(): Promise<void> {
    // containerd's store refuses the second of two imports that run at once.
    this.#sandboxImport ??= this.#importSandbox().finally(() => {
      this.#sandboxImport = undefined;
    });
    return this.#sandboxImport;
  }

  async #importSandbox(): Promise<void> {
    const signal = new AbortController().signal;
    if (await this.#has(SANDBOX_IMAGE, signal)) return;
    const architecture: PauseArchitecture = process.arch === 'arm64' ? 'arm64' : 'x64';
    await this.#client.act({
      method: 'POST',
      path: '/images/create',
      // Podman 4.3 ignores the parameter `tag`.
      query: { fromSrc: '-', repo: SANDBOX_IMAGE, changes: 'ENTRYPOINT ["/pause"]' },
      headers: { 'content-type': 'application/x-tar' },
      bytes: encodeTar([{ name: 'pause', mode: 0o755, content: pauseProgram(architecture) }]),
    });
  }

  async #has(image: string, signal: AbortSignal): Promise<boolean> {
    return (await this.#findId(image, signal)) !== undefined;
  }

  async #findId(image: string, signal?: AbortSignal): Promise<string | undefined> {
    const path = `/images/${encodeURI(image)}/json`;
    const call = { path, ...(signal && { signal }) };
    return (await this.#client.call(idJson, call).catch(ignoreMissing))?.Id;
  }

  async #reportPull(image: string, previousId: string | undefined): Promise<void> {
    const { imagePeers: peers } = this.#options;
    if (peers?.onNewImage === undefined) return;
    const id = await this.#findId(image);
    if (id && id !== previousId) peers.onNewImage({ image, id, previousId });
  }

  /** Tasks of another revision do not share a pull: the tag may have moved since it began. */
  #pull(
    { container: { image }, registryAuth: auth, revision }: RuntimeTask,
    presentId: string | undefined,
  ): Pull {
    const isPresent = presentId !== undefined;
    const key = JSON.stringify([image, auth, revision, isPresent]);
    const running = this.#pulls.get(key);
    if (running?.isCancelled === false) return running;
    const { answerMs, stallMs, missingMs } = this.#limits;
    const limits = isPresent
      ? { answerMsMax: answerMs, stallMsMax: stallMs }
      : { answerMsMax: PULL_MS_MAX, stallMsMax: missingMs };
    const pull = new Pull(this.#client, { image, auth, ...limits }, () =>
      Math.max(this.#endedProgressMs, ...[...this.#pulls.values()].map((one) => one.progressAtMs)),
    );
    this.#pulls.set(key, pull);
    const forget = () => {
      this.#endedProgressMs = Math.max(this.#endedProgressMs, pull.progressAtMs);
      if (this.#pulls.get(key) === pull) this.#pulls.delete(key);
    };
    pull.done.then(forget, forget);
    // The waiting tasks report a failed pull.
    pull.done.then(() => this.#reportPull(image, presentId)).catch(() => {});
    return pull;
  }
}

/** Rejects when a task is to wait no longer for a pull: when `signal` aborts, or its restart is due. */
async function giveUp(
  pull: Pull,
  restart: RuntimeTask['restart'],
  signal: AbortSignal,
): Promise<never> {
  const spareMs = restart === undefined ? 2 * PULL_MS_MAX : restart.dueInMs - CREATION_MS;
  // Where the task has not run before, the local image may be older than that of the crashed task.
  await delay(Math.max(spareMs, restart?.hasRunHere ? 0 : RESTART_WAIT_MS), undefined, { signal });
  while (restart?.hasRunHere === false && performance.now() - pull.progressAtMs < RESTART_WAIT_MS)
    await delay(POLL_MS, undefined, { signal });
  throw new Error('the restart of a task is due');
}
