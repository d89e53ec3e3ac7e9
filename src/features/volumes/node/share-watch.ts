/** Keeps the shares in the node's description current, and keeps a task from starting where its share is missing. */
import { readFile } from 'node:fs/promises';
import { isDeepStrictEqual } from 'node:util';
import type { AgentParts } from '../../../agent/swarm/node-feature.ts';
import { errorMessage } from '../../../base/error.ts';
import { parseMounts } from '../../../base/mountinfo.ts';
import { type DataWait, toDiskWait } from '../../../model/data-identity.ts';
import { findShare, type Share } from '../../../model/shared-storage.ts';
import { type DataCheck, watchVolumes } from '../../../runtime/index.ts';
import { listShares, Shares } from '../storage/shares.ts';
import { type EngineVolume, listEngineVolumes } from '../storage/stores.ts';

const POLL_MS = 10_000;

export class ShareWatch {
  readonly #agent: Pick<AgentParts, 'config' | 'engine'>;
  readonly #onChange: () => void;
  readonly #shares: Shares;
  readonly #timer: NodeJS.Timeout;
  #volumes: readonly EngineVolume[] = [];
  readonly #unwatch: (() => void) | undefined;
  /** The engine asks every volume plugin for its volumes, so they are listed only after a sign of change. */
  #isStale = true;
  #isListing = false;
  #sought: readonly string[] = [];

  constructor(
    agent: Pick<AgentParts, 'config' | 'engine'>,
    onChange: () => void,
    pollMs = POLL_MS,
  ) {
    const { engine } = agent;
    this.#agent = agent;
    this.#onChange = onChange;
    this.#shares = new Shares(agent.config.dataDir, async () =>
      listShares(parseMounts(await readFile('/proc/self/mountinfo', 'utf8')), this.#volumes),
    );
    this.#timer = setInterval(() => void this.#poll(), pollMs).unref();
    const invalidate = () => {
      this.#isStale = true;
    };
    this.#unwatch = engine && watchVolumes(() => engine.socketPath, invalidate);
    void this.#poll();
  }

  get value(): readonly Share[] | undefined {
    return this.#shares.value;
  }

  /** Names the shares that other nodes have found. A plugin's volume that they create causes no event here. */
  seek(places: readonly string[]): void {
    const sought = [...new Set(places)].sort();
    const listVolumes = (all: readonly string[]) => all.filter((one) => !one.startsWith('/'));
    this.#isStale ||= !isDeepStrictEqual(listVolumes(sought), listVolumes(this.#sought));
    this.#sought = sought;
  }

  /** Returns why the task must wait. A running task is never blocked. */
  async check({ use: { shareable = [] }, phase }: DataCheck): Promise<DataWait | undefined> {
    const [first] = shareable;
    if (first === undefined) return undefined;
    try {
      if (shareable.some((place) => !place.startsWith('/'))) await this.#listVolumes();
      await this.#refresh(shareable);
    } catch (error) {
      const wait = { reason: 'unknown', volume: first, other: errorMessage(error) } as const;
      return phase === 'adopt' ? undefined : wait;
    }
    for (const source of phase === 'adopt' ? [] : shareable) {
      const share = findShare(this.value, source);
      if (!share?.isMissing) continue;
      return source.startsWith('/')
        ? toDiskWait({ source, disk: share.source })
        : { reason: 'missing', volume: source };
    }
    return undefined;
  }

  close(): void {
    clearInterval(this.#timer);
    this.#unwatch?.();
  }

  async #poll(): Promise<void> {
    if (this.#isStale && !this.#isListing) await this.#listVolumes();
    // A task that needs the records reports that they are corrupt.
    await this.#refresh().catch(() => {});
  }

  /** While the engine does not respond, its last list stays. */
  async #listVolumes(): Promise<void> {
    const { engine } = this.#agent;
    if (engine === undefined || engine.isUnreachable) return;
    this.#isListing = true;
    this.#isStale = false;
    this.#volumes = await listEngineVolumes(engine).catch(() => {
      this.#isStale = true;
      return this.#volumes;
    });
    this.#isListing = false;
  }

  async #refresh(places?: readonly string[]): Promise<void> {
    const before = this.value;
    await this.#shares.refresh(performance.now(), places, this.#sought);
    if (!isDeepStrictEqual(before, this.value)) this.#onChange();
  }
}
