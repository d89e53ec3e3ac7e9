import { chooseVolumeRuntime, listData, toMounting } from '../../../../model/pins.ts';
import type { TaskObject } from '../../../../model/service-model.ts';
import { expandForReplica } from '../../../../model/templates.ts';
import type { RestoreJob } from '../wire/requests.ts';
import { isBind, trimSlashes } from './staging.ts';

/** How long a restore waits for a task to stop, in addition to the task's own grace period. */
export const STOP_MS_MAX = 180_000;

export interface ReplacedData extends Pick<RestoreJob, 'sources' | 'templates' | 'runtime'> {
  /** The mount sources that lead into the data, such as a subdirectory or a symbolic link. Only the node can tell. */
  readonly aliases?: readonly string[] | undefined;
}

/** Returns the names by which tasks refer to the data that is replaced. */
export const listDataNames = ({ sources, templates = [], aliases = [] }: ReplacedData) => [
  ...sources.map(({ source }) => source),
  ...templates,
  ...aliases,
];

/** Unlike `listData`, this includes read-only bind mounts and sockets. */
export const listMounted = (task: TaskObject) =>
  (task.spec.container.mounts ?? []).flatMap(({ source }) =>
    source ? expandForReplica(source, toMounting(task), task.slot) : [],
  );

/** Returns whether a task on the restore's node mounts any of the data that is replaced. */
export function usesData(task: TaskObject, job: ReplacedData): boolean {
  const mounting = toMounting(task);
  const data = listData(mounting, task.slot).map((one) => (isBind(one) ? trimSlashes(one) : one));
  return listDataNames(job).some((source) =>
    isBind(source)
      ? data.includes(trimSlashes(source))
      : data.includes(source) && chooseVolumeRuntime(mounting) === job.runtime,
  );
}
