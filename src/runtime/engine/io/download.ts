import { errorMessage } from '../../../base/error.ts';
import type { Logger } from '../../../base/logger.ts';
import { classifyApiStatus } from '../../../model/registry-outcome.ts';
import { writeReason } from '../../../model/task-reasons.ts';
import { type ByteCount, formatProgress, LayerProgress } from './download-progress.ts';
import { type EngineClient, EngineError } from './engine-client.ts';
import { Pull, type PullProgress, type PullRequest, TransientPullError } from './pull.ts';
import { judgeFailure, type RegistryFault, type RegistryProbe } from './pull-verdict.ts';

/** A check of a tag whose image is on the node delays its task by at most this much. */
const TAG_CHECK_MS_MAX = 15_000;
/** The engine may reach a storage host that the agent cannot, so it gets an attempt this often whatever a probe finds. */
const ENGINE_RETRY_MS = 600_000;

/** What one attempt passes on to the next. */
export interface DownloadHistory {
  /** The engine has named layers of the image, so that exists. */
  readonly hasBegun: boolean;
  /** Counts the consecutive failures of the engine for which the registry showed no cause. */
  readonly unexplained: number;
  /** Set if the attempt has found the registry failing. */
  readonly fault?: RegistryFault | undefined;
  /** The registry's tag points to another image than the node's. */
  readonly hasTagMoved: boolean;
  /** The engine has accepted this image, so the resumer may go on without it. */
  readonly accepted?: { readonly digest: string; readonly layerIds: readonly string[] } | undefined;
  /** When the engine last began a pull, on the clock of `performance.now`. */
  readonly enginePullAtMs: number;
}

const NO_HISTORY: DownloadHistory = {
  hasBegun: false,
  unexplained: 0,
  hasTagMoved: false,
  enginePullAtMs: Number.NEGATIVE_INFINITY,
};

/** An attempt has failed, and nothing shows that the next one must fail too. */
export class DownloadInterrupted extends EngineError {
  /** When this attempt last received bytes, on the clock of `performance.now`. Negative infinity if it got none. */
  readonly receivedAtMs: number;
  readonly history: DownloadHistory;
  /** The message of a task that waits. */
  readonly progress: string;

  constructor(message: string, receivedAtMs: number, history = { ...NO_HISTORY, hasBegun: true }) {
    super(0, message);
    this.receivedAtMs = receivedAtMs;
    this.history = history;
    const { fault, hasBegun } = history;
    this.progress =
      hasBegun && !fault?.isResponse
        ? writeReason('imageInterrupted')
        : writeReason('imageDeferred', { why: fault?.reason ?? message });
  }
}

/** No registry has responded, and nothing shows that any has the image. */
export class RegistryUnreachable extends EngineError {}

export interface ResumeOrder {
  readonly image: string;
  readonly auth: string | undefined;
  readonly signal: AbortSignal;
  /** The ids of the layers that the engine has begun to pull. They identify the image and its variant. */
  layerIds(): readonly string[];
  /** If set, the resumer refuses any other image. */
  readonly digest?: string | undefined;
  /** Called when the registry has described the image, before any layer is requested. */
  onTakeover(digest: string): void;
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
  readonly history: DownloadHistory | undefined;
  /** The digests of the image that the node has under this tag. Absent if it has none. */
  readonly presentDigests: readonly string[] | undefined;
  /** A registry had the image when it was pinned, so one that is unreachable is worth waiting for. */
  readonly isExpected: boolean;
}

export interface DownloadParts {
  readonly client: EngineClient;
  readonly resumer: Resumer | undefined;
  readonly registry: RegistryProbe | undefined;
  readonly log: Logger;
  /** Another download has the engine pull the same image. */
  readonly isEnginePulling: boolean;
  /** Returns when any download of this engine last made progress. */
  lastProgressMs(): number;
}

