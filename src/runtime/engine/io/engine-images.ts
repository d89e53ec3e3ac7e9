import * as z from 'zod';
import { digestSchema, isLocalTag, localTagOf } from '../../../model/images.ts';
import { LOOK_UP_MS_MAX } from '../../../model/registry-outcome.ts';
import { parseProgress } from '../wire/progress.ts';
import { EngineClient, EngineError, type EngineSocket, ignoreMissing } from './engine-client.ts';
import { imageParts, Pull } from './pull.ts';

/** The classic store copies all layers before it answers a save, and unpacks them before it answers a load. */
const ARCHIVE_MS_MAX = 3_600_000;
/** The search for shared layers looks at this many images, newest first. */
const BASES_MAX = 200;

const PULL_STALL_MS = 300_000;

const imageJson = z.object({
  Id: z.string(),
  Os: z.string().default(''),
  Architecture: z.string().default(''),
  RootFS: z.object({ Layers: z.array(z.string()).nullish() }).optional(),
});
const listJson = z.array(
  z.object({
    Id: z.string(),
    Created: z.number().default(0),
    RepoDigests: z.array(z.string()).nullish(),
    RepoTags: z.array(z.string()).nullish(),
  }),
);
const usersJson = z.array(z.object({ ImageID: z.string() }));
const createdJson = z.object({ Created: z.string().nullish() });
const platformJson = z.object({ Os: z.string(), Arch: z.string() });
const storeJson = z.object({ DriverStatus: z.array(z.array(z.string())).nullish() });
const proxy = z.string().catch('');
const registryJson = z.object({
  HttpProxy: proxy,
  HttpsProxy: proxy,
  NoProxy: proxy,
  RegistryConfig: z.object({
    InsecureRegistryCIDRs: z.array(z.string()).nullish(),
    IndexConfigs: z
      .record(z.string(), z.object({ Secure: z.boolean(), Mirrors: z.array(z.string()).nullish() }))
      .nullish(),
    Mirrors: z.array(z.string()).nullish(),
  }),
});
export type RegistryConfig = z.infer<typeof registryJson>['RegistryConfig'];
export interface RegistrySettings {
  readonly config: RegistryConfig;
  readonly proxies: Readonly<Record<string, string>>;
}
const distributionJson = z.looseObject({ Descriptor: z.looseObject({ digest: digestSchema }) });
export type ImageDistribution = z.infer<typeof distributionJson>;

interface Base {
  readonly id: string;
  readonly tags: readonly string[];
  readonly count: number;
}

export interface LocalImage {
  readonly id: string;
  /** The form is `linux/amd64`. Docker 28 tells neither platform nor layers of an image of which it lacks a blob. */
  readonly platform: string | undefined;
  readonly layers: readonly string[];
}

/** Reads, saves and loads the images of an engine. All methods throw EngineError. */
export class EngineImages {
  readonly #client: EngineClient;

  constructor(socket: EngineSocket) {
    this.#client = new EngineClient(socket);
  }

  async platform(): Promise<string> {
    const { Os, Arch } = await this.#client.call(platformJson, { path: '/version' });
    return `${Os}/${Arch}`;
  }

  /** Returns how the engine reaches registries, with its proxies as environment variables. Docker masks their logins. */
  async registrySettings(): Promise<RegistrySettings> {
    const info = await this.#client.call(registryJson, { path: '/info' });
    return {
      config: info.RegistryConfig,
      proxies: { HTTP_PROXY: info.HttpProxy, HTTPS_PROXY: info.HttpsProxy, NO_PROXY: info.NoProxy },
    };
  }

