import type { ServerResponse } from 'node:http';
import { pipeline } from 'node:stream/promises';
import { constants, createGzip } from 'node:zlib';
import type * as z from 'zod';
import { ApiError, json, type Reply } from '../../../api/index.ts';
import { errorMessage } from '../../../base/error.ts';
import { waitAtMost } from '../../../base/io/wait-at-most.ts';
import { isBuiltImage } from '../../../model/images.ts';
import {
  BYTES_HEADER,
  type contentRequest,
  type manifestsRequest,
  type Offer,
  type offerRequest,
  STATUS_LATER,
} from '../wire/protocol.ts';
import type { FetchParts } from './fetch.ts';

/** A node sends this many blobs at a time. Further nodes wait, and then find more sources. */
const SENDS_MAX = 4;
/** A receiver that reads nothing for this many times its answer time loses its place. It may have a low limit. */
const STALL_FACTOR = 10;

export interface Asker {
  readonly id: string;
  readonly isManager: boolean;
}

/** Says how far this node is with getting an image. */
type StateOf = (image: string, platform: string | undefined) => Offer['state'];

export const LATER = json({}, STATUS_LATER);
const notFound = () => new ApiError({ code: 'API_NOT_FOUND' }, 'it does not have the image');

/** Tells other nodes which images this one has, and sends their content to those that may have it. */
export class ImageServer {
  readonly #parts: FetchParts;
  readonly #stateOf: StateOf;
  #sends = 0;

  constructor(parts: FetchParts, stateOf: StateOf) {
    this.#parts = parts;
    this.#stateOf = stateOf;
  }

  async offer(asker: Asker, { image, platform, needsConfig }: z.infer<typeof offerRequest>) {
    const { manifestStore, marks } = this.#parts;
    // A fetch may end during the search, and the image must then be in one of the two answers.
    const stateBefore = this.#stateOf(image, platform);
    const held = await this.#find(image, platform);
    const state = this.#stateOf(image, platform);
    const isPulled = platform !== undefined && !isBuiltImage(image);
    // Without the manifests, which follow a pull, the rest of the site would pull the image again.
    if (isPulled && held !== undefined) await manifestStore.settle(image);
    const hasManifests = isPulled && (await manifestStore.read(image, platform)) !== undefined;
    const answer = (offer: Offer) => json({ ...offer, hasManifests } satisfies Offer);
    if (held === undefined)
      return answer({
        state: state === 'none' ? stateBefore : state,
        hasBegun: marks.isUnfinished(image),
      });
    if (isPulled && !hasManifests && state === 'fetching') return answer({ state });
    const { config, isStored, id } = held;
    if (config !== undefined || id === undefined || !needsConfig)
      return answer({ state: 'has', config, isStored });
    await this.#authorize(asker, image);
    const saved = await this.#save(id);
    return saved === undefined ? LATER : answer({ state: 'has', config: saved, isStored: true });
  }

  async manifests(asker: Asker, { image, platform }: z.infer<typeof manifestsRequest>) {
    await this.#authorize(asker, image);
    const chain = await this.#parts.manifestStore.read(image, platform);
    if (chain === undefined) throw notFound();
    return json({ manifests: chain.manifests });
  }

  async content(asker: Asker, request: z.infer<typeof contentRequest>): Promise<Reply> {
    const { store } = this.#parts.local;
    const { image, digest } = request;
    await this.#authorize(asker, image);
    const held = await this.#find(image, undefined);
    if (held === undefined) throw notFound();
    let { config } = held;
    let isPart = await this.#isPartOf(config, digest);
    const isMissing = isPart !== false && (await store.findMissing([digest])).length > 0;
    if ((isPart === undefined || isMissing) && held.id !== undefined) {
      const saved = await this.#save(held.id);
      if (saved === undefined) return LATER;
      config ??= saved;
      isPart = await this.#isPartOf(config, digest);
    }
    const bytes = await store.size(digest);
    // The grant is for this image, and the store has the blobs of others too.
    if (isPart !== true) throw notFound();
    if (bytes === undefined)
      throw new ApiError({ code: 'API_NOT_FOUND' }, `its engine cannot export the layer ${digest}`);
    if (this.#sends >= SENDS_MAX) return LATER;
    this.#sends += 1;
    const send = (response: ServerResponse) => this.#send(response, asker, request, bytes);
    return { kind: 'raw', serve: (_, response) => send(response).finally(() => this.#sends--) };
  }

  /** Returns `undefined` if the store lacks the configuration. */
  async #isPartOf(config: string | undefined, digest: string): Promise<boolean | undefined> {
    const read =
      config === undefined ? undefined : await this.#parts.local.store.readConfig(config);
    return read && (digest === config || read.layers.includes(digest));
  }

  #find(image: string, platform: string | undefined) {
    return this.#parts.local.find(image, platform).catch(unavailable);
  }

  #save(id: string): Promise<string | undefined> {
    const { local, swarm } = this.#parts;
    return waitAtMost(swarm.times.holdMs, local.save(id)).catch(unavailable);
  }

  /** A manager can read every image through the node's engine anyway. */
  async #authorize({ id, isManager }: Asker, image: string): Promise<void> {
    if (!isManager) await this.#parts.authority.requireGrant(id, image);
  }

  async #send(
    response: ServerResponse,
    asker: Asker,
    { digest, offset, encoding }: z.infer<typeof contentRequest>,
    bytes: number,
  ): Promise<void> {
    const { local, swarm } = this.#parts;
    // The tunnel of a manager is limited as a whole.
    const throttle = asker.isManager ? undefined : swarm.throttle;
    using stall = setTimeout(() => response.destroy(), STALL_FACTOR * swarm.times.answerMs);
    async function* pace(chunks: AsyncIterable<Buffer>) {
      for await (const chunk of throttle?.limit(chunks) ?? chunks) {
        stall.refresh();
        yield chunk;
      }
    }
    response.writeHead(200, { 'Content-Type': 'application/octet-stream', [BYTES_HEADER]: bytes });
    const source = local.store.read(digest, offset);
    const gzip = () => createGzip({ level: constants.Z_BEST_SPEED, chunkSize: 1 << 17 });
    try {
      await (encoding
        ? pipeline(source, gzip(), pace, response)
        : pipeline(source, pace, response));
    } catch (error) {
      swarm.log.info({ to: asker.id, error: errorMessage(error) }, 'image not sent');
    }
  }
}

function unavailable({ message }: Error): never {
  throw new ApiError({ code: 'API_UNAVAILABLE' }, message);
}
