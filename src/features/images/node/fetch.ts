import { setTimeout as delay } from 'node:timers/promises';
import { ApiError } from '../../../api/index.ts';
import { backoffMs, withJitter } from '../../../base/backoff.ts';
import { errorMessage } from '../../../base/error.ts';
import { ScopedAbortController } from '../../../base/io/abort-with.ts';
import type { WorkSlots } from '../../../base/io/work-slots.ts';
import type { DiskThreshold } from '../../../model/disk-space.ts';
import { CONFIG_BYTES_MAX, parseBuiltImage } from '../../../model/images.ts';
import { writeReason } from '../../../model/task-reasons.ts';
import { DownloadInterrupted, EngineError, type ImageOrder } from '../../../runtime/index.ts';
import {
  chooseConfig,
  chooseTurn,
  type ImagePeer,
  type PeerOffer,
  rankSources,
} from '../core/choices.ts';
import type { ManifestChain } from '../wire/manifests.ts';
import {
  BYTES_HEADER,
  type ImageSources,
  manifestsAnswer,
  type Offer,
  offerAnswer,
  PEER_PATHS,
  STATUS_LATER,
} from '../wire/protocol.ts';
import type { ImageAuthority } from './authority.ts';
import { DiskFull, WrongContent } from './blob-store.ts';
import type { DownloadMarks } from './download-marks.ts';
import type { LocalImages, NeedBlob } from './local-images.ts';
import type { ManifestStore } from './manifest-store.ts';
import { askUntilDone, decodeBlob, type ImageSwarm, PeerError, request } from './swarm.ts';

/** A node is no longer asked after this many failures without progress. */
const FAILURES_MAX = 3;
/** The search goes on for this many rounds without a source while a node that might be one does not answer. */
const EMPTY_ROUNDS_MAX = 6;
/** A node waits this long for busy sources, and for its turn while no node of its site is fetching. */
const WAIT_MS_MAX = 3_600_000;
const PAUSE_FACTOR_MAX = 32;
const REASONS_MAX = 3;

/** A worker responds with 503 while it cannot ask a manager for permission to send. */
const isTransient = ({ status }: PeerError) => status === 0 || status === 503;
const isEngineLost = (error: unknown) => error instanceof EngineError && error.isUnavailable;

export interface FetchParts {
  readonly swarm: ImageSwarm;
  readonly local: LocalImages;
  readonly authority: ImageAuthority;
  readonly manifestStore: ManifestStore;
  readonly marks: DownloadMarks;
  readonly slots: WorkSlots;
  /** Tells whether the filesystem of the engine's images is below a threshold. False if it cannot be measured. */
  isEngineShort(threshold: DiskThreshold): Promise<boolean>;
}

interface Failure {
  readonly count: number;
  readonly reason: string;
  /** The node has not refused or sent wrong content: the connection has failed. */
  readonly isTransient: boolean;
}

/** A node calls `pull` if its site lacks the image, before it asks nodes elsewhere. */
export interface FetchOrder extends Pick<ImageOrder, 'image' | 'pull' | 'interruption'> {
  /** A replica holder wants the image in its store, and needs no engine. */
  readonly target: 'engine' | 'store';
  /** Only a task waits out an interruption. Background copies fail, so that they are reported, and are retried later. */
  readonly isForTask: boolean;
}

/**
 * One in-progress download of an image from other nodes. Once bytes of a layer have arrived, it goes on without a time
 * limit for as long as a possible source is unreachable.
 */
export class Fetch {
  #progress = writeReason('imageSought');
  readonly #parts: FetchParts;
  readonly #order: FetchOrder;
  readonly #signal: AbortSignal;
  readonly #failures = new Map<string, Failure>();
  #state: Offer['state'] = 'none';
  #platform: string | undefined;
  #pull: FetchOrder['pull'];
  #diskError: Error | undefined;
  #pullError: Error | undefined;
  /** The doubt says why the nodes that have the image are not believed. */
  #doubt: string | undefined;
  /** A node or a manager did not answer in this round. */
  #isIncomplete = false;
  #waitsUntilMs = performance.now() + WAIT_MS_MAX;
  #receivedBytes = 0;
  /** Bytes of a layer have arrived, possibly under an earlier agent or at another node of the site. */
  #hasBegun: boolean;
  /** The task's message during an interruption; cleared when further bytes arrive. */
  #interruption: string | undefined;
  /** The registry has put the pull off before it began, so there is no download to mark. */
  #isPullDeferred: boolean;
  #skipsPull: boolean;
  #marked: Promise<void> | undefined;

