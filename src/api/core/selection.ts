import { compareText } from '../../base/collections.ts';
import { listedPortsJson } from '../../model/container-ports.ts';
import type { HistoryItem } from '../../model/history.ts';
import {
  NAMESPACE_LABEL,
  type ServiceObject,
  TASK_STATES,
  type TaskObject,
  taskName,
} from '../../model/service-model.ts';
import type { Labels, NetworkObject, NodeView, SecretSpec } from '../../model/swarm-model.ts';
import { hasCause } from '../../model/task-causes.ts';
import { badRequest } from '../wire/errors.ts';
import type { HostContainer } from '../wire/host-container-json.ts';
import type { HistoryQuery } from '../wire/records.ts';
import { readShownStates } from '../wire/task-states.ts';
import { matchesPorts } from './container-filters.ts';
import {
  booleanFilter,
  type Filters,
  matchesAny,
  matchesLabels,
  matchesPattern,
  matchesPrefix,
  matchesValue,
  requireValues,
} from './filters.ts';

/** Returns the stack that the filters ask for, so that a list need not look at the objects of all others. */
export function stackOfFilters(filters: Filters): string | undefined {
  const prefix = `${NAMESPACE_LABEL}=`;
  return filters
    .get('label')
    ?.find((one) => one.startsWith(prefix))
    ?.slice(prefix.length);
}

export const NODE_FILTERS = ['id', 'label', 'membership', 'name', 'node.label', 'role'];

export function selectNodes(nodes: readonly NodeView[], filters: Filters): NodeView[] {
  const choices = { role: ['manager', 'worker'], membership: ['accepted', 'pending'] };
  for (const [key, allowed] of Object.entries(choices))
    for (const value of filters.get(key) ?? [])
      if (!allowed.includes(value)) throw badRequest(`invalid ${key} filter: '${value}'`);
  return nodes.filter(
    ({ id, spec, description }) =>
      matchesPrefix(filters, 'id', id) &&
      matchesPrefix(filters, 'name', description.hostname, spec.name) &&
      matchesValue(filters, 'role', spec.role) &&
      matchesValue(filters, 'membership', 'accepted') &&
      matchesLabels(filters, 'label', description.engineLabels) &&
      matchesLabels(filters, 'node.label', spec.labels),
  );
}

export const NETWORK_FILTERS = ['dangling', 'driver', 'id', 'label', 'name', 'scope', 'type'];
export const PRUNE_FILTERS = ['label', 'label!', 'until'];

/** @param used Ids of the networks with an attachment. */
export function selectNetworks(
  networks: readonly NetworkObject[],
  used: ReadonlySet<string>,
  filters: Filters,
): NetworkObject[] {
  requireValues(filters, 'type', ['custom', 'builtin']);
  const dangling = booleanFilter(filters, 'dangling');
  return networks.filter(
    ({ id, spec }) =>
      matchesPattern(filters, 'id', id) &&
      matchesPattern(filters, 'name', spec.name) &&
      matchesValue(filters, 'driver', spec.driver) &&
      matchesValue(filters, 'scope', 'swarm') &&
      matchesValue(filters, 'type', 'custom') &&
      matchesLabels(filters, 'label', spec.labels) &&
      (dangling === undefined || dangling === !used.has(id)),
  );
}

/**
 * Applies the filters of `docker ps`, except `before` and `since`. Host tasks are shown without mounts and networks, so
 * those filters match none.
 *
 * @param isAll Not only running ones.
 */
export function selectHostContainers(
  containers: readonly HostContainer[],
  filters: Filters,
  isAll: boolean,
): HostContainer[] {
  if (['annotation', 'network', 'volume'].some((key) => filters.has(key))) return [];
  const isTask = booleanFilter(filters, 'is-task') ?? true;
  return containers.filter(
    ({ id, name, image, labels, state, exitCode = 0, health, ports = [] }) =>
      isTask &&
      (isAll || filters.has('status') || state === 'running') &&
      matchesPattern(filters, 'id', id) &&
      (matchesPattern(filters, 'name', name) || matchesPattern(filters, 'name', `/${name}`)) &&
      matchesValue(filters, 'status', state === 'prepared' ? 'created' : state) &&
      matchesAny(
        filters,
        'exited',
        (value) => state === 'exited' && Number.parseInt(value, 10) === exitCode,
      ) &&
      matchesValue(filters, 'health', health) &&
      matchesPorts(filters, listedPortsJson(ports)) &&
      matchesValue(filters, 'ancestor', 'host', image) &&
      matchesLabels(filters, 'label', labels),
  );
}

export const SECRET_FILTERS = ['id', 'label', 'name', 'names'];
export const CONFIG_FILTERS = ['id', 'label', 'name'];

/** The filter `name` matches a prefix and `names` the whole name, as in Docker. */
export function selectBlobs<
  Blob extends { readonly id: string; readonly spec: Pick<SecretSpec, 'name' | 'labels'> },
