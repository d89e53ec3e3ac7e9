import { errorMessage } from '../../../base/error.ts';
import { ScopedAbortController } from '../../../base/io/abort-with.ts';
import { parseJson } from '../../../base/json.ts';
import { CONFIG_BYTES_MAX, digestHex, localTagOf } from '../../../model/images.ts';
import {
  EngineError,
  imageParts,
  type ResumeOrder,
  TransientPullError,
} from '../../../runtime/index.ts';
import { type Manifest, ociManifestJson, unpackLayer } from '../io/saved-image.ts';
import { WrongContent } from './blob-store.ts';
import type { LocalImages, NeedBlob } from './local-images.ts';
import type { Registries } from './registries.ts';
import { openRepository, type Repository } from './registry.ts';

const MISMATCHES_MAX = 256;

type Descriptor = Manifest['config'];

/**
 * Continues an engine's interrupted pull. It downloads the missing layers into the blob store with range requests,
 * verifies them, and loads the image like one from another node.
 */
export class RegistryDownloader {
  readonly #local: LocalImages;
  readonly #registries: Registries;
  readonly #idleMsMax: number;
  /** These blobs have once failed their verification, which a power cut can cause. */
  readonly #mismatches = new Set<string>();

  constructor(local: LocalImages, registries: Registries, idleMsMax: number) {
    this.#local = local;
    this.#registries = registries;
    this.#idleMsMax = idleMsMax;
  }

  /** See `Resumer.resume`. */
  async resume(order: ResumeOrder): Promise<void> {
    const { image, auth, signal } = order;
    const repository = await openRepository(
      await this.#registries.complete({ image, auth, signal }),
    );
    if (repository.digest !== (order.digest ?? repository.digest))
      throw new Error('the tag has moved');
    const manifest = chooseManifest(repository.chain.manifests, order.layerIds());
    if (manifest === undefined) throw new Error('the engine pulls other layers');
    if (manifest.config.size > CONFIG_BYTES_MAX) throw new Error('the configuration is too large');
    signal.throwIfAborted();
    order.onTakeover(repository.digest);
    const pinned = `${imageParts(image).name}@${repository.digest}`;
    await this.#load(pinned, manifest, repository, order);
    if (!image.includes('@'))
      await this.#local.requireEngine().tag(localTagOf(pinned) ?? '', image);
  }

  async #load(pinned: string, manifest: Manifest, repository: Repository, order: ResumeOrder) {
    const { store } = this.#local;
    let hasReceived = false;
    const receive = (blob: Descriptor, onBytes: (haveBytes: number) => void) =>
      this.#receive(repository, blob, onBytes).catch((error) => {
        order.signal.throwIfAborted();
        // If nothing has arrived, the engine may reach a storage host that the agent cannot.
        throw error instanceof TransientPullError && !hasReceived
          ? new Error(error.message)
          : error;
      });
    await receive(manifest.config, () => {});
    const { layers = [] } = (await store.readConfig(manifest.config.digest)) ?? {};
    if (layers.length !== manifest.layers.length)
      throw new Error('the manifest does not match the configuration');
    const [base] = await this.#local.requireEngine().listBases(layers);
    const sumBytes = (end?: number) =>
      manifest.layers.slice(base?.count, end).reduce((sum, { size }) => sum + size, 0);
    const need: NeedBlob = async (digest) => {
      const at = layers.indexOf(digest);
      const blob = manifest.layers[at] ?? manifest.config;
      await receive(blob, (haveBytes) => {
        hasReceived = true;
        order.onBytes({ haveBytes: sumBytes(at) + haveBytes, totalBytes: sumBytes() });
      });
      if (blob.digest === digest) return;
      await store.addSaved(store.read(blob.digest), unpackLayer);
      await store.remove(blob.digest);
      if ((await store.size(digest)) === undefined)
        throw new EngineError(0, `the layer ${blob.digest} does not match the configuration`);
    };
    await this.#local.load(pinned, manifest.config.digest, need, order.signal);
  }

  /** @throws TransientPullError if the transfer breaks off, EngineError, and the errors of the disk. */
  async #receive(
    repository: Repository,
    { digest, size: bytes }: Descriptor,
    onBytes: (haveBytes: number) => void,
  ): Promise<void> {
    using done = new ScopedAbortController();
    const asTransient = (error: unknown) => new TransientPullError(errorMessage(error));
    async function* count(chunks: AsyncIterable<Buffer>, offset: number) {
      let haveBytes = offset;
      try {
        for await (const chunk of chunks) {
          haveBytes += chunk.length;
          onBytes(haveBytes);
          yield chunk;
        }
      } catch (error) {
        throw asTransient(error);
      }
      if (haveBytes < bytes) throw new TransientPullError('the transfer ended early');
    }
    try {
      await this.#local.store.receive(digest, async (presentBytes) => {
        // A registry refuses an empty range.
        const keptBytes = Math.max(0, Math.min(presentBytes, bytes - 1));
        const { offset, chunks } = await repository
          .openBlob(digest, keptBytes, this.#idleMsMax, done.signal)
          .catch((error) => Promise.reject(asTransient(error)));
        return { bytes, offset, chunks: count(chunks, offset) };
      });
    } catch (error) {
      if (!(error instanceof WrongContent)) throw error;
      if (this.#mismatches.delete(digest)) throw new EngineError(0, error.message);
      if (this.#mismatches.size >= MISMATCHES_MAX) this.#mismatches.clear();
      this.#mismatches.add(digest);
      throw asTransient(error);
    }
  }
}

/** An index may have several variants for one architecture. The engine's choice is the one whose blobs it pulls. */
function chooseManifest(texts: readonly string[], ids: readonly string[]): Manifest | undefined {
  const isPulled = ({ digest }: Descriptor) => ids.some((id) => digestHex(digest).startsWith(id));
  const matches = texts
    .flatMap((text) => ociManifestJson.safeParse(parseJson(text)).data ?? [])
    .filter(({ config, layers }) => [config, ...layers].some(isPulled));
  return matches.length === 1 ? matches[0] : undefined;
}
