/**
 * A *single writer* is a replica whose data no other replica of its service writes. Its program probably cannot share
 * that data, as a database cannot. Any directory may be shared in ways that a node cannot see, so this does not depend
 * on the type of its filesystem (ADR 115).
 */

import type { TaskData } from './data-identity.ts';
import { readLabel } from './labels.ts';
import { isDisposable, listLastingMounts } from './lasting-data.ts';
import { hasPinLabel, type Mounting, toMounting } from './pins.ts';
import {
  compareTaskStates,
  isTerminal,
  type ServiceSpec,
  type TaskObject,
} from './service-model.ts';
import {
  findShare,
  isSharedByDriver,
  listSharedMounts,
  locateMount,
  type ShareFacts,
} from './shared-storage.ts';
import {
  hasLiveHost,
  type Labels,
  NODE_SHUT_DOWN_MESSAGE,
  type NodeObject,
} from './swarm-model.ts';
import { isWanted } from './task-predicates.ts';

type Service = Pick<ServiceSpec, 'mode' | 'labels'>;

type Host = Partial<Pick<NodeObject, 'description'>> | undefined;

/** With `shoal.volumes=free`, each node has its own disposable data, unless that is shared, or its node cannot tell. */
function listValuableMounts(
  mounts: ReturnType<typeof listLastingMounts>,
  labels: Labels,
  node: Host,
) {
  if (mounts.length === 0 || !isDisposable(labels)) return mounts;
  const shares = node?.description?.shares;
  const mayBeShared = (place: string) =>
    shares ? findShare(shares, place) !== undefined : place.startsWith('/');
  return mounts.filter((mount) => isSharedByDriver(mount) || mayBeShared(locateMount(mount)));
}

/** Returns the mounts that one replica alone writes: all of an only replica, and otherwise those that are named by slot. */
export function listOwnMounts(
  { mode, labels }: Service,
  mounting: Mounting,
  slot: number,
  node?: Host,
  found?: TaskData,
) {
  if (mode.kind !== 'replicated') return [];
  const mounts = listValuableMounts(listLastingMounts(mounting, slot, found), labels, node);
  if (mode.replicas <= 1) return mounts;
  const others = listLastingMounts(mounting, slot + 1);
  return mounts.filter(({ source }) => !others.some((one) => one.source === source));
}

/** Returns those of them that are known to be on shared storage, where a task on another node writes to the same files. */
export function listOwnSharedMounts(spec: ServiceSpec, slot: number, facts: ShareFacts) {
  const own = listOwnMounts(spec, spec, slot).map(({ target }) => target);
  if (own.length === 0) return [];
  return listSharedMounts(spec, slot, facts).filter(({ target }) => own.includes(target));
}

export const isSingleWriter = (service: Service, task: TaskObject, node: Host): boolean =>
  listOwnMounts(service, toMounting(task), task.slot, node, task.status.data).length > 0;

/**
 * Returns whether a task stays on a node that is down until a user moves it. Managers cannot tell a dead host from one
 * that has lost only its link to them, and still writes to the storage.
 */
export function awaitsItsNode(
  service: Service,
  task: TaskObject,
  node: NodeObject | undefined,
  swarmLabels: Labels,
): boolean {
  if (node?.state !== 'down' || node.hasLeft || node.spec.availability === 'drain') return false;
  if (node.stateMessage === NODE_SHUT_DOWN_MESSAGE || isDisposable(service.labels)) return false;
  const hasChosen = [service.labels, swarmLabels].some((one) => 'shoal.replace-after' in one);
  if (hasChosen && readLabel('shoal.replace-after', service.labels, swarmLabels) < Infinity)
    return false;
  // A node starts an assigned task without a manager.
  return !isTerminal(task.status.state) && isSingleWriter(service, task, node);
}

/** A prepared task that may start, or resume, can have done so since its node's last report. */
export const mayBeWriting = ({ status: { state }, desiredState }: TaskObject): boolean =>
  !isTerminal(state) &&
  (state === 'ready' ? desiredState !== 'ready' : compareTaskStates(state, 'starting') >= 0);

/** Returns whether a task stays on its node because it is known to run there, although no agent could stop it. */
export const isHeld = (
  service: Service,
  task: TaskObject,
  node: Pick<NodeObject, 'state' | 'stateMessage' | 'hasLeft' | 'description'> | undefined,
): boolean =>
  (node?.state === 'disconnected' || hasLiveHost(node)) &&
  isWanted(task) &&
  mayBeWriting(task) &&
  isSingleWriter(service, task, node);

/** Returns whether a task's node is watched, and the task gets clients, for as long as its host responds. */
export function isKeptWithoutAgent(service: Service, task: TaskObject, node: Host): boolean {
  const isPinned = task.claims !== undefined || hasPinLabel(service.labels);
  return (
    mayBeWriting(task) &&
    (isSingleWriter(service, task, node) || (isPinned && service.mode.kind === 'replicated'))
  );
}