  constructor(parts: FetchParts, order: FetchOrder, signal: AbortSignal) {
    this.#parts = parts;
    this.#order = order;
    this.#signal = signal;
    this.#pull = order.pull;
    this.#skipsPull = order.interruption !== undefined;
    this.#hasBegun = this.#skipsPull || (order.isForTask && parts.marks.isUnfinished(order.image));
    this.#isPullDeferred = order.interruption?.history.hasBegun === false;
    this.#interruption = order.interruption?.progress;
  }

  /** The message stays the same during an interruption, because clients take any change for progress. */
  get progress(): string {
    return this.#interruption ?? this.#progress;
  }

  /** The other nodes of the site see this. A node of another platform needs another image. */
  stateFor(platform: string | undefined): Offer['state'] {
    return platform === this.#platform ? this.#state : 'none';
  }

  /** @throws Error if no node can supply the image, or this node's disk or engine fails. */
  async run(): Promise<void> {
    const { image, isForTask } = this.#order;
    let isUnfinished = false;
    try {
      await this.#run();
    } catch (error) {
      isUnfinished = this.#signal.aborted || isEngineLost(error);
      throw error;
    } finally {
      await this.#marked;
      if (isForTask && !isUnfinished) await this.#parts.marks.setUnfinished(image, false);
    }
  }

