import * as z from 'zod';
import {
  type Call,
  json,
  longOperation,
  PEER_HEADER,
  PEER_ROLE_HEADER,
  type Reply,
  readBody,
} from '../../../api/index.ts';
import { untilAborted } from '../../../base/io/until-aborted.ts';
import { waitAtMost } from '../../../base/io/wait-at-most.ts';
import { watchPauses } from '../../../base/io/watch-pauses.ts';
import { WorkSlots } from '../../../base/io/work-slots.ts';
import type { Caller } from '../../../model/access.ts';
import {
  digestSchema,
  isBuiltImage,
  LAYERS_MAX,
  type MissingBlobs,
  parseBuiltImage,
} from '../../../model/images.ts';
import { notManager } from '../../../model/swarm-error.ts';
import type { EngineImages, ImageOrder } from '../../../runtime/index.ts';
import * as wire from '../wire/protocol.ts';
import { answerGrant, answerKept, answerSources, ImageAuthority } from './authority.ts';
import { BlobStore, type BlobStoreOptions } from './blob-store.ts';
import { ImageCollector } from './collector.ts';
import { DownloadMarks } from './download-marks.ts';
import { Fetch, type FetchOrder, type FetchParts } from './fetch.ts';
import { LocalImages } from './local-images.ts';
import { ManifestStore } from './manifest-store.ts';
import type { Registries } from './registries.ts';
import { RegistryDownloader } from './registry-download.ts';
import { ImageReplicator } from './replicator.ts';
import { ImageServer, LATER } from './server.ts';
import { SpareCopies } from './spare-copies.ts';
import { decodeBlob, type ImageSwarm } from './swarm.ts';

/** A node receives this many blobs from other nodes at a time. */
const DOWNLOADS_MAX = 2;
const DOWNLOAD_SLOT_MS = 3_600_000;
const SHOWN_MAX = 16_384;

const shownKey = ({ stacks }: Caller, digest: string) => `${stacks.join()} ${digest}`;

const missingRequest = z.object({ digests: z.array(digestSchema).max(LAYERS_MAX + 1) });
const builtRequest = z.object({
  image: z.string().refine(isBuiltImage, 'it is not the name of a built image'),
});

interface Job {
  readonly fetch: Fetch;
  readonly done: Promise<void>;
  readonly ending: AbortController;
  users: number;
}

export interface ExchangeOptions
  extends Omit<BlobStoreOptions, 'keptConfigs'>,
    Pick<FetchParts, 'isEngineShort'> {
  readonly ledgerPath: string;
  readonly manifestsFolder: string;
  readonly swarm: ImageSwarm;
  readonly registries: Registries;
  /** Returns `undefined` while no engine answers. */
  engine(): EngineImages | undefined;
}

/** Joins the parts that get, serve and keep images, and answers their routes. */
export class ImageExchange {
  readonly replicator: ImageReplicator;
  readonly collector: ImageCollector;
  readonly spares: SpareCopies;
  readonly downloader: RegistryDownloader;
  readonly #parts: FetchParts;
  readonly #server: ImageServer;
  readonly #closing = new AbortController();
  /** All tasks that need an image share one job. The key is the target and the image. */
  readonly #jobs = new Map<string, Job>();
  /** The blobs that deployers have named in uploads, oldest first. */
  readonly #shown = new Set<string>();

