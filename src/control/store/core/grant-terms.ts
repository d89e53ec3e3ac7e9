/** Derives from the store what each attachment's node may publish, and for how long. */
import { attempt } from '../../../base/attempt.ts';
import {
  GRANTED_HOSTNAME_CHARS_MAX,
  type GrantedEndpoint,
  type GrantStanding,
  type GrantTerms,
} from '../../../model/endpoint-grants.ts';
import { taskIdOfRouteKey } from '../../../model/https/http-routes.ts';
import { isGatewayAttachment } from '../../../model/network-routes.ts';
import { compareTaskStates, slotName, type TaskObject } from '../../../model/service-model.ts';
import type { NodeObject, ServiceId } from '../../../model/swarm-model.ts';
import { expandContainer } from '../../../model/templates.ts';
import type { KeyedAttachment } from '../../wire/model.ts';
import type { ReadonlyState } from './state.ts';
import { taskIdOfKey } from './task-attachments.ts';

export const taskOf = (state: ReadonlyState, { key }: KeyedAttachment) =>
  state.row('task', taskIdOfKey(key) ?? '');

export const isStopped = ({ desiredState }: TaskObject): boolean =>
  compareTaskStates(desiredState, 'shutdown') >= 0;

export const isStarting = (task: TaskObject): boolean =>
  !isStopped(task) && compareTaskStates(task.status.state, 'running') < 0;

/** Returns the endpoint as an honest agent of any release publishes it. */
export function describeEndpoint(state: ReadonlyState, row: KeyedAttachment): GrantedEndpoint {
  const task = taskOf(state, row);
  if (task === undefined) return { ...row, isGateway: isGatewayAttachment(row) };
  const { serviceId: id, serviceName: name, id: taskId, slot } = task;
  const { createdAtMs } = taskIdOfRouteKey(row.key) === undefined ? task : row;
  return { ...row, createdAtMs, service: { id, name, taskId, slot } };
}

export function optionalTermsOf(
  state: ReadonlyState,
  row: KeyedAttachment,
): Omit<GrantTerms, 'digest'> {
  const task = taskOf(state, row);
  const node = state.row('node', row.nodeId);
  if (task === undefined || node === undefined) return {};
  const hasNames = task.spec.networks?.some(({ target }) => target === row.networkId);
  const hostname = hasNames ? expandHostname(task, node) : undefined;
  return { specVersion: task.specVersion, ...(hostname && { hostname }) };
}

function expandHostname(task: TaskObject, { id, description }: NodeObject): string | undefined {
  const { image, hostname } = task.spec.container;
  if (hostname === undefined) return undefined;
  const bare = { ...task, spec: { container: { image, hostname } } };
  const expanded = attempt(() => expandContainer(bare, { ...description, id }).hostname) ?? '';
  return expanded.length <= GRANTED_HOSTNAME_CHARS_MAX ? expanded.replace(/\.$/, '') : undefined;
}

/**
 * Returns a function that decides whether a task's grants still hold. It caches, so use it for one state only.
 *
 * A task that is desired keeps its grants even on a node that is down. The orchestrator stops such a task as soon as its
 * replacement starts, but clients need it until that one is running.
 */
export function judgeTasks(state: ReadonlyState) {
  const startingSlots = new Map<ServiceId, ReadonlySet<string>>();
  const listStarting = (id: ServiceId) =>
    new Set(state.pick('task', state.tasksOfService(id)).filter(isStarting).map(slotName));
  const awaitsReplacement = (task: TaskObject) =>
    startingSlots
      .getOrInsertComputed(task.serviceId, () => listStarting(task.serviceId))
      .has(slotName(task));
  return (task: TaskObject, node: NodeObject): GrantStanding => {
    if (!isStopped(task)) return 'active';
    if (node.state === 'ready') return 'stopping';
    if (node.spec.availability !== 'drain' && awaitsReplacement(task)) return 'active';
    return node.state === 'down' ? 'withdrawn' : 'stopping';
  };
}
