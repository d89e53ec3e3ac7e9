/**
 * Docker *seeds* an empty volume when it creates a container: it copies the image's directory into the volume, with its
 * owner and mode. A task is created while its predecessor still runs, and that one could lose access to the volume. So
 * such a container is created with `NoCopy`, and a throwaway container seeds the volume just before the start. Podman
 * seeds at the start anyway.
 */
import { opendir } from 'node:fs/promises';
import * as z from 'zod';
import type { Mount } from '../../../model/service-model.ts';
import type { RuntimeTask } from '../../core/runtime.ts';
import { type EngineClient, ignoreMissing, WORK_MS_MAX } from './engine-client.ts';

/** Lists the volumes whose seeding was deferred. Their names contain no comma. */
const UNSEEDED_LABEL = 'com.docker.shoal.unseeded';

const volumeJson = z.object({ Mountpoint: z.string().default('') });
const usersJson = z.array(z.unknown());
const mountJson = z.looseObject({
  Type: z.string(),
  Source: z.string().default(''),
  VolumeOptions: z.looseObject({}).nullish(),
});
const containerJson = z.object({
  Image: z.string().default(''),
  Config: z.object({ Labels: z.record(z.string(), z.string()).nullish() }),
  HostConfig: z.object({ Mounts: z.array(mountJson).nullish() }).optional(),
});

/** Returns the task from which to create the container, which is `task` itself if nothing is deferred. @throws EngineError */
export async function deferSeeding(client: EngineClient, task: RuntimeTask): Promise<RuntimeTask> {
  const { mounts = [] } = task.container;
  const deferred: Mount[] = [];
  for (const mount of mounts) if (await wouldSeedInUse(client, mount)) deferred.push(mount);
  if (deferred.length === 0) return task;
  const withoutCopy = mounts.map((mount) =>
    deferred.includes(mount) ? { ...mount, volume: { ...mount.volume, noCopy: true } } : mount,
  );
  return {
    ...task,
    labels: { ...task.labels, [UNSEEDED_LABEL]: deferred.map(({ source }) => source).join() },
    container: { ...task.container, mounts: withoutCopy },
  };
}

async function wouldSeedInUse(client: EngineClient, mount: Mount): Promise<boolean> {
  const { type, source, volume } = mount;
  if (type !== 'volume' || !source || volume?.noCopy || (await client.isPodman())) return false;
  const path = `/volumes/${encodeURIComponent(source)}`;
  const found = await client.call(volumeJson, { path }).catch(ignoreMissing);
  if (found === undefined || (await hasFiles(`${found.Mountpoint}/${volume?.subpath ?? ''}`)))
    return false;
  const query = { filters: JSON.stringify({ volume: [source] }) };
  return (await client.call(usersJson, { path: '/containers/json', query })).length > 0;
}

/** False if the agent cannot see the directory. The engine then decides at the start. */
async function hasFiles(path: string): Promise<boolean> {
  await using directory = path === '/' ? undefined : await opendir(path).catch(() => undefined);
  return Boolean(await directory?.read().catch(() => null));
}

/** Seeds the volumes that `deferSeeding` has skipped, if they are still empty. @throws EngineError */
export async function seedVolumes(client: EngineClient, containerId: string): Promise<void> {
  if (await client.isPodman()) return;
  const path = `/containers/${containerId}/json`;
  const container = await client.call(containerJson, { path }).catch(ignoreMissing);
  const sources = container?.Config.Labels?.[UNSEEDED_LABEL]?.split(',');
  if (container === undefined || sources === undefined) return;
  const Mounts = (container.HostConfig?.Mounts ?? [])
    .filter(({ Type, Source }) => Type === 'volume' && sources.includes(Source))
    .map((mount) => ({ ...mount, VolumeOptions: { ...mount.VolumeOptions, NoCopy: false } }));
  const name = `shoal-seed-${containerId}`;
  const work = { msMax: WORK_MS_MAX };
  const remove = () =>
    client
      .act({ method: 'DELETE', path: `/containers/${name}`, query: { v: '1' }, ...work })
      .catch(ignoreMissing);
  // An agent that crashed during an earlier start may have left it.
  await remove();
  // The container never runs, but Docker requires a command.
  const json = {
    Image: container.Image,
    Entrypoint: ['none'],
    HostConfig: { NetworkMode: 'none', Mounts },
  };
  await client.act({ method: 'POST', path: '/containers/create', query: { name }, json, ...work });
  await remove();
}
