import { randomInt } from 'node:crypto';
import * as z from 'zod';
import { ApiError } from '../../../api/index.ts';
import { chunks } from '../../../base/collections.ts';
import {
  findSources,
  isForeignImage,
  isReplicaHolder,
  listBuiltImages,
  listNeededImages,
  mayHave,
  type SwarmState,
} from '../core/directory.ts';
import { filterNeeded } from '../core/garbage.ts';
import {
  CANDIDATES_MAX,
  type ImageSources,
  keptAnswer,
  NEAR_MAX,
  PEER_PATHS,
  sourcesAnswer,
} from '../wire/protocol.ts';
import { askManager, type ImageSwarm, type ManagerState, PeerError } from './swarm.ts';

/** A transfer has a request for each layer, and a worker asks a manager about them once in this time. */
const GRANT_MS = 60_000;
const GRANTS_MAX = 1024;

const forbidden = () =>
  new ApiError({ code: 'API_FORBIDDEN' }, 'the node has no task with this image');

export function answerGrant(state: SwarmState, nodeId: string, image: string): object {
  if (!mayHave(state, nodeId, image)) throw forbidden();
  return {};
}

export function answerSources(
  state: SwarmState,
  nodeId: string,
  { image, near }: { readonly image: string; readonly near: readonly string[] },
): ImageSources {
  answerGrant(state, nodeId, image);
  return findSources(state, { id: nodeId, near: new Set(near) }, image, randomInt(2 ** 30));
}

/** The node deletes the images that are not listed, so an old state must not answer. */
export async function answerKept(
  state: ManagerState,
  nodeId: string,
  candidates: readonly string[] = [],
) {
  if ((await state.fresh()) !== undefined)
    throw new ApiError({ code: 'API_UNAVAILABLE' }, 'the managers have no quorum');
  return {
    images: isReplicaHolder(state, nodeId) ? listBuiltImages(state) : [],
    needed: filterNeeded(candidates, listNeededImages(state)),
  };
}

/** Gets the answers that only managers have: from this node's own state, or else from one of them. */
export class ImageAuthority {
  readonly #swarm: ImageSwarm;
  readonly #closing: AbortSignal;
  readonly #grantedUntilMs = new Map<string, number>();

  constructor(swarm: ImageSwarm, closing: AbortSignal) {
    this.#swarm = swarm;
    this.#closing = closing;
  }

  sources(image: string): Promise<ImageSources> {
    const near = this.#swarm.peers().flatMap(({ id, isNear }) => (isNear ? id : []));
    const json = { image, near: near.slice(0, NEAR_MAX) };
    return this.#ask(PEER_PATHS.sources, json, sourcesAnswer, (state) =>
      answerSources(state, this.#swarm.self(), json),
    );
  }

  async kept(): Promise<readonly string[]> {
    if (this.#swarm.hasLeft()) return [];
    const local = (state: ManagerState) => answerKept(state, this.#swarm.self());
    return (await this.#ask(PEER_PATHS.kept, {}, keptAnswer, local)).images;
  }

  /** Returns the images that any service, task or retained release needs. Rejects without a quorum. */
  async filterNeeded(images: readonly string[]): Promise<string[]> {
    if (this.#swarm.hasLeft()) return [];
    const needed: string[] = [];
    for (const candidates of chunks(images, CANDIDATES_MAX)) {
      const local = (state: ManagerState) => answerKept(state, this.#swarm.self(), candidates);
      const answer = await this.#ask<z.infer<typeof keptAnswer>>(
        PEER_PATHS.kept,
        { candidates },
        keptAnswer,
        local,
      );
      needed.push(...answer.needed);
    }
    return needed;
  }

  /** On a manager, reports a request that the node itself has sent. Another node's word for it could be slander. */
  async reportIfForeign(nodeId: string, image: string): Promise<void> {
    const state = this.#swarm.state();
    if (state === undefined || !isForeignImage(state, nodeId, image)) return;
    // The node may have heard of a new task before this manager.
    if ((await state.fresh()) === undefined && isForeignImage(state, nodeId, image))
      this.#swarm.onForeignRequest?.(nodeId);
  }

  /** @throws ApiError unless a manager says that the node may have the image. */
  async requireGrant(nodeId: string, image: string): Promise<void> {
    const key = `${nodeId} ${image}`;
    if ((this.#grantedUntilMs.get(key) ?? 0) > performance.now()) return;
    await this.reportIfForeign(nodeId, image);
    try {
      await this.#ask<object>(PEER_PATHS.grant, { nodeId, image }, z.object({}), (state) =>
        answerGrant(state, nodeId, image),
      );
    } catch (error) {
      if (!(error instanceof PeerError)) throw error;
      if (error.status === 403) throw forbidden();
      throw new ApiError({ code: 'API_UNAVAILABLE' }, error.message);
    }
    if (this.#grantedUntilMs.size >= GRANTS_MAX) this.#grantedUntilMs.clear();
    this.#grantedUntilMs.set(key, performance.now() + GRANT_MS);
  }

  async #ask<Answer>(
    path: string,
    json: object,
    schema: z.ZodType<Answer>,
    local: (state: ManagerState) => Answer | Promise<Answer>,
  ): Promise<Answer> {
    const state = this.#swarm.state();
    if (state === undefined) return askManager(this.#swarm, { path, json }, schema, this.#closing);
    await state.fresh();
    return local(state);
  }
}
