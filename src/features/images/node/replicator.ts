import { setTimeout as delay } from 'node:timers/promises';
import * as z from 'zod';
import { backoffMs } from '../../../base/backoff.ts';
import { errorMessage } from '../../../base/error.ts';
import {
  type CommittedImage,
  isBuiltImage,
  localTagOf,
  parseBuiltImage,
} from '../../../model/images.ts';
import type { DetectedProblem } from '../../../model/problem-codes.ts';
import { createProblem } from '../../../model/problem-texts.ts';
import type { NodeView } from '../../../model/swarm-model.ts';
import { listBuiltImages, listReplicaHolders, type SwarmState } from '../core/directory.ts';
import { PEER_PATHS } from '../wire/protocol.ts';
import { UNUSED_MS } from './blob-store.ts';
import type { FetchParts } from './fetch.ts';
import { askUntilDone, PeerError } from './swarm.ts';

/** Copies are checked and old images removed this often. */
const SWEEP_MS = 600_000;
/** A gossip connection may be replaced during a copy. The request is idempotent, and the node keeps copying meanwhile. */
const COPY_ATTEMPTS = 3;

/** Keeps the copies of built images that the swarm needs, and removes the images that it needs no more. */
export class ImageReplicator {
  problems: readonly DetectedProblem[] = [];
  readonly #parts: FetchParts;
  readonly #fetch: (image: string) => Promise<void>;
  readonly #closing: AbortSignal;
  readonly #unusedSinceMs = new Map<string, number>();
  /** These were the replica holders and images at the last repair without a problem. */
  #repaired = '';
  #sweptAtMs = Number.NEGATIVE_INFINITY;

  /** @param fetch Completes an image in this node's store. */
  constructor(parts: FetchParts, fetch: (image: string) => Promise<void>, closing: AbortSignal) {
    this.#parts = parts;
    this.#fetch = fetch;
    this.#closing = closing;
  }

  /** Resolves when a second node has an uploaded image. The other replica holders go on copying it. */
  async commit(state: SwarmState, image: string): Promise<CommittedImage> {
    const { swarm, local } = this.#parts;
    if (!(await local.store.hasImage(parseBuiltImage(image) ?? '')))
      throw new Error('parts of the image are missing on the manager: send it again');
    const nodes = state.nodes().flatMap((one) => (one.id === swarm.self() ? hostnameOf(one) : []));
    const others = listReplicaHolders(state).filter(({ id }) => id !== swarm.self());
    if (others.length === 0 && state.nodes().length === 1) return { nodes };
    if (others.length === 0)
      return {
        nodes,
        warning: `only ${nodes[0]} keeps the image, because no worker is active, upgraded and on an unmetered link: add a manager or such a worker`,
      };
    try {
      return {
        nodes: [
          ...nodes,
          await Promise.any(others.map((one) => this.#copyTo(one, image, COPY_ATTEMPTS))),
        ],
      };
    } catch (error) {
      const [{ message }] = (error as AggregateError).errors;
      throw new Error(`the image could not be replicated to a second node (${message})`);
    }
  }

  async tick(nowMs: number): Promise<void> {
    const isDue = Math.abs(nowMs - this.#sweptAtMs) >= SWEEP_MS;
    if (isDue) {
      this.#sweptAtMs = nowMs;
      const { local, swarm } = this.#parts;
      const errors = [
        await settle(local.store.sweep(nowMs)),
        await settle(this.#sweepEngine(nowMs)),
      ];
      for (const error of errors) if (error) swarm.log.debug({ error }, 'old images not removed');
    }
    await this.#repair(isDue);
  }

  /** Each manager fetches what it lacks, and a single one also looks after the worker's copies. */
  async #repair(isDue: boolean): Promise<void> {
    const { swarm } = this.#parts;
    const state = swarm.state();
    const images = state === undefined ? [] : listBuiltImages(state);
    const workers = state
      ? listReplicaHolders(state).filter(({ spec }) => spec.role === 'worker')
      : [];
    const wanted = JSON.stringify([images, workers.map(({ id }) => id)]);
    if (wanted === this.#repaired && !isDue) return;
    const problems: DetectedProblem[] = [];
    for (const image of images) {
      let failure = await settle(this.#fetch(image));
      for (const worker of workers) failure ??= await settle(this.#copyTo(worker, image));
      // A user cannot send the image of a previous version again.
      const service = state?.services().find(({ spec }) => spec.task.container.image === image);
      if (failure !== undefined && service !== undefined)
        problems.push(createProblem('image_copy', { service: service.spec.name, error: failure }));
    }
    this.problems = problems;
    this.#repaired = problems.length === 0 ? wanted : '';
  }

  async #copyTo(node: NodeView, image: string, attempts = 1): Promise<string> {
    const call = { nodeId: node.id, path: PEER_PATHS.copy, json: { image } };
    const { swarm } = this.#parts;
    for (let attempt = 1; ; attempt++)
      try {
        await askUntilDone(swarm, call, z.object({}), this.#closing);
        return hostnameOf(node);
      } catch (error) {
        const isUnanswered = error instanceof PeerError && error.status === 0;
        if (!isUnanswered || attempt >= attempts)
          throw new Error(`${hostnameOf(node)} failed: ${errorMessage(error)}`);
        await delay(backoffMs(swarm.times.pauseMs, 2 * attempt), undefined, {
          signal: this.#closing,
        });
      }
  }

  /** The replica holders have what a rollback needs, and the engine keeps the images of the tasks in the history. */
  async #sweepEngine(nowMs: number): Promise<void> {
    const engine = this.#parts.local.engine();
    const tags = (await engine?.listLocalTags()) ?? [];
    const images = this.#parts.swarm.ownImages();
    if (images === undefined) return;
    const own = images.map(localTagOf);
    const unused = tags.filter((tag) => !own.includes(tag));
    for (const tag of this.#unusedSinceMs.keys())
      if (!unused.includes(tag)) this.#unusedSinceMs.delete(tag);
    let bases: string[] | undefined;
    for (const tag of unused) {
      const sinceMs = Math.min(nowMs, this.#unusedSinceMs.get(tag) ?? nowMs);
      this.#unusedSinceMs.set(tag, sinceMs);
      if (nowMs - sinceMs < UNUSED_MS) continue;
      // No replica holder has a registry's image, so this copy may be the last one.
      if (!isBuiltImage(tag) && (await this.#parts.authority.filterNeeded([tag])).length > 0) {
        this.#unusedSinceMs.set(tag, nowMs);
        continue;
      }
      bases ??= await this.#parts.local.listBaseTags(images);
      if (bases.includes(tag)) this.#unusedSinceMs.set(tag, nowMs);
      else await engine?.untag(tag).catch(() => {});
    }
  }
}

const hostnameOf = ({ description }: NodeView) => description.hostname;

/** Resolves to the message of a failure. */
const settle = (work: Promise<unknown>): Promise<string | undefined> =>
  work.then(
    () => undefined,
    ({ message }: Error) => message,
  );
