import { errorMessage } from '../../../base/error.ts';
import type { Logger } from '../../../base/logger.ts';
import { writeReason } from '../../../model/task-reasons.ts';
import { type ByteCount, formatProgress, LayerProgress } from './download-progress.ts';
import { type EngineClient, EngineError } from './engine-client.ts';
import { Pull, type PullProgress, type PullRequest, TransientPullError } from './pull.ts';

/** Some bytes of the image have arrived, now or earlier, and the link or the registry has failed since. */
export class DownloadInterrupted extends EngineError {
  /** When this attempt last received bytes, on the clock of `performance.now`. Negative infinity if it got none. */
  readonly receivedAtMs: number;

  constructor(message: string, receivedAtMs: number) {
    super(0, message);
    this.receivedAtMs = receivedAtMs;
  }
}

export interface ResumeOrder {
  readonly image: string;
  readonly auth: string | undefined;
  readonly signal: AbortSignal;
  /** The ids of the layers that the engine has begun to pull. They identify the image and its variant. */
  layerIds(): readonly string[];
  /** Called when the registry has described the image, before any layer is requested. */
  onTakeover(): void;
  /** Called when bytes of a layer have arrived. */
  onBytes(count: ByteCount): void;
}

/** Downloads layers to the node's own disk, where they survive any interruption. */
export interface Resumer {
  /** Returns whether a download of the image has received bytes and has not ended, also under an earlier agent. */
  isUnfinished(image: string): boolean;
  /** Best effort. */
  setUnfinished(image: string, isUnfinished: boolean): Promise<void>;
  /**
   * Resolves when the engine has the image, a pinned one under the name of `localTagOf`.
   *
   * @throws TransientPullError if a transfer breaks off; EngineError if the image cannot be pulled at all; any other
   * error if the engine may still succeed.
   */
  resume(order: ResumeOrder): Promise<void>;
}

export interface DownloadRequest extends PullRequest {
  readonly reportMs: number;
  readonly lingerMs: number;
  readonly wasInterrupted: boolean;
}

export interface DownloadParts {
  readonly client: EngineClient;
  readonly resumer: Resumer | undefined;
  readonly log: Logger;
  /** Another download has the engine pull the same image. */
  readonly isEnginePulling: boolean;
  /** Returns when any download of this engine last made progress. */
  lastProgressMs(): number;
}

/**
 * Makes one attempt to get an image from its registry, for all tasks that wait for it.
 *
 * Every attempt begins in the engine, which knows its mirrors, credentials and signature policy, and whose errors are
 * authoritative. But an engine discards the bytes of a failed pull. So if an earlier attempt was interrupted, the resumer
 * takes over as soon as the engine has accepted the image and names a layer. If the resumer cannot, the engine goes on.
 */
export class Download {
  readonly image: string;
  /** Rejects with DownloadInterrupted, another EngineError, or the reason of the cancellation. */
  readonly done: Promise<void>;
  readonly #request: DownloadRequest;
  readonly #parts: DownloadParts;
  readonly #ending = new AbortController();
  readonly #listeners = new Set<(progress: string) => void>();
  /** Bytes had arrived before this attempt. */
  readonly #isContinuation: boolean;
  #isInEngine = true;
  #progressAtMs = Number.NEGATIVE_INFINITY;
  #receivedAtMs = Number.NEGATIVE_INFINITY;
  /** The next report; cleared once it is sent. */
  #pending: string | undefined;
  #marked: Promise<void> | undefined;
  #users = 0;
  #lingering: NodeJS.Timeout | undefined;

  constructor(request: DownloadRequest, parts: DownloadParts) {
    this.image = request.image;
    this.#request = request;
    this.#parts = parts;
    this.#isContinuation =
      request.wasInterrupted || (parts.resumer?.isUnfinished(request.image) ?? false);
    const reports = setInterval(() => this.#report(), request.reportMs);
    this.done = this.#run().finally(() => {
      clearInterval(reports);
      clearTimeout(this.#lingering);
    });
  }

  get progressAtMs(): number {
    return this.#progressAtMs;
  }

  get isInEngine(): boolean {
    return this.#isInEngine && this.#hasReceived;
  }

  get isCancelled(): boolean {
    return this.#ending.signal.aborted;
  }

  get #hasReceived(): boolean {
    return Number.isFinite(this.#receivedAtMs);
  }