  async #run(): Promise<void> {
    const { image, target } = this.#order;
    const built = parseBuiltImage(image);
    if (built !== undefined && (await this.#install(built, undefined))) return;
    if (target === 'engine') this.#platform = await this.#parts.local.requireEngine().platform();
    for (let round = 0, emptyRounds = 0; ; round++) {
      this.#isIncomplete = false;
      const bytesBefore = this.#receivedBytes;
      const found = await this.#search();
      if (found === 'pulled') return;
      for (const { peer } of found?.sources ?? [])
        if (found && (await this.#install(found.config, peer))) return;
      if (this.#receivedBytes > bytesBefore) [round, emptyRounds] = [0, 0];
      if (found === undefined && this.#mayResume()) {
        await this.#awaitResumption(backoffMs(this.#pauseMs, round));
        continue;
      }
      const mayGoOn =
        found !== undefined || (this.#isIncomplete && ++emptyRounds < EMPTY_ROUNDS_MAX);
      if (!mayGoOn || performance.now() > this.#waitsUntilMs)
        throw this.#diskError ?? this.#notFound();
      await this.#pause(backoffMs(this.#pauseMs, round));
    }
  }

  #mayResume(): boolean {
    if (!this.#hasBegun) return false;
    // A pull that is still there was interrupted.
    if (this.#pull !== undefined) return true;
    const isLinkDown = this.#failures.values().some(({ isTransient }) => isTransient);
    return this.#diskError === undefined && (this.#isIncomplete || isLinkDown);
  }

  async #awaitResumption(pauseMs: number): Promise<void> {
    this.#interruption ??= writeReason('imageInterrupted');
    for (const [id, { isTransient }] of this.#failures) if (isTransient) this.#failures.delete(id);
    if (!this.#isPullDeferred || this.#marked !== undefined)
      await this.#parts.marks.setUnfinished(this.#order.image, true);
    // A pull has its own backoff.
    if (this.#pull === undefined) await this.#pause(pauseMs);
    this.#waitsUntilMs = performance.now() + WAIT_MS_MAX;
  }

  async #search(): Promise<{ config: string; sources: PeerOffer[] } | 'pulled' | undefined> {
    // A node whose task is newer than this list knows of this node, and must see its claim.
    if (this.#state === 'none') this.#state = 'claiming';
    const list = await this.#list();
    const peers = this.#parts.swarm.peers();
    const among = (ids: readonly string[], isNear: boolean) =>
      peers.filter((peer) => ids.includes(peer.id) && peer.isNear === isNear);
    // After an outage, a manager may be reachable before the node that has the image.
    if (this.#hasBegun && list.holders.some((id) => !peers.some((peer) => peer.id === id)))
      this.#isIncomplete = true;
    const all = [...list.holders, ...list.rivals, ...list.others];
    const farManagers = among(list.holders, false).filter(({ isManager }) => isManager);
    let ofManagers: Promise<PeerOffer[]> | undefined;
    const askManagers = () => (ofManagers ??= this.#offers(farManagers));
    let near = await this.#offers(among(list.holders, true));
    let asked = among(all, true);
    for (let round = 0, wasClaiming = false; ; round++) {
      // The download is the site's. If this node gets the turn during an outage, it must wait too.
      if (near.some(({ hasBegun }) => hasBegun)) this.#markBegun();
      const found = await this.#choose(near, askManagers);
      if (found?.sources[0]?.peer.isNear) {
        this.#state = 'none';
        return found;
      }
      const hasTurn = this.#state === 'fetching' || this.#order.target === 'store';
      if ((hasTurn && round > 0) || performance.now() > this.#waitsUntilMs) break;
      if (!hasTurn) this.#state = chooseTurn(this.#parts.swarm.self(), wasClaiming, near);
      if (this.#state === 'fetching' && round > 0) break;
      const first = near.find(({ state }) => state === 'fetching');
      if (first) {
        this.#progress = writeReason('imageAwaited', { node: first.peer.hostname });
        // That node stops by itself unless its download has begun.
        this.#waitsUntilMs = performance.now() + WAIT_MS_MAX;
      }
      if (round > 0) await this.#pause(this.#pauseMs * Math.min(round, 4));
      wasClaiming = this.#state === 'claiming';
      near = await this.#offers(asked);
      // A node that is gone would delay each round.
      asked = near.map(({ peer }) => peer);
    }
    if (await this.#pullOnce()) return 'pulled';
    const far = await this.#offers(among(all, false));
    return this.#choose([...near, ...far], async () => []);
  }

  async #list(): Promise<ImageSources> {
    try {
      return await this.#parts.authority.sources(this.#order.image);
    } catch (error) {
      if (!(error instanceof PeerError || error instanceof ApiError)) throw error;
      this.#doubt = error.message;
      this.#isIncomplete = !(error instanceof PeerError && error.status === 404);
      return { holders: [], rivals: [], others: [] };
    }
  }

  async #pullOnce(): Promise<boolean> {
    const pull = this.#pull;
    if (pull === undefined) return false;
    if (this.#skipsPull) {
      this.#skipsPull = false;
      return false;
    }
    this.#progress = writeReason('imagePulling');
    try {
      await pull(this.#signal, (progress) => {
        this.#progress = progress;
        this.#interruption = undefined;
      });
      return true;
    } catch (error) {
      this.#signal.throwIfAborted();
      if (isEngineLost(error)) throw error;
      const isInterrupted = error instanceof DownloadInterrupted;
      this.#interruption = isInterrupted ? error.progress : undefined;
      this.#isPullDeferred = isInterrupted && !error.history.hasBegun;
      // After a definite error of the registry, only a transfer from a node is worth waiting for.
      this.#hasBegun = isInterrupted || this.#marked !== undefined;
      if (isInterrupted) return false;
      this.#pull = undefined;
      this.#pullError = error as Error;
      return false;
    }
  }

  /** @param askManagers Asks those that are not among the offers. */
  async #choose(offers: readonly PeerOffer[], askManagers: () => Promise<PeerOffer[]>) {
    if (!offers.some(({ state }) => state === 'has')) return undefined;
    const built = parseBuiltImage(this.#order.image);
    for (const config of built ? [built] : await this.#findConfigs(offers, askManagers)) {
      const sources = rankSources(offers, config);
      if (sources.length > 0) return { config, sources };
    }
    return undefined;
  }

  /** Resolves a registry's digest from its manifests, or else from the records of the managers' engines. */
  async #findConfigs(
    offers: readonly PeerOffer[],
    askManagers: () => Promise<PeerOffer[]>,
  ): Promise<readonly string[]> {
    const names = (some: readonly PeerOffer[]) =>
      some.flatMap(({ state, peer }) => (state === 'has' ? peer.hostname : [])).join(', ');
    const chain =
      (await this.#parts.manifestStore.read(this.#order.image, this.#platform ?? '')) ??
      (await this.#askForChain(offers)) ??
      (await this.#askForChain(await askManagers()));
    if (chain !== undefined) {
      if (chain.configs.every((config) => rankSources(offers, config).length === 0))
        this.#doubt = `the image on ${names(offers)} does not match its digest`;
      else this.#doubt = undefined;
      return chain.configs;
    }
    let managers = [...offers, ...(await askManagers())].filter(
      ({ state, peer }) => state === 'has' && peer.isManager,
    );
    const [first] = managers;
    if (first !== undefined && managers.every(({ config }) => config === undefined))
      managers = await this.#offers([first.peer], true);
    const config = chooseConfig(managers);
    if (config === undefined && managers.length > 1)
      this.#doubt = `${names(managers)} have different images under this digest`;
    else if (first === undefined)
      this.#doubt = `the image is on ${names(offers)}, but no node has its manifest and no manager has the image`;
    return config === undefined ? [] : [config];
  }

  async #askForChain(offers: readonly PeerOffer[]): Promise<ManifestChain | undefined> {
    const { swarm, manifestStore } = this.#parts;
    const json = { image: this.#order.image, platform: this.#platform ?? '' };
    for (const { peer, hasManifests } of offers) {
      if (!hasManifests || this.#hasFailed(peer)) continue;
      try {
        const call = { nodeId: peer.id, path: PEER_PATHS.manifests, json };
        const { manifests } = await askUntilDone(swarm, call, manifestsAnswer, this.#signal);
        const chain = await manifestStore.accept(json.image, json.platform, manifests);
        if (chain !== undefined) return chain;
        swarm.log.warn({ image: json.image, from: peer.hostname }, 'wrong image manifests refused');
        this.#fail(peer, 'its manifests do not match the digest', FAILURES_MAX);
      } catch (error) {
        if (!(error instanceof PeerError)) throw error;
        this.#isIncomplete = true;
        this.#fail(peer, error.message, 1, isTransient(error));
      }
    }
    return undefined;
  }

  async #offers(peers: readonly ImagePeer[], needsConfig = false): Promise<PeerOffer[]> {
    const { swarm } = this.#parts;
    const json = { image: this.#order.image, platform: this.#platform, needsConfig };
    const offers = peers
      .filter((peer) => !this.#hasFailed(peer))
      .map(async (peer) => {
        const startedMs = performance.now();
        const call = { nodeId: peer.id, path: PEER_PATHS.offer, json };
        try {
          const offer = await askUntilDone(swarm, call, offerAnswer, this.#signal);
          return [{ ...offer, peer, tookMs: performance.now() - startedMs }];
        } catch (error) {
          if (!(error instanceof PeerError)) throw error;
          this.#isIncomplete = true;
          // The node is asked again in the next round, because its agent may be restarting.
          this.#fail(peer, error.message, 0);
          return [];
        }
      });
    return (await Promise.all(offers)).flat();
  }

  /** @returns Whether the node has the image now. Without a peer, it uses only what it has itself. */
  async #install(config: string, peer: ImagePeer | undefined): Promise<boolean> {
    const { local, swarm } = this.#parts;
    const { image, target } = this.#order;
    const need: NeedBlob = async (digest, place) => {
      if (peer === undefined) throw new PeerError(0, 'no source');
      const download = () => this.#parts.slots.run(() => this.#download(peer, digest, place));
      // If a resumed blob is wrong, only a transfer from its start shows who is at fault.
      await download().catch((error) =>
        error instanceof WrongContent && !error.isSendersFault ? download() : Promise.reject(error),
      );
      if (place && place.layer === place.layers) this.#progress = writeReason('imageLoading');
    };
    const bytesBefore = this.#receivedBytes;
    try {
      if (target === 'store') await local.keep(image, config, need);
      else await local.load(image, config, need, this.#signal);
      if (peer)
        swarm.log.info({ image, from: peer.hostname, bytes: this.#receivedBytes }, 'image fetched');
      return true;
    } catch (error) {
      // The peer's size is not verified, so a full disk does not end the search.
      if (error instanceof DiskFull) this.#diskError = error;
      else if (!(error instanceof PeerError || error instanceof WrongContent)) throw error;
      if (peer === undefined) return false;
      const { hostname } = peer;
      if (error instanceof PeerError && error.status === STATUS_LATER) {
        this.#progress = writeReason('imageQueued', { node: hostname });
        return false;
      }
      swarm.log.warn({ image, from: hostname, error: error.message }, 'image transfer failed');
      const weight = this.#receivedBytes > bytesBefore ? 0 : 1;
      if (error instanceof PeerError) this.#fail(peer, error.message, weight, isTransient(error));
      else this.#fail(peer, error.message, FAILURES_MAX);
      return false;
    }
  }

  /** @throws PeerError, WrongContent, and the errors of the disk. */
  async #download(peer: ImagePeer, digest: string, place: Parameters<NeedBlob>[1]): Promise<void> {
    const { swarm, local } = this.#parts;
    // Within a site, compression would take longer than the transfer.
    const encoding = peer.isNear ? undefined : 'gzip';
    using done = new ScopedAbortController();
    const signal = AbortSignal.any([this.#signal, done.signal]);
    await local.store.receive(digest, async (offset) => {
      const json = { image: this.#order.image, digest, offset, encoding };
      const call = { nodeId: peer.id, path: PEER_PATHS.content, json };
      const { response, chunks } = await request(swarm, call, signal);
      const bytes = Number(response.headers[BYTES_HEADER]);
      if (!Number.isSafeInteger(bytes) || (place === undefined && bytes > CONFIG_BYTES_MAX))
        throw new WrongContent(digest, true);
      const show = (have: number) => {
        const part = place && `: layer ${place.layer} of ${place.layers}`;
        const amount = `${(have / 1e6).toFixed(1)} of ${(bytes / 1e6).toFixed(1)} MB`;
        if (place) {
          this.#markBegun();
          this.#interruption = undefined;
        }
        this.#progress = writeReason('imageFetching', {
          source: part ? `${peer.hostname}${part}, ${amount}` : peer.hostname,
        });
      };
      const decoded = decodeBlob(chunks, encoding, swarm.throttle);
      return { bytes, offset, chunks: this.#count(decoded, offset, bytes, show) };
    });
  }

  #markBegun(): void {
    const { image, isForTask } = this.#order;
    if (!isForTask) return;
    this.#hasBegun = true;
    this.#marked ??= this.#parts.marks.setUnfinished(image, true);
  }

  async *#count(
    chunks: AsyncIterable<Buffer>,
    offset: number,
    bytes: number,
    show: (have: number) => void,
  ): AsyncGenerator<Buffer> {
    let have = offset;
    try {
      for await (const chunk of chunks) {
        have += chunk.length;
        this.#receivedBytes += chunk.length;
        this.#waitsUntilMs = performance.now() + WAIT_MS_MAX;
        show(have);
        yield chunk;
      }
    } catch (error) {
      this.#signal.throwIfAborted();
      throw new PeerError(0, `the transfer broke off: ${errorMessage(error)}`);
    }
    if (have < bytes) throw new PeerError(0, 'the transfer ended early');
  }

  #hasFailed({ id }: ImagePeer): boolean {
    return (this.#failures.get(id)?.count ?? 0) >= FAILURES_MAX;
  }

  #fail({ id, hostname }: ImagePeer, reason: string, weight: number, isTransient = false): void {
    const count = (this.#failures.get(id)?.count ?? 0) + weight;
    this.#failures.set(id, { count, reason: `${hostname}: ${reason}`, isTransient });
  }

  get #pauseMs(): number {
    return this.#parts.swarm.times.pauseMs;
  }

  #pause(wantedMs: number): Promise<void> {
    const ms = Math.min(wantedMs, this.#pauseMs * PAUSE_FACTOR_MAX);
    return delay(withJitter(ms, Math.random()), undefined, { signal: this.#signal });
  }

  #notFound(): Error {
    const { image } = this.#order;
    const failures = Array.from(this.#failures.values(), ({ reason }) => reason);
    const reasons = [...(this.#doubt ? [this.#doubt] : []), ...failures].slice(0, REASONS_MAX);
    const why = reasons.length === 0 ? '' : ` (${reasons.join('; ')})`;
    if (parseBuiltImage(image) !== undefined)
      return new Error(writeReason('builtImageLost', { why }));
    const text = writeReason('imageUnsupplied', { why });
    return new Error(this.#pullError ? `${this.#pullError.message}; ${text}` : text);
  }
}
