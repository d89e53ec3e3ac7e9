import { chooseVolumeRuntime, listData, toMounting } from '../../../../model/pins.js';
import type { TaskObject } from '../../../../model/service-model.js';
import type { RestoreJob } from '../wire/requests.js';
import { isBind, trimSlashes } from './staging.js';

/** How long a restore waits for a task to stop, in addition to the task's own grace period. */
export const STOP_MS_MAX = 180_000;

/** Returns the names by which tasks refer to the data that is replaced. */
export const listDataNames = ({
  sources,
  templates = [],
}: Pick<RestoreJob, 'sources' | 'templates'>) => [
  ...sources.map(({ source }) => source),
  ...templates,
];

/** Returns whether a task on the restore's node mounts any of the data that is replaced. */
export function usesData(
  task: TaskObject,
  job: Pick<RestoreJob, 'sources' | 'templates' | 'runtime'>,
): boolean {
  const mounting = toMounting(task);
  const data = listData(mounting, task.slot).map((one) => (isBind(one) ? trimSlashes(one) : one));
  return listDataNames(job).some((source) =>
    isBind(source)
      ? data.includes(trimSlashes(source))
      : data.includes(source) && chooseVolumeRuntime(mounting) === job.runtime,
  );
}
