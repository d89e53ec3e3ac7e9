import * as z from 'zod';
import { backoffMs } from '../../../base/backoff.ts';
import { errorMessage } from '../../../base/error.ts';
import type { DetectedProblem } from '../../../model/problem-codes.ts';
import { defineProblems } from '../../../model/problem-texts.ts';
import { listSpareCopies, type SpareCopy } from '../core/private-images.ts';
import { PEER_PATHS } from '../wire/protocol.ts';
import type { FetchParts } from './fetch.ts';
import { askUntilDone } from './swarm.ts';

/** A copy is verified this often, because a prune can remove it. */
const VERIFY_MS = 600_000;
/** The backoff after a failure starts here, and ends at `VERIFY_MS`. */
const RETRY_MS = 30_000;

const createProblem = defineProblems({
  'image_copy/private': (f: { service: string; node: string; error: string }) => ({
    severity: 'note',
    text: `${f.node} has no spare copy of the private image of service ${f.service}, so a failover may depend on the registry login (${f.error})`,
    remedy: 'correct that cause, or deploy again with --with-registry-auth and a valid login',
  }),
});

interface Attempt {
  readonly atMs: number;
  readonly waitMs: number;
  readonly problem?: DetectedProblem;
}

/** New credentials start a new attempt immediately. */
const keyOf = ({ image, node, service }: SpareCopy) =>
  `${node.id} ${image} ${service.registryAuth}`;

/** Keeps a second copy of private images in the engine of another node. */
export class SpareCopies {
  readonly #parts: FetchParts;
  readonly #fetch: (image: string) => Promise<void>;
  readonly #pull: (image: string, auth: string) => Promise<void>;
  readonly #closing: AbortSignal;
  readonly #attempts = new Map<string, Attempt>();

  constructor(
    parts: FetchParts,
    sources: {
      fetch(image: string): Promise<void>;
      pull(image: string, auth: string): Promise<void>;
    },
    closing: AbortSignal,
  ) {
    this.#parts = parts;
    this.#fetch = sources.fetch;
    this.#pull = sources.pull;
    this.#closing = closing;
  }

  get problems(): DetectedProblem[] {
    return [...this.#attempts.values()].flatMap(({ problem }) => problem ?? []);
  }

  /** Each manager makes its own copies, and requests those of workers, which never receive the credentials for this. */
  async reconcile(nowMs: number): Promise<void> {
    const { swarm } = this.#parts;
    const state = swarm.state();
    const copies = (state ? listSpareCopies(state) : []).filter(
      ({ node }) => node.id === swarm.self() || node.spec.role === 'worker',
    );
    const keys = new Set(copies.map(keyOf));
    for (const key of this.#attempts.keys()) if (!keys.has(key)) this.#attempts.delete(key);
    for (const copy of copies) {
      const last = this.#attempts.get(keyOf(copy));
      if (last !== undefined && Math.abs(nowMs - last.atMs) < last.waitMs) continue;
      try {
        await this.#make(copy);
        this.#attempts.set(keyOf(copy), { atMs: nowMs, waitMs: VERIFY_MS });
      } catch (error) {
        const problem = createProblem('image_copy/private', {
          service: copy.service.spec.name,
          node: copy.node.description.hostname,
          error: errorMessage(error),
        });
        const waitMs = last?.problem ? backoffMs(last.waitMs, 1, VERIFY_MS) : RETRY_MS;
        this.#attempts.set(keyOf(copy), { atMs: nowMs, waitMs, problem });
      }
    }
  }

  /** Puts the image into this node's engine: from its registry if there are credentials, or else from another node. */
  async keep(image: string, auth?: string): Promise<void> {
    const { local, isEngineShort } = this.#parts;
    if ((await local.requireEngine().find(image)) !== undefined) return;
    if ((await isEngineShort('early')) || (await isEngineShort('low')))
      throw new Error("the engine's disk is almost full");
    if (auth === undefined) return this.#fetch(image);
    await this.#pull(image, auth).catch((refusal) =>
      this.#fetch(image).catch((error) => {
        throw new Error(`${errorMessage(refusal)}; ${errorMessage(error)}`);
      }),
    );
  }

  async #make({ image, node, service }: SpareCopy): Promise<void> {
    const { swarm } = this.#parts;
    if (node.id === swarm.self()) return this.keep(image, service.registryAuth);
    const call = { nodeId: node.id, path: PEER_PATHS.copy, json: { image } };
    await askUntilDone(swarm, call, z.object({}), this.#closing);
  }
}
