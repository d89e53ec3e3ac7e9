/**
 * Keeps volumes from being pruned. An engine spares only a volume that a container refers to, and `docker system prune`
 * removes the stopped containers first. So each volume gets a "keeper": a running pause container that mounts it
 * read-only. Its restart policy brings it back with the engine, also while no agent runs.
 */
import * as z from 'zod';
import { errorMessage } from '../../../base/error.ts';
import { KeyedQueue } from '../../../base/io/operation-queue.ts';
import { KEEPER_LABEL, keeperJson, keeperName } from '../wire/container-json.ts';
import {
  type EngineClient,
  EngineError,
  ignoreMissing,
  ignoreStatuses,
  WORK_MS_MAX,
} from './engine-client.ts';
import { type Images, SANDBOX_IMAGE } from './images.ts';

const keepersJson = z.array(
  z.object({
    Id: z.string(),
    State: z.string(),
    Mounts: z.array(z.object({ Name: z.string().optional() })).nullish(),
  }),
);
const volumeJson = z.object({ Name: z.string(), NeedsChown: z.boolean().optional() });

export class VolumeKeepers {
  readonly #client: EngineClient;
  readonly #images: Pick<Images, 'ensureSandbox'>;
  readonly #owner: string;
  readonly #changes = new KeyedQueue<string>();

  constructor(client: EngineClient, images: Pick<Images, 'ensureSandbox'>, owner: string) {
    this.#client = client;
    this.#images = images;
    this.#owner = owner;
  }

  /** Keeps those of the volumes that exist, and no others. A failure of one does not affect the rest. */
  keep(names: readonly string[]): Promise<void> {
    return this.#changes.run(this.#owner, async () => {
      const missing = new Set(names);
      for (const { Id, State, Mounts } of await this.#list()) {
        // A stopped keeper is replaced, which also repairs one that the engine cannot start.
        if (State === 'running' && missing.delete(Mounts?.[0]?.Name ?? '')) continue;
        const call = { path: `/containers/${Id}`, query: { force: '1' }, msMax: WORK_MS_MAX };
        await this.#client.act({ method: 'DELETE', ...call }).catch(ignoreStatuses(404, 409));
      }
      const failures: string[] = [];
      for (const name of missing)
        await this.#start(name).catch((error) => failures.push(`${name}: ${errorMessage(error)}`));
      if (failures.length > 0) throw new EngineError(0, failures.join('; '));
    });
  }

  /** For the host's shutdown, which would wait for them. The containers stay, so Docker starts them after the boot. */
  stop(): Promise<void> {
    return this.#changes.run(this.#owner, async () => {
      for (const { Id } of await this.#list())
        await this.#client
          .act({ method: 'POST', path: `/containers/${Id}/kill` })
          .catch(ignoreStatuses(404, 409, 500));
    });
  }

  #list() {
    const filters = JSON.stringify({ label: [`${KEEPER_LABEL}=${this.#owner}`] });
    return this.#client.call(keepersJson, {
      path: '/containers/json',
      query: { all: '1', filters },
    });
  }

  async #start(volume: string): Promise<void> {
    await this.#images.ensureSandbox();
    const isPodman = await this.#client.isPodman();
    const path = isPodman ? `/libpod/volumes/${volume}/json` : `/volumes/${volume}`;
    const found = await this.#client.call(volumeJson, { path }).catch(ignoreMissing);
    // A mount would create a missing volume. Podman also finds one by a prefix of its name, and gives a new one to the
    // user of its first container, which must be the task.
    if (found?.Name !== volume || found.NeedsChown) return;
    const name = keeperName(this.#owner, volume);
    const json = keeperJson(this.#owner, SANDBOX_IMAGE, volume);
    const call = { method: 'POST', msMax: WORK_MS_MAX } as const;
    await this.#client.act({ ...call, path: '/containers/create', query: { name }, json });
    await this.#client.act({ ...call, path: `/containers/${name}/start` });
  }
}