/**
 * Makes one attempt to get an image from its registry, for all tasks that wait for it.
 *
 * A download begins in the engine, which knows its mirrors, credentials and signature policy. But an engine discards the
 * bytes of a failed pull. So if an earlier attempt was interrupted, the resumer takes over as soon as the engine has
 * accepted the image and names a layer. If the resumer cannot, the engine goes on.
 *
 * Each pull of an engine may count against the registry's quota, so there is none while the registry is known to fail,
 * for a tag that has not moved, or once the resumer has taken over.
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
  #history: DownloadHistory;
  /** The engine has named layers in this attempt, so it has got the manifests. */
  #hasNamedLayers = false;
  #tagCheck: 'same' | 'moved' | 'unknown' | undefined;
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
    this.#history = request.history ?? NO_HISTORY;
    this.#isContinuation =
      this.#history.hasBegun || (parts.resumer?.isUnfinished(request.image) ?? false);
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
    const { resumer } = this.#parts;
    try {
      if (!(await this.#isUpToDate())) {
        await this.#assertRegistryReady();
        if (!(await this.#resume()) && !(await this.#pull(resumer))) await this.#pull(undefined);
      }
    } catch (error) {
      this.#ending.signal.throwIfAborted();
      const isEngineLost = error instanceof EngineError && error.isUnavailable;
      const needsVerdict =
        error instanceof EngineError && !isEngineLost && !(error instanceof DownloadInterrupted);
      const failure = needsVerdict ? await this.#explain(error) : error;
      this.#ending.signal.throwIfAborted();
      await this.#mark(this.#hasBegun && (isEngineLost || failure instanceof DownloadInterrupted));
      throw failure;
    }
    await this.#mark(false);
  }

  get #hasBegun(): boolean {
    return this.#hasNamedLayers || this.#hasReceived || this.#isContinuation;
  }

  /** Docker checks a tag with HEAD by itself, but podman reads its manifest in each pull. */
  async #isUpToDate(): Promise<boolean> {
    const { client, registry } = this.#parts;
    const { presentDigests, history } = this.#request;
    if (presentDigests === undefined || history !== undefined || !registry) return false;
    if (!(await client.isPodman()) && !(await registry.isBackingOff(this.#request))) return false;
    return (await this.#checkTag()) === 'same';
  }

  async #checkTag(): Promise<'same' | 'moved' | 'unknown'> {
    const { image, auth, presentDigests } = this.#request;
    const signal = AbortSignal.any([this.#ending.signal, AbortSignal.timeout(TAG_CHECK_MS_MAX)]);
    const digest = await this.#parts.registry?.findDigest({ image, auth, signal });
    this.#tagCheck =
      digest === undefined ? 'unknown' : presentDigests?.includes(digest) ? 'same' : 'moved';
    this.#history = { ...this.#history, hasTagMoved: this.#tagCheck === 'moved' };
    return this.#tagCheck;
  }

  /** @throws DownloadInterrupted while the registry has asked for a pause, or is still failing. */
  async #assertRegistryReady(): Promise<void> {
    const { fault, enginePullAtMs } = this.#history;
    const wasFailing =
      fault?.failure === 'unavailable' && performance.now() - enginePullAtMs < ENGINE_RETRY_MS;
    if (!wasFailing && !(await this.#parts.registry?.isBackingOff(this.#request))) return;
    const found = await this.#probe(false);
    if (found?.failure === 'unavailable') throw this.#interrupt(found.reason, { fault: found });
  }

  async #probe(rereadsManifest: boolean): Promise<RegistryFault | undefined> {
    const { image, auth } = this.#request;
    const { registry } = this.#parts;
    if (registry === undefined) return { failure: 'unreachable', reason: '', isResponse: false };
    return registry.probe({ image, auth, rereadsManifest, signal: this.#ending.signal });
  }

  /** Decides whether a failure is final, and returns the error for the waiting tasks. */
  async #explain(error: EngineError): Promise<EngineError> {
    const { presentDigests, isExpected } = this.#request;
    const isOptional =
      presentDigests !== undefined && !this.#hasBegun && !this.#history.hasTagMoved;
    // The node's own image is used, unless the registry has a newer one.
    if (isOptional) {
      const hasRegistry = error.status === 0 || classifyApiStatus(error.status) === 'unavailable';
      const isWorthAsking = hasRegistry && !(error instanceof TransientPullError);
      if (!isWorthAsking || (this.#tagCheck ?? (await this.#checkTag())) !== 'moved') return error;
    }
    const verdict = await judgeFailure(
      {
        error,
        isInEngine: this.#isInEngine,
        hasNamedLayers: this.#hasNamedLayers,
        isExpected: isExpected || this.#hasBegun || this.#history.fault !== undefined,
        unexplained: this.#history.unexplained,
      },
      (rereadsManifest) => this.#probe(rereadsManifest),
    );
    if (verdict.kind === 'unreachable') return new RegistryUnreachable(error.status, error.message);
    if (verdict.kind === 'final') return error;
    return this.#interrupt(error.message, {
      fault: verdict.fault,
      unexplained: verdict.unexplained,
    });
  }

  #interrupt(message: string, news: Partial<DownloadHistory>): DownloadInterrupted {
    const history = { ...this.#history, hasBegun: this.#hasBegun, ...news };
    return new DownloadInterrupted(message, this.#receivedAtMs, history);
  }

  /** Continues an earlier takeover. @returns False if there was none, or the engine must decide again. */
  async #resume(): Promise<boolean> {
    const { accepted } = this.#history;
    const { resumer } = this.#parts;
    if (accepted === undefined || resumer === undefined) return false;
    this.#isInEngine = false;
    const failure = await this.#takeOver(resumer, {
      digest: accepted.digest,
      signal: this.#ending.signal,
      layerIds: () => accepted.layerIds,
      onTakeover() {},
    });
    if (failure instanceof EngineError) throw failure;
    this.#ending.signal.throwIfAborted();
    return failure === undefined;
  }

  /** @returns The resumer's error, if any. */
  async #takeOver(
    resumer: Resumer,
    order: Pick<ResumeOrder, 'digest' | 'signal' | 'layerIds' | 'onTakeover'>,
  ): Promise<unknown> {
    const { image, auth } = this.#request;
    try {
      await resumer.resume({ ...order, image, auth, onBytes: (count) => this.#onBytes(count) });
      return undefined;
    } catch (error) {
      return error;
    }
  }

  /** @returns False if the resumer has cancelled the engine's pull, and then could not replace it. */
  async #pull(resumer: Resumer | undefined): Promise<boolean> {
    const { client, lastProgressMs, isEnginePulling, log } = this.#parts;
    const { image } = this;
    const layers = new LayerProgress();
    const resuming = new AbortController();
    let takeover: Promise<unknown> | undefined;
    let isDeciding = false;
    const takeOver = async (by: Resumer) => {
      isDeciding = true;
      const failure = await this.#takeOver(by, {
        signal: AbortSignal.any([resuming.signal, this.#ending.signal]),
        layerIds: () => layers.ids,
        onTakeover: (digest) => {
          this.#isInEngine = false;
          this.#history = { ...this.#history, accepted: { digest, layerIds: layers.ids } };
          pull.cancel();
        },
      });
      isDeciding = false;
      if (
        failure &&
        !(failure instanceof EngineError || resuming.signal.aborted || this.isCancelled)
      )
        log.info({ image, reason: errorMessage(failure) }, 'image download left to the engine');
      return failure;
    };
    const onProgress = (progress: PullProgress) => {
      this.#progressAtMs = pull.progressAtMs;
      const change = layers.update(progress);
      this.#hasNamedLayers ||= layers.ids.length > 0;
      const hasNothingToLose = change === 'restarted' || (this.#isContinuation && !isEnginePulling);
      if (resumer && hasNothingToLose && layers.ids.length > 0) takeover ??= takeOver(resumer);
      // The bytes of a pull that is about to be replaced are no progress.
      if (change === 'advanced' && !isDeciding) this.#onBytes(layers.count);
      if (progress.status.startsWith('Retrying') && this.#hasReceived)
        this.#pending = writeReason('imageInterrupted');
    };
    this.#isInEngine = true;
    this.#hasNamedLayers = false;
    this.#history = { ...this.#history, enginePullAtMs: performance.now() };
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
