/** Decides where a service keeps lasting data. The leader stores the result in the service, and all rules read it there. */

import { groupBy } from '../base/collections.ts';
import { isDisposable, listLastingMounts } from './lasting-data.ts';
import { chooseVolumeRuntime, mountsVolume } from './pins.ts';
import {
  compareTaskStates,
  isTerminal,
  type Mount,
  type ServiceObject,
  type TaskObject,
} from './service-model.ts';
import { listSharedMounts, type ShareFacts } from './shared-storage.ts';

export type DataLocation = ServiceObject['lastingData'];

export interface DataFacts extends ShareFacts {
  services(): Iterable<ServiceObject>;
}

type Service = Pick<ServiceObject, 'spec' | 'lastingData'>;

/** A node reports on a task's mounts before it starts the task. One that it has rejected has written nothing. */
const hasStarted = ({ runningAtMs, status: { state } }: TaskObject) =>
  runningAtMs !== undefined ||
  (compareTaskStates(state, 'starting') >= 0 && state !== 'rejected' && state !== 'shutdown');

/** Returns whether a task's report may change the result of `locateData`. */
export function revealsData(before: TaskObject, after: TaskObject): boolean {
  const describe = (task: TaskObject) => {
    const { binds, imageVolumes } = task.status.data ?? {};
    return (binds ?? imageVolumes) && hasStarted(task) && JSON.stringify([binds, imageVolumes]);
  };
  const found = describe(after);
  return typeof found === 'string' && found !== describe(before);
}

/** Returns `unknown` if no node has reported what the bind mount's path is. */
function locateBind(
  { source, target }: Mount,
  started: readonly TaskObject[],
): DataLocation | 'unknown' {
  const users = started.filter(({ spec }) =>
    spec.container.mounts?.some((one) => one.source === source && one.target === target),
  );
  const reports = users.flatMap(({ status }) => status.data?.binds ?? []);
  const lasting = reports.filter(({ transient }) => !transient.includes(target));
  if (lasting.length > 0)
    return lasting.every(({ shared }) => shared.includes(target)) ? 'shared' : 'local';
  if (reports.length > 0) return undefined;
  // No report will come for a replica that has ended, and it is about to be placed again.
  const hasEnded = groupBy(users, ({ slot }) => slot)
    .values()
    .some((rows) => rows.every(({ status }) => isTerminal(status.state)));
  return hasEnded ? 'local' : 'unknown';
}

/** A job that mounts a service's volume follows that service's pin. The tasks of a batch keep no state between them. */
function isOwnData({ spec }: Service, { type, source = '' }: Mount, facts: DataFacts): boolean {
  const { mode } = spec;
  if (mode.kind !== 'replicated-job') return true;
  if (mode.totalCompletions > 1) return false;
  const volume = { name: source, runtime: chooseVolumeRuntime(spec) };
  return (
    type !== 'volume' ||
    ![...facts.services()].some(
      (one) => !one.job && !one.pendingDelete && mountsVolume(one.spec, volume),
    )
  );
}

/** Returns `local` if any lasting data is on a replica's own node, and `shared` if all is on shared storage. */
export function locateData(service: Service, facts: DataFacts): DataLocation {
  const { spec } = service;
  const mounts = listLastingMounts(spec, 1).filter((one) => isOwnData(service, one, facts));
  if (mounts.length === 0 || isDisposable(spec.labels)) return undefined;
  const tasks = [...facts.tasks];
  const started = tasks.filter(hasStarted);
  const shared = listSharedMounts(spec, 1, { ...facts, tasks }).map(({ target }) => target);
  const declared = spec.task.container.mounts ?? [];
  const places = declared
    .filter(({ target }) => mounts.some((one) => one.target === target))
    .map((mount) => {
      const found = mount.type === 'bind' ? locateBind(mount, started) : 'local';
      return found && shared.includes(mount.target) ? 'shared' : found;
    });
  const hasImageVolume = ({ status }: TaskObject) =>
    status.data?.imageVolumes?.some((own) => !declared.some(({ target }) => target === own.target));
  if (places.includes('local') || started.some(hasImageVolume)) return 'local';
  if (places.includes('shared')) return 'shared';
  return places.includes('unknown') ? service.lastingData : undefined;
}
