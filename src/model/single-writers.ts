/**
 * A *single writer* is a replica whose data no other replica of its service writes. Its program probably cannot share
 * that data, as a database cannot. Any directory may be shared in ways that a node cannot see, so this does not depend
 * on the type of its filesystem (ADR 115).
 */

import { readLabel } from './labels.ts';
import { type Mounting, toMounting } from './pins.ts';
import {
  compareTaskStates,
  isTerminal,
  type ServiceSpec,
  type TaskObject,
} from './service-model.ts';
import {
  findShare,
  isSharedByDriver,
  listLastingMounts,
  listSharedMounts,
  locateMount,
  type ShareFacts,
} from './shared-storage.ts';
import { hasLiveHost, type Labels, type NodeObject } from './swarm-model.ts';
import { isWanted } from './task-predicates.ts';

type Service = Pick<ServiceSpec, 'mode' | 'labels'>;

type Host = Partial<Pick<NodeObject, 'description'>> | undefined;

/** With `shoal.volumes=free`, each node has its own disposable data, unless that is shared, or its node cannot tell. */
function listValuableMounts(mounting: Mounting, slot: number, labels: Labels, node: Host) {
  const mounts = listLastingMounts(mounting, slot);
  if (mounts.length === 0 || readLabel('shoal.volumes', labels) !== 'free') return mounts;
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
) {
  if (mode.kind !== 'replicated') return [];
  const mounts = listValuableMounts(mounting, slot, labels, node);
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
  listOwnMounts(service, toMounting(task), task.slot, node).length > 0;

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
  const isPinned =
    task.claims !== undefined || readLabel('shoal.volumes', service.labels) === 'pinned';
  return (
    mayBeWriting(task) &&
    (isSingleWriter(service, task, node) || (isPinned && service.mode.kind === 'replicated'))
  );
}
