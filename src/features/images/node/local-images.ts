import { ScopedAbortController } from '../../../base/io/abort-with.ts';
import { packTar } from '../../../base/io/tar.ts';
import { WorkSlots } from '../../../base/io/work-slots.ts';
import {
  digestHex,
  isBuiltImage,
  isLocalTag,
  localTagOf,
  parseBuiltImage,
} from '../../../model/images.ts';
import { writeReason } from '../../../model/task-reasons.ts';
import { EngineError, type EngineImages } from '../../../runtime/index.ts';
import {
  IncompleteImage,
  type Manifest,
  packImage,
  type SavedImage,
  unpackFiles,
  unpackSavedImage,
} from '../io/saved-image.ts';
import { digestOfText } from '../wire/manifests.ts';
import { type BlobStore, type Unpack, WrongContent } from './blob-store.ts';

/** Requests in this time after a save get its result, so that a failing one is not repeated for each. */
const SAVE_RESULT_MS = 30_000;
const SAVE_SLOT_MS = 600_000;
const CONFIGS_MAX = 1024;

type Contents = Pick<SavedImage, 'configDigest' | 'layers'>;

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
  /** The contents of the images that were saved, by their ids. */
  readonly #contents = new Map<string, Contents>();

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
    if (platform !== undefined && platform !== (local.platform ?? (await engine.platform())))
      return undefined;
    const config =
      this.#contents.get(id)?.configDigest ??
      ((await engine.areIdsConfigDigests()) ? id : undefined);
    return { id, config, isStored: config !== undefined && (await this.store.hasImage(config)) };
  }

  /** Copies an image from the engine to the store. @returns The digest of its configuration. */
  save(id: string): Promise<string> {
    const running = this.#saves.get(id);
    if (running !== undefined) return running;
    const saved = this.#saveSlots.run(async () => {
      const { configDigest, layers } = await this.#export(id, unpackSavedImage).catch((error) =>
        error instanceof IncompleteImage
          ? this.#saveIncomplete(error.manifest)
          : Promise.reject(error),
      );
      if (this.#contents.size >= CONFIGS_MAX) this.#contents.clear();
      this.#contents.set(id, { configDigest, layers });
      return configDigest;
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
      throw new Error(writeReason('wrongPlatform', { platform, own: ownPlatform }));
    const tag = localTagOf(image) ?? '';
    const damaged = new Set<string>();
    const loadWith = async (sent: readonly string[]): Promise<Error | undefined> => {
      await this.#needLayers(configDigest, sent, need);
      const paths = new Map([configDigest, ...sent].map((one) => [one, this.store.pathOf(one)]));
      const damagedBefore = damaged.size;
      const read = (digest: string) => this.#read(digest, damaged);
      try {
        await engine.load(packImage({ configDigest, layers }, tag, paths, read), tag, signal);
        return undefined;
      } catch (error) {
        // The store has deleted a damaged blob, and each is fetched once more.
        return damaged.size > damagedBefore ? loadWith(sent) : (error as Error);
      }
    };
    const [base] = await engine.listBases(layers);
    let failure = await loadWith(layers.slice(base?.count));
    if (failure !== undefined && base !== undefined && !signal.aborted) {
      // Podman and containerd's store want all layers in the archive. The engine itself has the lower ones.
      if ((await this.store.findMissing(layers)).length > 0)
        await this.save(base.id).catch(() => {});
      failure = await loadWith(layers);
    }
    if (failure !== undefined) throw failure;
  }

  /** Lists the local tags that may hold the only blobs of these images' lower layers. See `packBlobIndex`. */
  async listBaseTags(images: readonly string[]): Promise<string[]> {
    const engine = this.requireEngine();
    if (await engine.areIdsConfigDigests()) return [];
    const needed: string[] = [];
    for (const image of new Set(images)) {
      const local = localTagOf(image) && !isBuiltImage(image) && (await engine.find(image));
      if (!local) continue;
      if (local.platform === undefined && !this.#contents.has(local.id))
        await this.save(local.id).catch(() => {});
      const bases = await engine.listBases((this.#contents.get(local.id) ?? local).layers);
      needed.push(...(bases.find(({ tags }) => tags.some(isLocalTag))?.tags ?? []));
    }
    return needed;
  }

  /** @throws EngineError with `isUnavailable`, so that a task waits instead of failing: the engine may only be slow. */
  requireEngine(): EngineImages {
    const engine = this.engine();
    if (engine === undefined)
      throw new EngineError(0, 'the container engine does not answer', true);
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

  async *#read(digest: string, damaged: Set<string>): AsyncGenerator<Buffer> {
    try {
      yield* this.store.read(digest);
    } catch (error) {
      if (error instanceof WrongContent) damaged.add(digest);
      throw error;
    }
  }

  async #export<Saved extends Pick<SavedImage, 'blobs'>>(name: string, unpack: Unpack<Saved>) {
    using ending = new ScopedAbortController();
    const signal = AbortSignal.any([ending.signal, this.#closing]);
    return await this.store.addSaved(await this.requireEngine().save(name, signal), unpack);
  }

  /** Saves the blobs that the engine has of an image, and takes the other layers from images that share them. */
  async #saveIncomplete(manifest: Manifest): Promise<Contents> {
    const engine = this.requireEngine();
    const configDigest = manifest.config.digest;
    // The replicator removes a local tag that a crash leaves behind.
    const tag = localTagOf(`blobs@${configDigest}`) ?? '';
    await engine.load(packBlobIndex(manifest, tag), tag, this.#closing);
    await this.#export(tag, unpackFiles).finally(() => engine.untag(tag).catch(() => {}));
    const { layers } = await this.#needConfig(configDigest, () =>
      Promise.reject(new IncompleteImage(manifest)),
    );
    for (const { id, count } of await engine.listBases(layers))
      if ((await this.store.findMissing(layers.slice(0, count))).length > 0)
        await this.#export(id, unpackSavedImage).catch(() => {});
    return { configDigest, layers };
  }
}

const OCI = 'application/vnd.oci.image';
/** The engine unpacks only manifests of its own platform. */
const NO_PLATFORM = { os: 'unknown', architecture: 'unknown' };

/**
 * With containerd's store, a pull skips the blob of each layer that is already unpacked, such as one from another node
 * (moby issue 49784, up to Docker 29.7). The image runs, but `save` leaves out all blobs of a manifest that lacks one.
 * So this writes an archive (OCI Image Format, image-layout.md) of an index with one manifest for each blob of an
 * image, and without the blobs. An engine that has loaded the index saves it with each blob that it has.
 */
export async function* packBlobIndex(
  { config, layers }: Manifest,
  tag: string,
): AsyncGenerator<Buffer> {
  const files = new Map([['oci-layout', JSON.stringify({ imageLayoutVersion: '1.0.0' })]]);
  const add = (kind: 'manifest' | 'index', fields: object) => {
    const mediaType = `${OCI}.${kind}.v1+json`;
    const text = JSON.stringify({ schemaVersion: 2, mediaType, ...fields });
    const digest = digestOfText(text);
    files.set(`blobs/sha256/${digestHex(digest)}`, text);
    return { mediaType, digest, size: Buffer.byteLength(text) };
  };
  const manifests = [[], ...layers.map((layer) => [layer])].map((own) => ({
    ...add('manifest', { config, layers: own }),
    platform: NO_PLATFORM,
  }));
  const index = {
    ...add('index', { manifests }),
    annotations: { 'io.containerd.image.name': tag },
  };
  files.set('index.json', JSON.stringify({ schemaVersion: 2, manifests: [index] }));
  yield await packTar(
    Array.from(files, ([name, text]) => ({ name, mode: 0o644, content: Buffer.from(text) })),
  );
}
