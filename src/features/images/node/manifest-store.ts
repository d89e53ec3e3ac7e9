import * as fs from 'node:fs/promises';
import { join } from 'node:path';
import { compareText } from '../../../base/collections.ts';
import { waitAtMost } from '../../../base/io/wait-at-most.ts';
import { digestHex } from '../../../model/images.ts';
import { LOOK_UP_MS_MAX } from '../../../model/registry-outcome.ts';
import type { EngineImages } from '../../../runtime/index.ts';
import { listNeededImages } from '../core/directory.ts';
import { digestOfText, followChain, type ManifestChain, pinOf } from '../wire/manifests.ts';
import { PEER_PATHS, type Pulled, type PulledAnswer, pulledAnswer } from '../wire/protocol.ts';
import type { Registries } from './registries.ts';
import { fetchChain } from './registry.ts';
import { askUntilDone, type ImageSwarm, PeerError } from './swarm.ts';

/** A node keeps the manifests of this many images, besides those that its tasks or the services name. */
const UNUSED_MAX = 256;
/** A manager lets this many nodes ask the registry for an image's manifests, one after the other, in this time. */
const TURNS_MAX = 3;
const TURNS_MS = 600_000;
const IMAGES_MAX = 1024;

interface Turns {
  readonly sinceMs: number;
  count: number;
  running?: { readonly nodeId: string; readonly ended: Promise<void>; end(): void } | undefined;
}

/**
 * Keeps the manifests of pinned images, and gets them after a pull. A registry may count each read as a pull, so one node
 * of a platform reads them for the swarm, and all managers keep them.
 */
export class ManifestStore {
  readonly #folder: string;
  readonly #swarm: ImageSwarm;
  readonly #registries: Registries;
  readonly #closing: AbortSignal;
  /** This node is getting the manifests of these digests. */
  readonly #pending = new Map<string, Promise<void>>();
  /** The key is a digest and a platform. */
  readonly #turns = new Map<string, Turns>();

  constructor(folder: string, swarm: ImageSwarm, registries: Registries, closing: AbortSignal) {
    this.#folder = folder;
    this.#swarm = swarm;
    this.#registries = registries;
    this.#closing = closing;
  }

  /** A damaged file has another hash, and so counts as missing. */
  async read(image: string, platform: string): Promise<ManifestChain | undefined> {
    const folder = this.#folderOf(image);
    const names = await fs.readdir(folder).catch(() => []);
    const texts = names.map((name) => fs.readFile(join(folder, name), 'utf8').catch(() => ''));
    return followChain(image, platform, await Promise.all(texts)).chain;
  }

  /** Keeps the texts if they are a whole chain, and returns it even if the disk fails. */
  async accept(image: string, platform: string, texts: readonly string[]) {
    const { chain } = followChain(image, platform, texts);
    if (chain !== undefined && (await this.read(image, platform)) === undefined)
      await this.#write(image, chain).catch(({ message }: Error) => this.#warn(image, message));
    return chain;
  }

