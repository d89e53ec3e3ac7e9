import { localTagOf, parseBuiltImage } from '../../base/images.js';
import { packImage } from '../../base/io/saved-image.js';
import { WorkSlots } from '../../base/io/work-slots.js';
import type { EngineImages } from '../../runtime/index.js';
import { type BlobStore, WrongContent } from './blob-store.js';

/** Requests in this time after a save get its result, so that a failing one is not repeated for each. */
const SAVE_RESULT_MS = 30_000;
const SAVE_SLOT_MS = 600_000;
const CONFIGS_MAX = 1024;

/** The node has an image in its store, in its engine, or in both. */
export interface HeldImage {
  /** With containerd's store, this is unknown for a pulled image until it has been saved. */
  readonly config: string | undefined;
  readonly isStored: boolean;
  /** The engine knows the image by this id. */
  readonly id?: string;
}

/** Makes sure that the store has a blob. `layer` and `layers` count those that the node lacks. */
export type NeedBlob = (
  digest: string,
  place?: { readonly layer: number; readonly layers: number },
) => Promise<void>;

/** Moves images between this node's store and its engine. */
export class LocalImages {
  readonly store: BlobStore;
  /** Returns `undefined` while no engine answers. */
  readonly engine: () => EngineImages | undefined;
  readonly #closing: AbortSignal;
  readonly #saves = new Map<string, Promise<string>>();
  readonly #saveSlots = new WorkSlots(1, SAVE_SLOT_MS);
  /** These are the configurations of the images that were saved, by their ids. */
  readonly #configs = new Map<string, string>();

  constructor(store: BlobStore, engine: () => EngineImages | undefined, closing: AbortSignal) {
    this.store = store;
    this.engine = engine;
    this.#closing = closing;
  }

  /** @param platform A registry's digest stands for one image on each platform. */
  async find(image: string, platform?: string): Promise<HeldImage | undefined> {
    const built = parseBuiltImage(image);
    if (built !== undefined && (await this.store.hasImage(built)))
      return { config: built, isStored: true };
    const engine = this.engine();
    const local = await engine?.find(image);
    if (engine === undefined || local === undefined) return undefined;
    const { id } = local;
    if (built !== undefined) return { id, config: built, isStored: false };
    if (local.platform !== (platform ?? local.platform)) return undefined;
    const config = this.#configs.get(id) ?? ((await engine.areIdsConfigDigests()) ? id : undefined);
    return { id, config, isStored: config !== undefined && (await this.store.hasImage(config)) };
  }

  /** Copies an image from the engine to the store. @returns The digest of its configuration. */
  save(id: string): Promise<string> {
    const running = this.#saves.get(id);
    if (running !== undefined) return running;
    const saved = this.#saveSlots.run(async () => {
      const ending = new AbortController();
      try {
        const signal = AbortSignal.any([ending.signal, this.#closing]);
        const config = await this.store.addSaved(await this.requireEngine().save(id, signal));
        if (this.#configs.size >= CONFIGS_MAX) this.#configs.clear();
        this.#configs.set(id, config);
        return config;
      } finally {
        ending.abort();
      }
    });
    this.#saves.set(id, saved);
    const forget = () => setTimeout(() => this.#saves.delete(id), SAVE_RESULT_MS).unref();
    saved.then(forget, forget);
    return saved;
  }

  /** Completes a built image in the store, from the engine if that has it. */
  async keep(image: string, configDigest: string, need: NeedBlob): Promise<void> {
    const id = (await this.find(image).catch(() => undefined))?.id;
    if (id !== undefined) await this.save(id).catch(() => {});
    const { layers } = await this.#needConfig(configDigest, need);
    await this.#needLayers(configDigest, layers, need);
  }

  /** Gives the engine an image under its local tag, and needs only the layers that it lacks. */
  async load(image: string, configDigest: string, need: NeedBlob, signal: AbortSignal) {
    const engine = this.requireEngine();
    const { layers, platform } = await this.#needConfig(configDigest, need);
    const ownPlatform = await engine.platform();
    if (platform !== ownPlatform)
      throw new Error(
        `the image is for ${platform}, but this node is ${ownPlatform}: build it for that platform, or constrain the service by node.platform.arch`,
      );
    const loadWith = async (sent: readonly string[]) => {
      await this.#needLayers(configDigest, sent, need);
      const paths = new Map([configDigest, ...sent].map((one) => [one, this.store.pathOf(one)]));
      const archive = packImage({ configDigest, layers }, localTagOf(image) ?? '', paths);
      return engine.load(archive, signal).then(
        () => undefined,
        (error: Error) => error,
      );
    };
    const base = await engine.findBase(layers);
    let failure = await loadWith(layers.slice(base.count));
    if (failure !== undefined && base.id !== undefined && !signal.aborted) {
      // Podman and containerd's store want all layers in the archive. The engine itself has the lower ones.
      if ((await this.store.findMissing(layers)).length > 0)
        await this.save(base.id).catch(() => {});
      failure = await loadWith(layers);
    }
    if (failure === undefined) return;
    if (!signal.aborted) await this.#dropDamaged(layers);
    throw failure;
  }

  requireEngine(): EngineImages {
    const engine = this.engine();
    if (engine === undefined) throw new Error('the container engine does not answer');
    return engine;
  }

  async #needConfig(digest: string, need: NeedBlob) {
    if ((await this.store.readConfig(digest)) === undefined) await need(digest);
    const config = await this.store.readConfig(digest);
    if (config === undefined) throw new Error(`${digest} is not the configuration of an image`);
    return config;
  }

  async #needLayers(config: string, layers: readonly string[], need: NeedBlob): Promise<void> {
    // Each search counts as a use, which keeps the earlier layers of a slow transfer.
    const findMissing = () => this.store.findMissing([config, ...layers]);
    const missing = await findMissing();
    for (const [at, digest] of missing.entries()) {
      await need(digest, { layer: at + 1, layers: missing.length });
      await findMissing();
    }
  }

  /** The next attempt fetches the layers that the disk has damaged. */
  async #dropDamaged(layers: readonly string[]): Promise<void> {
    for (const digest of layers) {
      try {
        for await (const _ of this.store.read(digest));
      } catch (error) {
        if (!(error instanceof WrongContent)) return;
      }
    }
  }
}
