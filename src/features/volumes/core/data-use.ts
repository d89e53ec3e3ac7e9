/** Describes how a task, or a replica that a spec would have, uses the data of its node. */
import type { DataUse } from '../../../model/data-identity.ts';
import { readLabel } from '../../../model/labels.ts';
import {
  chooseVolumeRuntime,
  listData,
  listIdentified,
  listWrites,
  type Mounting,
  toMounting,
} from '../../../model/pins.ts';
import { NAMESPACE_LABEL, type TaskObject } from '../../../model/service-model.ts';
import { isSharedByDriver, listLastingMounts, locateMount } from '../../../model/shared-storage.ts';
import type { Labels } from '../../../model/swarm-model.ts';

/** @param labels The service's present labels, so that a change of them needs no new task. */
export function describeUse(task: TaskObject, labels: Labels): DataUse | undefined {
  const { id: taskId, slot, claims } = task;
  const isJob = task.jobIteration !== undefined;
  return describeSpecUse(toMounting(task), { taskId, slot, isJob, claims }, labels);
}

type Replica = Pick<DataUse, 'taskId' | 'slot' | 'isJob'> & {
  readonly claims: TaskObject['claims'];
};

export function describeSpecUse(
  mounting: Mounting,
  { taskId, slot, isJob, claims }: Replica,
  labels = mounting.labels,
): DataUse | undefined {
  if (listData(mounting, slot).length === 0) return undefined;
  const stack = labels[NAMESPACE_LABEL];
  const named = readLabel('shoal.volumes.shared-with', labels) ?? [];
  const isFloating = slot > 0 && !claims && readLabel('shoal.volumes', labels) === undefined;
  const lasting = listLastingMounts(mounting, slot).filter((mount) => !isSharedByDriver(mount));
  return {
    ...(isFloating && { shareable: lasting.map(locateMount) }),
    taskId,
    slot,
    isJob,
    service: mounting.name,
    claims: claims?.volumes,
    runtime: chooseVolumeRuntime(mounting),
    isPinned: claims !== undefined || readLabel('shoal.volumes', labels) === 'pinned',
    writes: listWrites(mounting, slot),
    sharedWith: [
      ...(claims?.sharedWith ?? []),
      ...named.flatMap((name) => (stack === undefined ? name : [name, `${stack}_${name}`])),
    ],
    volumes: listIdentified(mounting, slot),
  };
}
