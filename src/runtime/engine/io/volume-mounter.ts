/**
 * An engine mounts a network volume, or one of a plugin, only while a container uses it. To reach its files, the agent
 * therefore runs an idle container like a keeper (`volume-keepers.ts`).
 */
import { randomBytes } from 'node:crypto';
import { stat } from 'node:fs/promises';
import * as z from 'zod';
import { KEEPER_LABEL, keeperJson } from '../wire/container-json.ts';
import {
  EngineClient,
  type EngineSocket,
  ignoreMissing,
  ignoreStatuses,
  WORK_MS_MAX,
} from './engine-client.ts';
import { Images, SANDBOX_IMAGE } from './images.ts';

const volumeJson = z.object({ Name: z.string(), Mountpoint: z.string() });
const stateJson = z.object({ State: z.object({ Pid: z.int() }) });
const containersJson = z.array(z.object({ Id: z.string() }));

export interface VolumeMount {
  /** The volume's files on the host. */
  readonly path: string;
  release(): Promise<void>;
}

export class VolumeMounter {
  readonly #client: EngineClient;
  readonly #images: Images;
  /** It differs from the owner of the node's keepers, which are removed unless a pin needs them. */
  readonly #owner: string;

  constructor(socket: EngineSocket, nodeId: string) {
    this.#client = new EngineClient(socket);
    this.#images = new Images(this.#client, { prefersLocalImages: true });
    this.#owner = `mount-${nodeId}`;
  }

  async mount(volume: string): Promise<VolumeMount> {
    const client = this.#client;
    const inspect = () =>
      client.call(volumeJson, { path: `/volumes/${volume}` }).catch(ignoreMissing);
    // A mount would create a missing volume as a local one.
    if ((await inspect())?.Name !== volume)
      throw new Error(`volume ${volume} does not exist on this node: start its service once`);
    await this.#images.ensureSandbox();
    const name = `shoal-mount.${volume}.${randomBytes(4).toString('hex')}`;
    const json = keeperJson(this.#owner, SANDBOX_IMAGE, volume, 'no');
    const call = { method: 'POST', msMax: WORK_MS_MAX } as const;
    try {
      await client.act({ ...call, path: '/containers/create', query: { name }, json });
      await client.act({ ...call, path: `/containers/${name}/start` });
      const { State } = await client.call(stateJson, { path: `/containers/${name}/json` });
      const path = (await inspect())?.Mountpoint ?? '';
      // In another mount namespace, that path would be an empty directory.
      if (!(await isSameFile(path, `/proc/${State.Pid}/root/volume`)))
        throw new Error(
          `the agent cannot see where the engine mounts volume ${volume}: run both in one mount namespace, or set the label shoal.backup.exclude`,
        );
      return { path, release: () => this.#remove(name) };
    } catch (error) {
      await this.#remove(name).catch(() => {});
      throw error;
    }
  }

  /** Releases the mounts of an agent that has crashed. They would keep a block device from moving to another node. */
  async releaseAll(): Promise<void> {
    const filters = JSON.stringify({ label: [`${KEEPER_LABEL}=${this.#owner}`] });
    const call = { path: '/containers/json', query: { all: '1', filters } };
    for (const { Id } of await this.#client.call(containersJson, call)) await this.#remove(Id);
  }

  close(): void {
    this.#client.close();
  }

  async #remove(container: string): Promise<void> {
    const call = { path: `/containers/${container}`, query: { force: '1' }, msMax: WORK_MS_MAX };
    await this.#client.act({ method: 'DELETE', ...call }).catch(ignoreStatuses(404, 409));
  }
}

async function isSameFile(...paths: readonly [string, string]): Promise<boolean> {
  const [a, b] = await Promise.all(paths.map((path) => stat(path).catch(() => undefined)));
  return a !== undefined && a.dev === b?.dev && a.ino === b.ino;
}