  constructor({
    swarm,
    engine,
    registries,
    manifestsFolder,
    ledgerPath,
    isEngineShort,
    ...disk
  }: ExchangeOptions) {
    const { signal } = this.#closing;
    const authority = new ImageAuthority(swarm, signal);
    const keptConfigs = async () =>
      (await authority.kept()).flatMap((image) => parseBuiltImage(image) ?? []);
    const local = new LocalImages(new BlobStore({ ...disk, keptConfigs }), engine, signal);
    const slots = new WorkSlots(DOWNLOADS_MAX, DOWNLOAD_SLOT_MS);
    const manifestStore = new ManifestStore(manifestsFolder, swarm, registries, signal);
    const marks = new DownloadMarks(disk.folder);
    this.#parts = { swarm, local, authority, manifestStore, marks, slots, isEngineShort };
    this.downloader = new RegistryDownloader(local, registries, swarm.times.answerMs);
    this.collector = new ImageCollector(this.#parts, ledgerPath);
    const sources = {
      fetch: (image: string) => this.#obtain({ image, signal, onProgress() {} }, false),
      pull: (image: string, auth: string) => this.#pull(image, auth),
    };
    this.spares = new SpareCopies(this.#parts, sources, signal);
    this.replicator = new ImageReplicator(this.#parts, (image) => this.#keep(image), signal);
    this.#server = new ImageServer(
      this.#parts,
      (image, platform) => this.#jobs.get(`engine ${image}`)?.fetch.stateFor(platform) ?? 'none',
    );
  }

  /** Resolves when the engine has the image. The job ends when its last task is cancelled. */
  obtain(order: ImageOrder): Promise<void> {
    return this.#obtain(order, true);
  }

  async #obtain({ signal, onProgress, ...order }: ImageOrder, isForTask: boolean): Promise<void> {
    const job = this.#join({ ...order, target: 'engine', isForTask });
    const timer = setInterval(
      () => onProgress(job.fetch.progress),
      this.#parts.swarm.times.progressMs,
    );
    job.users += 1;
    try {
      await untilAborted(job.done, signal);
    } finally {
      clearInterval(timer);
      if (--job.users === 0) job.ending.abort();
    }
  }

  /** Gets the manifests of a pinned image that the engine has just pulled. It never rejects. */
  async afterPull(image: string, auth: string | undefined): Promise<void> {
    const engine = this.#parts.local.engine();
    if (engine !== undefined) await this.#parts.manifestStore.collect(image, auth, engine);
  }

  close(): void {
    this.#closing.abort();
    for (const { ending } of this.#jobs.values()) ending.abort();
  }

  /** Every viewer sees the name of a built image, but only who has the image knows the digests of its layers. */
  async hasShown(caller: Caller, image: string): Promise<boolean> {
    const digest = parseBuiltImage(image) ?? '';
    const config = await this.#parts.local.store.readConfig(digest).catch(() => undefined);
    const blobs = config && [digest, ...config.layers];
    return blobs?.every((one) => this.#shown.has(shownKey(caller, one))) ?? false;
  }

  #noteShown(caller: Caller, digests: readonly string[]): void {
    for (const key of digests.map((digest) => shownKey(caller, digest))) {
      this.#shown.delete(key);
      this.#shown.add(key);
    }
    for (const key of this.#shown) if (this.#shown.size > SHOWN_MAX) this.#shown.delete(key);
  }

  async missing(call: Call): Promise<Reply> {
    this.#requireState();
    const { store } = this.#parts.local;
    const named = readBody(missingRequest, await call.body()).digests;
    if (call.caller.role !== 'admin') this.#noteShown(call.caller, named);
    const digests = await store.findMissing(named);
    const missing = digests.map(async (digest) => ({
      digest,
      offset: await store.partialBytes(digest),
    }));
    return json({ missing: await Promise.all(missing) } satisfies MissingBlobs);
  }

  blob({ query }: Call): Reply {
    this.#requireState();
    const { swarm, local } = this.#parts;
    const { digest, encoding, ...range } = readBody(wire.blobRequest, Object.fromEntries(query));
    return longOperation(async (_, request) => {
      const body = watchPauses(request, swarm.times.answerMs);
      const chunks = decodeBlob(body, encoding, swarm.throttle);
      await local.store.receive(digest, async () => ({ ...range, chunks }));
      return {};
    });
  }

  commit({ query }: Call): Reply {
    const state = this.#requireState();
    const { image } = readBody(builtRequest, Object.fromEntries(query));
    return longOperation(() => this.replicator.commit(state, image));
  }

  async sources(call: Call): Promise<Reply> {
    const request = readBody(wire.sourcesRequest, await call.body());
    const { id } = this.#askerOf(call);
    await this.#parts.authority.reportIfForeign(id, request.image);
    return json(answerSources(this.#requireState(), id, request));
  }

  async grant(call: Call): Promise<Reply> {
    const { nodeId, image } = readBody(wire.grantRequest, await call.body());
    return json(answerGrant(this.#requireState(), nodeId, image));
  }

  async kept(call: Call): Promise<Reply> {
    const state = this.#requireState();
    const { candidates } = readBody(wire.keptRequest, (await call.body()) ?? {});
    return json(await answerKept(state, this.#askerOf(call).id, candidates));
  }

  async pulled(call: Call): Promise<Reply> {
    const request = readBody(wire.pulledRequest, await call.body());
    const { id } = this.#askerOf(call);
    answerGrant(this.#requireState(), id, request.image);
    const answer = await this.#parts.manifestStore.answer(id, request);
    return answer === undefined ? LATER : json(answer);
  }

  async manifests(call: Call): Promise<Reply> {
    const request = readBody(wire.manifestsRequest, await call.body());
    return this.#server.manifests(this.#askerOf(call), request);
  }

  async offer(call: Call): Promise<Reply> {
    return this.#server.offer(this.#askerOf(call), readBody(wire.offerRequest, await call.body()));
  }

  async content(call: Call): Promise<Reply> {
    const request = readBody(wire.contentRequest, await call.body());
    return this.#server.content(this.#askerOf(call), request);
  }

  async copy(call: Call): Promise<Reply> {
    const { image } = readBody(wire.copyRequest, await call.body());
    const done = (isBuiltImage(image) ? this.#keep(image) : this.spares.keep(image)).then(
      () => json({}),
      ({ message }: Error) => json({ message }, 503),
    );
    return (await waitAtMost(this.#parts.swarm.times.holdMs, done)) ?? LATER;
  }

  async #pull(image: string, auth: string): Promise<void> {
    const engine = this.#parts.local.requireEngine();
    await engine.pull(image, auth, this.#closing.signal);
    const pulled = await engine.find(image);
    if (pulled !== undefined) await this.collector.record({ image, id: pulled.id });
    await this.afterPull(image, auth);
  }

  #keep(image: string): Promise<void> {
    return this.#join({ image, target: 'store', isForTask: false }).done;
  }

  #join(order: FetchOrder): Job {
    this.#closing.signal.throwIfAborted();
    const key = `${order.target} ${order.image}`;
    const running = this.#jobs.get(key);
    if (running?.ending.signal.aborted === false) return running;
    const ending = new AbortController();
    const fetch = new Fetch(this.#parts, order, ending.signal);
    const job = { fetch, ending, users: 0, done: fetch.run() };
    const forget = () => this.#jobs.get(key) === job && this.#jobs.delete(key);
    job.done.then(forget, forget);
    this.#jobs.set(key, job);
    return job;
  }

  /** A request without these headers comes from a client of this node's own API, which may do everything here. */
  #askerOf(call: Call) {
    const id = call.header(PEER_HEADER);
    if (id === '') return { id: this.#parts.swarm.self(), isManager: true };
    return { id, isManager: call.header(PEER_ROLE_HEADER) === 'manager' };
  }

  #requireState() {
    const { swarm } = this.#parts;
    swarm.self();
    const state = swarm.state();
    if (state !== undefined) return state;
    throw notManager();
  }
}