  /** Keeps the download going until it ends or `signal` aborts. One that has received bytes lingers after its last user. */
  hold(signal: AbortSignal): void {
    this.#users += 1;
    clearTimeout(this.#lingering);
    const release = () => {
      if (--this.#users > 0) return;
      if (!this.#hasReceived) return this.cancel();
      this.#lingering = setTimeout(() => this.cancel(), this.#request.lingerMs);
    };
    signal.addEventListener('abort', release, { once: true });
    const forget = () => signal.removeEventListener('abort', release);
    this.done.then(forget, forget);
  }

  /** @returns A function that ends the reports. */
  watch(onProgress: (progress: string) => void): () => void {
    this.#listeners.add(onProgress);
    return () => this.#listeners.delete(onProgress);
  }

  cancel(): void {
    this.#ending.abort();
  }

  async #run(): Promise<void> {
    try {
      if (!(await this.#pull(this.#parts.resumer))) await this.#pull(undefined);
    } catch (error) {
      this.#ending.signal.throwIfAborted();
      const hasBegun = this.#hasReceived || this.#isContinuation;
      const isTransient = error instanceof TransientPullError;
      const isEngineLost = error instanceof EngineError && error.isUnavailable;
      await this.#mark(hasBegun && (isTransient || isEngineLost));
      throw hasBegun && isTransient
        ? new DownloadInterrupted(error.message, this.#receivedAtMs)
        : error;
    }
    await this.#mark(false);
  }

  /** @returns False if the resumer has cancelled the engine's pull, and then could not replace it. */
  async #pull(resumer: Resumer | undefined): Promise<boolean> {
    const { client, lastProgressMs, isEnginePulling, log } = this.#parts;
    const { image, auth } = this.#request;
    const layers = new LayerProgress();
    const resuming = new AbortController();
    let takeover: Promise<unknown> | undefined;
    let isDeciding = false;
    const takeOver = async (by: Resumer) => {
      isDeciding = true;
      try {
        await by.resume({
          image,
          auth,
          signal: AbortSignal.any([resuming.signal, this.#ending.signal]),
          layerIds: () => layers.ids,
          onTakeover: () => {
            this.#isInEngine = false;
            pull.cancel();
          },
          onBytes: (count) => this.#onBytes(count),
        });
        return undefined;
      } catch (error) {
        if (!(error instanceof EngineError || resuming.signal.aborted || this.isCancelled))
          log.info({ image, reason: errorMessage(error) }, 'image download left to the engine');
        return error;
      } finally {
        isDeciding = false;
      }
    };
    const onProgress = (progress: PullProgress) => {
      this.#progressAtMs = pull.progressAtMs;
      const change = layers.update(progress);
      const hasNothingToLose = change === 'restarted' || (this.#isContinuation && !isEnginePulling);
      if (resumer && hasNothingToLose && layers.ids.length > 0) takeover ??= takeOver(resumer);
      // The bytes of a pull that is about to be replaced are no progress.
      if (change === 'advanced' && !isDeciding) this.#onBytes(layers.count);
      if (progress.status.startsWith('Retrying') && this.#hasReceived)
        this.#pending = writeReason('imageInterrupted');
    };
    this.#isInEngine = true;
    const watcher = { lastProgressMs, onProgress };
    const pull: Pull = new Pull(client, this.#request, watcher, this.#ending.signal);
    try {
      await pull.done;
      return true;
    } catch (error) {
      if (this.#isInEngine) throw error;
      const failure = await takeover;
      this.#ending.signal.throwIfAborted();
      if (failure instanceof EngineError) throw failure;
      return failure === undefined;
    } finally {
      resuming.abort();
    }
  }

  #onBytes(count: ByteCount): void {
    this.#progressAtMs = this.#receivedAtMs = performance.now();
    this.#pending = formatProgress(count);
  }

  /** A short pull ends before its first report, and so writes neither a message nor a mark. */
  #report(): void {
    const progress = this.#pending;
    this.#pending = undefined;
    if (progress === undefined) return;
    this.#marked ??= this.#parts.resumer?.setUnfinished(this.image, true);
    for (const listener of this.#listeners) listener(progress);
  }

  async #mark(isUnfinished: boolean): Promise<void> {
    this.#pending = undefined;
    await this.#marked;
    if (isUnfinished || this.#marked !== undefined || this.#isContinuation)
      await this.#parts.resumer?.setUnfinished(this.image, isUnfinished);
  }
}