>(blobs: readonly Blob[], filters: Filters): Blob[] {
  return blobs.filter(
    ({ id, spec }) =>
      matchesPrefix(filters, 'id', id) &&
      matchesPrefix(filters, 'name', spec.name) &&
      matchesValue(filters, 'names', spec.name) &&
      matchesLabels(filters, 'label', spec.labels),
  );
}

export function isSelectedForPrune(
  labels: Readonly<Record<string, string>>,
  createdAtMs: number,
  filters: Filters,
  untilMs: number,
): boolean {
  return (
    createdAtMs <= untilMs &&
    matchesLabels(filters, 'label', labels) &&
    !(filters.has('label!') && matchesLabels(filters, 'label!', labels))
  );
}

export function selectHistory(
  history: readonly HistoryItem[],
  { object, limit }: HistoryQuery,
): readonly HistoryItem[] {
  if (object === undefined) return history.slice(-limit);
  // An attempt with a revoked credential has only its id.
  const named = history.filter((one) => one.objectKind === 'credential' && one.name === object);
  const credentials = new Set<string | undefined>(named.map(({ id }) => id));
  // The entries of a caller or role would displace those of an object with the same name.
  const isObject = history.some(
    ({ objectKind, name }) => name === object && !['credential', 'request'].includes(objectKind),
  );
  const isNamed = ({ objectKind, id, name, by, role, credential }: HistoryItem) =>
    [objectKind, name, id].includes(object) ||
    (!isObject && ([by, role].includes(object) || credentials.has(credential))) ||
    (object.length >= 12 && id.startsWith(object));
  // A service's tasks belong to it. Their names begin with its name and their slot.
  const service = history.find(
    (item) => item.objectKind === 'service' && item.id.startsWith(object) && object.length >= 12,
  );
  const isOfTask = ({ objectKind }: HistoryItem) => ['task', 'request'].includes(objectKind);
  const prefix = `${service?.name ?? object}.`;
  return history
    .filter((item) => isNamed(item) || (isOfTask(item) && item.name.startsWith(prefix)))
    .slice(-limit);
}

export const SERVICE_FILTERS = ['id', 'label', 'mode', 'name', 'runtime'];

/** Docker lists services and tasks in this order. */
export const byId = (a: { readonly id: string }, b: { readonly id: string }) =>
  compareText(a.id, b.id);

export function selectServices(
  services: readonly ServiceObject[],
  filters: Filters,
  show: (labels: Labels) => Labels,
): ServiceObject[] {
  return services
    .filter(
      ({ id, spec }) =>
        matchesPrefix(filters, 'id', id) &&
        matchesPrefix(filters, 'name', spec.name) &&
        matchesValue(filters, 'mode', spec.mode.kind) &&
        matchesValue(filters, 'runtime', 'container') &&
        matchesLabels(filters, 'label', show(spec.labels)),
    )
    .sort(byId);
}

/** `GET /services?status=true` reports these counts. */
export function countTasks({ spec: { mode }, job }: ServiceObject, tasks: readonly TaskObject[]) {
  // Only the tasks of a job's current iteration count.
  const current =
    job === undefined ? tasks : tasks.filter((task) => task.jobIteration === job.iteration);
  const completed =
    job === undefined ? 0 : current.filter(({ status }) => status.state === 'complete').length;
  const running = current.filter(({ status }) => status.state === 'running').length;
  if (mode.kind === 'replicated') return { running, completed, desired: mode.replicas };
  if (mode.kind === 'replicated-job') return { running, completed, desired: mode.maxConcurrent };
  // A task that a down node has yet to start is pending, not missing.
  const desired = current
    .filter(
      ({ status }) =>
        job || status.state === 'running' || !hasCause(status, 'nodeDown', 'writerNodeDown'),
    )
    .map(readShownStates)
    .filter(
      ({ desiredState, state }) =>
        desiredState === 'running' || (desiredState === 'complete' && state !== 'complete'),
    ).length;
  return { running, completed, desired };
}

/** `_up-to-date` is undocumented; the CLI's progress display uses it. */
export const TASK_FILTERS = [
  ...['_up-to-date', 'desired-state', 'id', 'label', 'name', 'node', 'runtime', 'service'],
];

/** Applies all filters except `service`, `node` and `_up-to-date`, which involve other objects. */
export function selectTasks(
  tasks: readonly TaskObject[],
  filters: Filters,
  show: (labels: Labels) => Labels,
): TaskObject[] {
  for (const value of filters.get('desired-state') ?? []) {
    if (!(TASK_STATES as readonly string[]).includes(value.toLowerCase()))
      throw badRequest(`Invalid desired-state filter: '${value}'`);
  }
  const states = filters.get('desired-state')?.map((value) => value.toLowerCase());
  return tasks
    .filter(
      (task) =>
        matchesPrefix(filters, 'id', task.id) &&
        matchesPrefix(filters, 'name', taskName(task)) &&
        (states?.includes(readShownStates(task).desiredState) ?? true) &&
        matchesValue(filters, 'runtime', 'container', '') &&
        matchesLabels(filters, 'label', show(task.serviceLabels)),
    )
    .sort(byId);
}
