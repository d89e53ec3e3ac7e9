/**
 * A replica on shared storage has no pin, so backups read its data on whichever node runs it. Its item has the name
 * that a pinned replica would have, and therefore keeps its history through a failover.
 */

import { compareText } from '../../../base/collections.ts';
import { findBoundDirectory } from '../../../model/bound-volumes.ts';
import { readLabel } from '../../../model/labels.ts';
import { isDisposable } from '../../../model/lasting-data.ts';
import {
  chooseVolumeRuntime,
  isPinned,
  type Pin,
  type ServicePins,
  selectsTarget,
} from '../../../model/pins.ts';
import type { Mount, ServiceObject, TaskObject } from '../../../model/service-model.ts';
import {
  findShare,
  isSharedByDriver,
  listSharedMounts,
  locateMount,
  mayHaveShare,
  type ShareStore,
} from '../../../model/shared-storage.ts';
import { listOwnMounts } from '../../../model/single-writers.ts';
import { hasLiveHost } from '../../../model/swarm-model.ts';
import { isWanted } from '../../../model/task-predicates.ts';
import type { PlacementState } from './global-replicas.ts';

export interface SharedState extends PlacementState, Pick<ShareStore, 'nodes'> {
  pins(): readonly ServicePins[];
  services(): readonly ServiceObject[];
}

export interface SharedReplica {
  readonly item: string;
  readonly service: ServiceObject;
  /** It is not stored. Its `data` has only the shared mounts. */
  readonly pin: Pin;
  /** The shares that a node must report to have `pin.data`. */
  readonly places: readonly string[];
}

/** Replicas with higher numbers are not saved. */
const SLOTS_MAX = 256;

/** Returns a replica's shared mounts, whether a backup can read each of them, and whether the engine must mount it first. */
export function listShared(state: SharedState, { id, spec }: ServiceObject, slot: number) {
  const facts = { nodes: () => state.nodes(), pins: undefined, tasks: state.tasksOfService(id) };
  // Unless a plugin's scope is global, each replica of several may have its own volume of that name.
  const isOneCopy = ({ source = '', target, volume }: Mount) =>
    (volume?.driver?.name || 'local') === 'local' ||
    listOwnMounts(spec, spec, slot).some((one) => one.target === target) ||
    [...state.nodes()].some(({ description }) => findShare(description.shares, source));
  return listSharedMounts(spec, slot, facts).map((mount) => {
    const needsMount = mount.type === 'volume' && !findBoundDirectory(mount.volume?.driver);
    const canMount = () => chooseVolumeRuntime(spec) === 'engine' && isOneCopy(mount);
    const isReadable = !mount.source.includes('{{') && (!needsMount || canMount());
    return { ...mount, needsMount, isReadable };
  });
}

/** A node that has never mounted a volume with a driver does not report it, but could. */
const listPlaces = (mounts: readonly Mount[]) =>
  mounts.filter((mount) => !isSharedByDriver(mount)).map(locateMount);

/** Returns the shared volumes that the engine must mount for a backup or a restore. */
export const listEngineMounts = (state: SharedState, service: ServiceObject, slot: number) =>
  listShared(state, service, slot).filter(({ needsMount, isReadable }) => needsMount && isReadable);

/** Returns `undefined` unless the replica is unpinned, and has shared data that a node can read. */
export function describeSharedReplica(
  state: SharedState,
  service: ServiceObject,
  slot: number,
): SharedReplica | undefined {
  const { id, spec } = service;
  if (spec.mode.kind !== 'replicated' || !spec.task.container.mounts?.length) return undefined;
  if (isPinned(service, undefined) || state.pins().some((row) => row.service === spec.name))
    return undefined;
  const mounts = listShared(state, service, slot).filter(({ isReadable }) => isReadable);
  if (mounts.length === 0) return undefined;
  const places = listPlaces(mounts);
  const tasks = state.tasksOfService(id).filter((task) => task.slot === slot);
  const runs = ({ status }: TaskObject) => status.state === 'running';
  // The node that runs the replica can pause it. Only a node that has run it is sure to have its volumes.
  const nodes = [...state.nodes()].filter((node) => state.isAllowed(node.id, spec.task));
  const rank = (node: (typeof nodes)[number]) => {
    const own = tasks.filter(({ nodeId }) => nodeId === node.id);
    const isReady = node.state === 'ready';
    if (own.some(runs) && (node.state !== 'down' || hasLiveHost(node))) return 0;
    if (!isReady || !places.every((place) => mayHaveShare(node, place))) return 4;
    if (node.spec.availability !== 'active' || !node.description.shares) return 3;
    return own.length > 0 ? 1 : 2;
  };
  const [node] = nodes.sort((a, b) => rank(a) - rank(b) || compareText(a.id, b.id));
  if (node === undefined) return undefined;
  const data = mounts.map(({ source }) => source);
  const pin = { slot, nodeId: node.id, hostname: node.description.hostname, data, version: 0 };
  return { item: `${spec.name}.${slot}`, service, pin, places };
}

/** Data that several replicas or services write is saved once, with the first of them. */
export function listSharedReplicas(state: SharedState): SharedReplica[] {
  const taken = new Set<string>();
  const services = state.services().filter(({ spec }) => !isDisposable(spec.labels));
  return services
    .sort((a, b) => a.createdAtMs - b.createdAtMs || compareText(a.spec.name, b.spec.name))
    .flatMap((service) =>
      listSlots(state, service).flatMap((slot) => {
        const replica = describeSharedReplica(state, service, slot);
        if (replica === undefined) return [];
        const excluded = readLabel('shoal.backup.exclude', service.spec.labels) ?? [];
        const mounts = listShared(state, service, slot).filter(
          (mount) =>
            mount.isReadable &&
            !selectsTarget(excluded, mount.target) &&
            !taken.has(locateMount(mount)),
        );
        for (const mount of mounts) taken.add(locateMount(mount));
        const pin = { ...replica.pin, data: mounts.map(({ source }) => source) };
        return mounts.length === 0 ? [] : { ...replica, pin, places: listPlaces(mounts) };
      }),
    );
}

/** A stopped service still has its data. Replicas without mounts of their own all have that of the first. */
function listSlots(state: SharedState, { id, spec }: ServiceObject): number[] {
  const slots = new Set(
    state.tasksOfService(id).flatMap((task) => (isWanted(task) ? task.slot : [])),
  );
  const hasOwnData = spec.task.container.mounts?.some(({ source }) => source?.includes('{{'));
  if (!hasOwnData) return [slots.size === 0 || slots.has(1) ? 1 : Math.min(...slots)];
  return [...slots.add(1)].sort((a, b) => a - b).slice(0, SLOTS_MAX);
}
