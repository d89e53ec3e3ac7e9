/**
 * A replica has *lasting data* if it can write to a named volume, or to a bind-mounted directory on a persistent
 * filesystem (ADR 119). A spec shows which mounts may hold some. The task's node knows what a bind mount's path is, and
 * reports that. Until then, the mount counts.
 */

import { cleanPath, isBelow } from '../base/paths.ts';
import type { TaskData } from './data-identity.ts';
import { readLabel } from './labels.ts';
import { isEverywhere, type Mounting, toMounting } from './pins.ts';
import type { Mount, TaskObject } from './service-model.ts';
import type { Labels } from './swarm-model.ts';
import { expandForReplica } from './templates.ts';

/** These hold sockets and other state that a reboot clears. */
const RUNTIME_DIRECTORIES = ['/run', '/var/run'];
/** udisks mounts removable disks here. */
const MEDIA_DIRECTORY = '/run/media';
/** A task that mounts one of these as a whole works on the files of whichever host runs it. */
const HOST_DIRECTORIES = [
  ...['/tmp', '/var/log', '/var/lib/docker'],
  ...['/var/lib/docker/containers', '/var/lib/docker/volumes'],
];

/** Returns whether a mount may hold lasting data, as far as its spec shows. */
export function holdsData({ type, source = '', readOnly, volume }: Mount): boolean {
  if (readOnly || source === '') return false;
  if (type === 'volume') return volume?.driver?.options?.['type'] !== 'tmpfs';
  const path = cleanPath(source);
  return (
    type === 'bind' &&
    !isEverywhere(source) &&
    !HOST_DIRECTORIES.includes(path) &&
    !/\.sock(?:et)?$/.test(source) &&
    (isBelow(path, MEDIA_DIRECTORY) ||
      !RUNTIME_DIRECTORIES.some((directory) => isBelow(path, directory)))
  );
}

/**
 * Returns a replica's mounts whose data outlives its task. Templates that depend on the node or the task stay as they are.
 *
 * @param found What the node has reported for a task with these mounts.
 */
export const listLastingMounts = (
  { name, labels, task }: Mounting,
  slot: number,
  found?: TaskData,
) =>
  (task.container.mounts ?? [])
    .filter((mount) => holdsData(mount) && !found?.binds?.transient.includes(mount.target))
    .map((mount) => ({
      ...mount,
      source: expandForReplica(mount.source ?? '', { name, labels }, slot),
    }));

/** The user has declared that the data may be lost. */
export const isDisposable = (labels: Labels): boolean =>
  readLabel('shoal.volumes', labels) === 'free';

export const hasLastingData = (task: TaskObject, found = task.status.data): boolean =>
  !isDisposable(task.serviceLabels) &&
  listLastingMounts(toMounting(task), task.slot, found).length > 0;

/** Docker's default time between the stop signal and SIGKILL. */
export const GRACE_MS = 10_000;
/** A database may have to write gigabytes when it stops. */
export const DATA_GRACE_MS = 120_000;

export interface Grace {
  readonly graceMs: number;
  /** A shorter time for a process that ignores its stop signal, and so would not use the longer one. */
  readonly ignoredGraceMs?: number;
}

export function chooseGrace(explicitMs: number | undefined, hasData: boolean): Grace {
  return explicitMs === undefined && hasData
    ? { graceMs: DATA_GRACE_MS, ignoredGraceMs: GRACE_MS }
    : { graceMs: explicitMs ?? GRACE_MS };
}

export const graceOf = (task: TaskObject, found?: TaskData): Grace =>
  chooseGrace(task.spec.container.stopGracePeriodMs, hasLastingData(task, found));

export const limitGrace = (grace: Grace, limitMs: number): Grace => ({
  graceMs: Math.min(grace.graceMs, limitMs),
  ...(grace.ignoredGraceMs && { ignoredGraceMs: Math.min(grace.ignoredGraceMs, limitMs) }),
});
