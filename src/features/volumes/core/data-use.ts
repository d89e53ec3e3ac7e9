/** Describes how a task, or a replica that a spec would have, uses the data of its node. */

import { cleanPath } from '../../../base/paths.ts';
import type { DataUse } from '../../../model/data-identity.ts';
import { shortImageName } from '../../../model/image-name.ts';
import { readLabel } from '../../../model/labels.ts';
import { isDisposable, listLastingMounts } from '../../../model/lasting-data.ts';
import {
  chooseVolumeRuntime,
  hasPinLabel,
  listData,
  listIdentified,
  listWrites,
  type Mounting,
  toMounting,
} from '../../../model/pins.ts';
import { NAMESPACE_LABEL, type TaskObject } from '../../../model/service-model.ts';
import { isSharedByDriver, locateMount } from '../../../model/shared-storage.ts';
import type { Labels } from '../../../model/swarm-model.ts';

/** @param labels The service's present labels, so that a change of them needs no new task. */
export function describeUse(task: TaskObject, labels: Labels): DataUse | undefined {
  const { id: taskId, slot, claims } = task;
  const isJob = task.jobIteration !== undefined;
  const use = describeSpecUse(toMounting(task), { taskId, slot, isJob, claims }, labels);
  const { order, from } = task.switchover ?? {};
  return use && order === 'start-first' && from ? { ...use, overlaps: from } : use;
}

type Replica = Pick<DataUse, 'taskId' | 'slot' | 'isJob'> & {
  readonly claims: TaskObject['claims'];
};

export function describeSpecUse(
  mounting: Mounting,
  { taskId, slot, isJob, claims }: Replica,
  labels = mounting.labels,
): DataUse | undefined {
  const lasting = listLastingMounts(mounting, slot);
  if (lasting.length === 0 && listData(mounting, slot).length === 0) return undefined;
  const stack = labels[NAMESPACE_LABEL];
  const named = readLabel('shoal.volumes.shared-with', labels) ?? [];
  const isFloating = slot > 0 && !claims && readLabel('shoal.volumes', labels) === undefined;
  const shareable = lasting.filter((mount) => !isSharedByDriver(mount)).map(locateMount);
  const binds = lasting.flatMap(({ type, source, target }) =>
    type === 'bind' ? { source: cleanPath(source), target } : [],
  );
  const { image, command = [], args = [], mounts = [] } = mounting.task.container;
  const runtime = chooseVolumeRuntime(mounting);
  const keepsImageVolumes = runtime === 'engine' && !isJob && !isDisposable(labels);
  return {
    ...(isFloating && { shareable }),
    ...(binds.length > 0 && { binds }),
    ...(binds.length < lasting.length && { hasVolumes: true }),
    ...(keepsImageVolumes && { declared: mounts.map(({ target }) => cleanPath(target)) }),
    ...(!hasPinLabel(labels) && {
      program: [shortImageName(image), ...command, ...args].join(' '),
    }),
    taskId,
    slot,
    isJob,
    service: mounting.name,
    claims: claims?.volumes,
    runtime,
    isPinned: claims !== undefined || hasPinLabel(labels),
    writes: listWrites(mounting, slot),
    sharedWith: [
      ...(claims?.sharedWith ?? []),
      ...named.flatMap((name) => (stack === undefined ? name : [name, `${stack}_${name}`])),
    ],
    volumes: listIdentified(mounting, slot),
  };
}
