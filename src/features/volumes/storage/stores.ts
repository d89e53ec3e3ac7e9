/** Each runtime keeps its volumes in folders of its own. */

import { execFile } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { mkdir, opendir, readdir, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { isDeepStrictEqual, promisify } from 'node:util';
import pMap from 'p-map';
import * as z from 'zod';
import { conflict, requestJson, type Upstream } from '../../../api/index.ts';
import { errorCode } from '../../../base/error.ts';
import { findBoundDirectory } from '../../../model/bound-volumes.ts';
import type { VolumeRuntime } from '../../../model/data-identity.ts';
import { isVolumeName } from '../../../model/pins.ts';
import type { Labels } from '../../../model/swarm-model.ts';
import { describeDevice, IMAGE_VOLUME_LABEL, isAnonymous } from '../../../model/volumes.ts';
import { KEEPER_LABEL, OWNER_LABEL } from '../../../runtime/index.ts';

export interface StoredVolume {
  readonly name: string;
  readonly folder: string;
  readonly labels: Labels;
  readonly isForeign: boolean;
  /** The host's directory that the engine mounts at `folder` while the volume is in use. */
  readonly boundTo?: string | undefined;
  /** See `describeDevice`. */
  readonly device?: string | undefined;
  /** For an anonymous volume, or that of an image's `VOLUME`: the tasks whose containers have it. */
  readonly unnamedIn?: readonly { readonly taskId: string; readonly target: string }[];
  /** These running containers have it mounted. */
  readonly containers: readonly {
    readonly name: string;
    readonly isWriter: boolean;
    readonly taskId: string | undefined;
    /** The service of a task: of this swarm, of an earlier installation, or of Docker's swarm. */
    readonly service?: string | undefined;
  }[];
}

export interface VolumeStore {
  readonly runtime: VolumeRuntime;
  list(): Promise<StoredVolume[]>;
  /** Creates the volume unless it exists, and returns its folder. Data that is moved there keeps its owner and mode. */
  create(name: string, labels: Labels): Promise<string>;
  remove(name: string): Promise<void>;
}

/** No volume has a name with a leading dot. */
const REMOVED_PREFIX = '.removed-';

/** @param dataDir This is the folder of the host runtime. Its `volumes` may be a file system of its own. */
export function openHostStore(dataDir: string): VolumeStore {
  const root = join(dataDir, 'volumes');
  const folderOf = (name: string) => join(root, name, '_data');
  return {
    runtime: 'host',
    list: async () =>
      (await readdir(root)).filter(isVolumeName).map((name) => ({
        name,
        folder: folderOf(name),
        labels: {},
        isForeign: false,
        containers: [],
      })),
    async create(name) {
      await mkdir(folderOf(name), { recursive: true });
      return folderOf(name);
    },
    async remove(name) {
      // An interrupted removal must not leave a part of the data under its name.
      await rename(join(root, name), join(root, REMOVED_PREFIX + randomUUID()));
      // The files of interrupted removals go too.
      for (const removed of await readdir(root))
        if (removed.startsWith(REMOVED_PREFIX)) await removeTree(join(root, removed));
    },
  };
}

async function removeTree(path: string): Promise<void> {
  await rm(path, { recursive: true, force: true, maxRetries: 3 }).catch((error) => {
    if (errorCode(error) !== 'ENAMETOOLONG') throw error;
    // Unlike Node, rm(1) descends by descriptors, and so to any depth.
    return promisify(execFile)('rm', ['-rf', '--', path]);
  });
}

/** An engine deletes the files before it answers. */
const REMOVE_MS_MAX = 3_600_000;
const texts = z.record(z.string(), z.string()).nullish();
const volumeJson = z.object({
  Name: z.string(),
  Driver: z.string(),
  Mountpoint: z.string(),
  Labels: texts,
  Options: texts,
  Scope: z.string().nullish(),
});
const volumesJson = z.object({ Volumes: z.array(volumeJson).nullish() });
const podmanVolumeJson = volumeJson.extend({ NeedsChown: z.boolean().optional() });
const versionJson = z.object({ Components: z.array(z.object({ Name: z.string() })).nullish() });
const containersJson = z.array(
  z.object({
    Id: z.string(),
    Names: z.array(z.string()).nullish(),
    State: z.string(),
    Labels: texts,
    Mounts: z
      .array(
        z.object({
          Name: z.string().optional(),
          Destination: z.string().optional(),
          RW: z.boolean().optional(),
        }),
      )
      .nullish(),
  }),
);
const inspectedJson = z.object({ State: z.object({ Status: z.string() }) });
const INSPECTS_MAX = 16;
/** An inspection waits while its container starts or stops. */
const INSPECT_MS_MAX = 2_000;
/** An engine reports `removing` only after the container's processes have ended. */
const STOPPED_STATES = ['created', 'configured', 'exited', 'stopped', 'dead', 'removing'];
const REMOVING_POLL_MS = 200;
const REMOVING_MS_MAX = 300_000;
const TASK_LABEL = 'com.docker.swarm.task.id';

type Container = z.infer<typeof containersJson>[number];
/** It only keeps the volume from being pruned, and does not use it. */
const isKeeper = ({ Labels }: Container) => Labels?.[KEEPER_LABEL] !== undefined;

/**
 * Podman 4 resets the owner and mode of a volume's top directory at the first mount, even if the volume has data.
 * It skips volumes that were created with an explicit owner, and applies that owner only at creation.
 */
const PODMAN_KEEP_OWNER = { o: 'uid=0' };
/** The options of a volume that is only a directory. Podman reports the parsed `UID` too. */
const PLAIN_OPTIONS = [{}, { ...PODMAN_KEEP_OWNER, UID: '0' }];

const isForeign = ({ Driver, Options }: Pick<z.infer<typeof volumeJson>, 'Driver' | 'Options'>) =>
  Driver !== 'local' || !PLAIN_OPTIONS.some((plain) => isDeepStrictEqual(plain, Options ?? {}));

const listMounts = (containers: readonly Container[], volume: string) =>
  containers.flatMap(({ Labels, Mounts }) => {
    const taskId = Labels?.[TASK_LABEL];
    const target = Mounts?.find(({ Name }) => Name === volume)?.Destination;
    return taskId && target ? { taskId, target } : [];
  });

export interface EngineVolume {
  readonly name: string;
  readonly driver: string;
  readonly options: Labels;
  /** Its plugin says that all nodes have the same volume under this name. */
  readonly isGlobal: boolean;
}

const LIST_MS_MAX = 5_000;

export async function listEngineVolumes(engine: Upstream): Promise<EngineVolume[]> {
  const { status, json } = await requestJson(engine, { path: '/volumes', timeoutMs: LIST_MS_MAX });
  if (status >= 400)
    throw conflict(`the container engine did not list its volumes: status ${status}`);
  return (volumesJson.parse(json).Volumes ?? []).map(({ Name, Driver, Options, Scope }) => ({
    name: Name,
    driver: Driver,
    options: Options ?? {},
    isGlobal: Scope === 'global',
  }));
}

export function openEngineStore(engine: Upstream): VolumeStore {
  const call = async (request: Parameters<typeof requestJson>[1]) => {
    const { status, json } = await requestJson(engine, request);
    if (status < 400) return json;
    const { message = `status ${status}` } = (json ?? {}) as { readonly message?: string };
    throw conflict(`the container engine rejected the request: ${message}`);
  };
  const readContainers = async () => {
    const all = containersJson.parse(await call({ path: '/containers/json?all=1' }));
    // Docker lists a container as running for ever if a full disk kept it from saving the exit. An inspection is right.
    const running = all.filter(
      (one) => one.State === 'running' && !isKeeper(one) && one.Mounts?.some(({ Name }) => Name),
    );
    await pMap(
      running,
      async (container) => {
        const request = { path: `/containers/${container.Id}/json`, timeoutMs: INSPECT_MS_MAX };
        const { data } = inspectedJson.safeParse(await call(request).catch(() => undefined));
        if (data?.State.Status === 'exited') container.State = 'exited';
      },
      { concurrency: INSPECTS_MAX },
    );
    return (volume: string) => all.filter(({ Mounts }) => Mounts?.some((m) => m.Name === volume));
  };
  const createVolume = async (json: object) =>
    volumeJson.parse(await call({ method: 'POST', path: '/volumes/create', json })).Mountpoint;
  const createOnPodman = async (Name: string, labels: Labels) => {
    const { json } = await requestJson(engine, { path: `/v4.0.0/libpod/volumes/${Name}/json` });
    const old = podmanVolumeJson.safeParse(json).data;
    // Podman also finds a volume by a prefix of its name.
    if (old?.Name !== Name)
      return createVolume({ Name, Labels: labels, DriverOpts: PODMAN_KEEP_OWNER });
    // Options cannot be changed, so an unused volume is recreated. Podman refuses if a container refers to it.
    if (
      old.NeedsChown &&
      !isForeign(old) &&
      (await isEmptyFolder(old.Mountpoint).catch(() => false))
    )
      await requestJson(engine, { method: 'DELETE', path: `/volumes/${Name}` });
    return createVolume({ Name, Labels: old.Labels, DriverOpts: PODMAN_KEEP_OWNER });
  };
  return {
    runtime: 'engine',
    async list() {
      const { Volumes } = volumesJson.parse(await call({ path: '/volumes' }));
      const usersOf = await readContainers();
      return (Volumes ?? []).map(({ Name, Driver, Mountpoint, Labels, Options }) => ({
        name: Name,
        folder: Mountpoint,
        labels: Labels ?? {},
        isForeign: isForeign({ Driver, Options }),
        boundTo: findBoundDirectory({ name: Driver, options: Options ?? {} }),
        device: describeDevice(Options ?? {}),
        ...((isAnonymous(Name) || Labels?.[IMAGE_VOLUME_LABEL] !== undefined) && {
          unnamedIn: listMounts(usersOf(Name), Name),
        }),
        containers: usersOf(Name)
          .filter((one) => !STOPPED_STATES.includes(one.State) && !isKeeper(one))
          .map(({ Id, Names, Mounts, Labels }) => ({
            name: Names?.[0]?.replace(/^\//, '') ?? Id,
            isWriter: Mounts?.some((mount) => mount.Name === Name && mount.RW !== false) === true,
            taskId: Labels?.[TASK_LABEL],
            service: Labels?.['com.docker.swarm.service.name'],
          })),
      }));
    },
    async create(Name, Labels) {
      const { Components } = versionJson.parse(await call({ path: '/version' }));
      const isPodman = Components?.some((component) => component.Name.startsWith('Podman'));
      return isPodman ? createOnPodman(Name, Labels) : createVolume({ Name, Labels });
    },
    async remove(name) {
      // The containers of ended tasks remain for their logs, and the engine keeps their volumes.
      for (const one of (await readContainers())(name))
        if (isKeeper(one) || (one.State === 'exited' && one.Labels?.[OWNER_LABEL] !== undefined))
          // The task worker may be removing it too. If it stays, the removal of the volume fails.
          await call({
            method: 'DELETE',
            path: `/containers/${one.Id}${isKeeper(one) ? '?force=1' : ''}`,
          }).catch(() => {});
      const endMs = performance.now() + REMOVING_MS_MAX;
      while (
        performance.now() < endMs &&
        (await readContainers())(name).some(({ State }) => State === 'removing')
      )
        await delay(REMOVING_POLL_MS);
      await call({ method: 'DELETE', path: `/volumes/${name}`, timeoutMs: REMOVE_MS_MAX });
    },
  };
}

export async function isEmptyFolder(path: string): Promise<boolean> {
  await using folder = await opendir(path).catch((error) => {
    if (errorCode(error) !== 'ENOENT') throw error;
    const message = `the agent cannot see the directory ${path}: run it on the engine's host`;
    throw conflict(message);
  });
  return (await folder.read()) === null;
}