  /** Asks an image's registry. Returns `undefined` if the engine has no route for that, like podman. */
  async distribution(
    image: string,
    auth: string | undefined,
    signal: AbortSignal,
  ): Promise<ImageDistribution | undefined> {
    if (await this.#client.isPodman()) return undefined;
    const path = `/distribution/${encodeURI(image)}/json`;
    const headers = auth === undefined ? {} : { 'x-registry-auth': auth };
    const call = { path, headers, signal, msMax: LOOK_UP_MS_MAX, asksRegistry: true } as const;
    return this.#client.call(distributionJson, call);
  }

  /** Finds a pinned image under its own name, or under the tag of a copy. */
  async find(image: string): Promise<LocalImage | undefined> {
    const tag = localTagOf(image) ?? image;
    return (await this.#inspect(image)) ?? (tag === image ? undefined : this.#inspect(tag));
  }

  /** When an image was built, in milliseconds since the epoch; NaN if it does not say. */
  async createdAtMs(id: string): Promise<number> {
    const { Created } = await this.#client.call(createdJson, { path: `/images/${id}/json` });
    return Date.parse(Created ?? '');
  }

  /** With containerd's store, the id of an image is the digest of its manifest instead. */
  async areIdsConfigDigests(): Promise<boolean> {
    const { DriverStatus: status } = await this.#client.call(storeJson, { path: '/info' });
    return !status?.some(([, value]) => value?.startsWith('io.containerd.snapshotter'));
  }

  /** Lists the images that have the lowest `count` of these layers in the same order, those with the most first. */
  async listBases(layers: readonly string[]): Promise<Base[]> {
    const bases: Base[] = [];
    const newest = (await this.#list()).toSorted((a, b) => b.Created - a.Created);
    for (const { Id: id, RepoTags: tags } of newest.slice(0, BASES_MAX)) {
      const own = (await this.#inspect(id))?.layers ?? [];
      const differsAt = layers.findIndex((layer, at) => own[at] !== layer);
      const count = differsAt < 0 ? layers.length : differsAt;
      if (count > 0) bases.push({ id, count, tags: tags ?? [] });
    }
    return bases.sort((a, b) => b.count - a.count);
  }

  save(id: string, signal: AbortSignal): Promise<AsyncIterable<Buffer>> {
    return this.#client.stream({ path: `/images/${id}/get`, msMax: ARCHIVE_MS_MAX, signal });
  }

  /** @param tag The tag that the archive gives its image. */
  async load(archive: AsyncIterable<Uint8Array>, tag: string, signal: AbortSignal): Promise<void> {
    await this.#load(archive, tag, signal);
  }

  /** Loads an archive that has one untagged image, and names it. */
  async loadAs(
    archive: AsyncIterable<Uint8Array>,
    image: string,
    signal: AbortSignal,
  ): Promise<void> {
    // The API reports the id only in the progress output.
    const id = (await this.#load(archive, image, signal)).match(/[0-9a-f]{64}/g)?.at(-1);
    if (id === undefined) throw new EngineError(0, 'the engine did not report the loaded image');
    await this.tag(id, image);
  }

  /** Gives the image `source` the further name `image`, which moves an existing tag. */
  async tag(source: string, image: string): Promise<void> {
    const { name: repo, tagOrDigest: tag } = imageParts(image);
    await this.#client.act({ method: 'POST', path: `/images/${source}/tag`, query: { repo, tag } });
  }

  async #load(
    archive: AsyncIterable<Uint8Array>,
    tag: string,
    signal: AbortSignal,
  ): Promise<string> {
    const text = await this.#client.act({
      method: 'POST',
      path: '/images/load',
      query: { quiet: '1' },
      headers: { 'content-type': 'application/x-tar' },
      chunks: archive,
      msMax: ARCHIVE_MS_MAX,
      signal,
    });
    // A load can fail after the engine has answered with status 200.
    for (const line of text.split('\n')) {
      const { error, stream } = parseProgress(line);
      if (error !== undefined) throw new EngineError(0, error);
      // containerd's store reports this failure as ordinary output, and keeps an image that cannot run.
      if (!stream.startsWith('Error unpacking image')) continue;
      await this.untag(tag).catch(() => {});
      throw new EngineError(0, stream.trim());
    }
    return text;
  }

  /** Pulls an image that no task is waiting for. */
  async pull(image: string, auth: string, signal: AbortSignal): Promise<void> {
    signal.throwIfAborted();
    const request = { image, auth, answerMsMax: PULL_STALL_MS, stallMsMax: PULL_STALL_MS };
    const watcher = { lastProgressMs: (): number => pull.progressAtMs };
    const pull = new Pull(this.#client, request, watcher, signal);
    await pull.done;
  }

  /** Lists all images with their tags and digest references. */
  async listNamed(): Promise<{ id: string; names: string[] }[]> {
    return (await this.#list()).map(({ Id: id, RepoTags, RepoDigests }) => {
      const names = new Set([...(RepoTags ?? []), ...(RepoDigests ?? [])]);
      return {
        id,
        names: names
          .values()
          .filter((name) => !name.includes('<none>'))
          .toArray(),
      };
    });
  }

  /** Lists the images of all containers, including stopped ones and those of other users. */
  async listUsedIds(): Promise<string[]> {
    const call = { path: '/containers/json', query: { all: '1' } };
    return (await this.#client.call(usersJson, call)).map(({ ImageID }) => ImageID);
  }

  /**
   * Removes an image without force, unless it has gained a tag besides `names`. An engine refuses to remove an image by
   * id while it has several references, so these go first. A tag that has moved to another image is left alone.
   */
  async remove(id: string, names: readonly string[]): Promise<void> {
    for (const name of names)
      if ((await this.#inspect(name))?.id === id) await this.untag(name).catch(ignoreMissing);
    const left = (await this.listNamed()).find((image) => image.id === id);
    if (left === undefined) return;
    if (left.names.some((name) => !names.includes(name)))
      throw new EngineError(0, 'the image has been given another name');
    await this.untag(id).catch(ignoreMissing);
  }

  /** Lists the tags of built images and of copies. */
  async listLocalTags(): Promise<string[]> {
    return (await this.#list()).flatMap(({ RepoTags }) => RepoTags ?? []).filter(isLocalTag);
  }

  /** Removes a tag, and the image with its last one. The engine refuses that while a container has the image. */
  async untag(tag: string): Promise<void> {
    // The parents of an image that was built here are the builder's cache.
    await this.#client.act({ method: 'DELETE', path: `/images/${tag}`, query: { noprune: '1' } });
  }

  close(): void {
    this.#client.close();
  }

  #list(): Promise<z.infer<typeof listJson>> {
    return this.#client.call(listJson, { path: '/images/json' });
  }

  async #inspect(name: string): Promise<LocalImage | undefined> {
    const path = `/images/${encodeURI(name)}/json`;
    const image = await this.#client.call(imageJson, { path }).catch(ignoreMissing);
    if (image === undefined) return undefined;
    const { Id: id, Os, Architecture, RootFS } = image;
    return { id, platform: Os ? `${Os}/${Architecture}` : undefined, layers: RootFS?.Layers ?? [] };
  }
}