  /** Gets the manifests of an image that the engine has just pulled. It never rejects. */
  collect(image: string, auth: string | undefined, engine: EngineImages): Promise<void> {
    const pin = pinOf(image);
    const pending =
      this.#pending.get(pin) ??
      this.#collect(image, auth, engine)
        .catch(({ message }: Error) => this.#warn(image, message))
        .finally(() => this.#pending.delete(pin));
    this.#pending.set(pin, pending);
    return pending;
  }

  /** Waits at most `holdMs` for the image's manifests, if they are in flight. */
  async settle(image: string): Promise<void> {
    const pending = this.#pending.get(pinOf(image));
    if (pending !== undefined) await waitAtMost(this.#swarm.times.holdMs, pending);
  }

  /** Answers a node that has pulled an image, on a manager. Returns `undefined` while it is another node's turn. */
  async answer(nodeId: string, request: Pulled): Promise<PulledAnswer | undefined> {
    const { image, platform, manifests } = request;
    const turns = this.#turnsOf(`${pinOf(image)} ${platform}`);
    if (manifests !== undefined) {
      const chain = await this.accept(image, platform, manifests);
      if (chain !== undefined || turns.running?.nodeId === nodeId) turns.running?.end();
      return { manifests: [], isYourTurn: false };
    }
    for (;;) {
      const { running } = turns;
      const chain = await this.read(image, platform);
      if (chain !== undefined) return { manifests: [...chain.manifests], isYourTurn: false };
      if (turns.running !== running) continue;
      if (running === undefined)
        return { manifests: [], isYourTurn: turns.count < TURNS_MAX && this.#begin(turns, nodeId) };
      await waitAtMost(this.#swarm.times.holdMs, running.ended);
      if (turns.running === running) return undefined;
    }
  }

  #turnsOf(key: string): Turns {
    const known = this.#turns.get(key);
    if (known !== undefined && performance.now() - known.sinceMs < TURNS_MS) return known;
    if (this.#turns.size >= IMAGES_MAX) this.#turns.clear();
    const turns = { sinceMs: performance.now(), count: 0 };
    this.#turns.set(key, turns);
    return turns;
  }

  #begin(turns: Turns, nodeId: string): true {
    let end = () => {};
    const ended = new Promise<void>((resolve) => {
      const timer = setTimeout(() => end(), this.#swarm.times.answerMs).unref();
      end = () => {
        clearTimeout(timer);
        turns.running = undefined;
        resolve();
      };
    });
    turns.count += 1;
    turns.running = { nodeId, ended, end };
    return true;
  }

  async #collect(image: string, auth: string | undefined, engine: EngineImages): Promise<void> {
    const swarm = this.#swarm;
    // The only node is a manager, so nodes that join later trust its engine's record. A private image's
    // manifests are needed to survive the loss of that manager, and can be read only while the login is valid.
    if (swarm.peers().length === 0 && auth === undefined) return;
    const platform = await engine.platform();
    // All nodes must ask the same manager first.
    const managers = swarm
      .peers()
      .flatMap(({ id, isManager }) => (isManager ? id : []))
      .concat(swarm.state() ? swarm.self() : [])
      .sort(compareText);
    let chain = await this.read(image, platform);
    let answer: PulledAnswer | undefined;
    for (const id of managers) answer ??= await this.#tell(id, { image, platform });
    if (answer === undefined) return;
    chain ??= await this.accept(image, platform, answer.manifests);
    if (!answer.isYourTurn) return;
    try {
      const signal = AbortSignal.any([this.#closing, AbortSignal.timeout(LOOK_UP_MS_MAX)]);
      chain ??= await fetchChain(await this.#registries.complete({ image, auth, signal }));
      await this.accept(image, platform, chain.manifests);
    } finally {
      // An empty list ends the turn too.
      const manifests = [...(chain?.manifests ?? [])];
      await Promise.all(managers.map((id) => this.#tell(id, { image, platform, manifests })));
    }
  }

  /** Returns `undefined` if the manager fails. */
  async #tell(nodeId: string, json: Pulled): Promise<PulledAnswer | undefined> {
    if (nodeId === this.#swarm.self())
      return (await this.answer(nodeId, json)) ?? this.#tell(nodeId, json);
    const call = { nodeId, path: PEER_PATHS.pulled, json };
    return askUntilDone(this.#swarm, call, pulledAnswer, this.#closing).catch((error) =>
      error instanceof PeerError ? undefined : Promise.reject(error),
    );
  }

  async #write(image: string, { manifests }: ManifestChain): Promise<void> {
    const folder = this.#folderOf(image);
    await fs.mkdir(folder, { recursive: true, mode: 0o700 });
    for (const text of manifests) {
      const path = join(folder, digestHex(digestOfText(text)));
      // Another platform's chain may be reading the same index.
      if ((await fs.readFile(path, 'utf8').catch(() => '')) !== text)
        await fs.writeFile(path, text);
    }
    await this.#trim();
  }

  async #trim(): Promise<void> {
    const state = this.#swarm.state();
    const images = state === undefined ? [] : listNeededImages(state);
    const used = new Set(
      images.concat(this.#swarm.ownImages() ?? []).map((one) => this.#folderOf(one)),
    );
    const unused = (await fs.readdir(this.#folder))
      .map((name) => join(this.#folder, name))
      .filter((path) => !used.has(path));
    if (unused.length <= UNUSED_MAX) return;
    const dated = unused.map(async (path) => ({
      path,
      atMs: (await fs.stat(path).catch(() => undefined))?.mtimeMs ?? 0,
    }));
    const newestFirst = (await Promise.all(dated)).sort((a, b) => b.atMs - a.atMs);
    for (const { path } of newestFirst.slice(UNUSED_MAX))
      await fs.rm(path, { recursive: true, force: true });
  }

  #folderOf(image: string): string {
    return join(this.#folder, digestHex(pinOf(image)));
  }

  #warn(image: string, error: string): void {
    if (!this.#closing.aborted) this.#swarm.log.warn({ image, error }, 'image manifests not kept');
  }
}
