/** Decides which data is backed up, and how. */

import { createHash } from 'node:crypto';
import { cleanPath } from '../../../base/paths.ts';
import { listInnerPaths } from '../../../model/backup/inner-paths.ts';
import type { ItemState } from '../../../model/backup/state.ts';
import type { VolumeRuntime } from '../../../model/data-identity.ts';
import { readLabel } from '../../../model/labels.ts';
import { holdsData } from '../../../model/lasting-data.ts';
import {
  chooseVolumeRuntime,
  hasPinLabel,
  isVolumeName,
  listDataMounts,
  listWrites,
  type Pin,
  selectsTarget,
  sharesAllData,
  withImageVolumes,
} from '../../../model/pins.ts';
import type {
  Mount,
  ServiceObject,
  ServiceSpec,
  TaskObject,
} from '../../../model/service-model.ts';
import { DUMP_FILE, type ReplicaSource } from '../wire/manifest.ts';
import type { ReplicaRequest } from '../wire/requests.ts';
import { isSavedPerNode, listGlobalReplicas } from './global-replicas.ts';
import { listEngineMounts, listSharedReplicas, type SharedState } from './shared-replicas.ts';

export interface PinnedState extends SharedState {
  isUpToDate(service: ServiceObject, task: TaskObject): boolean;
}

export interface ReplicaPlan extends Pick<ReplicaRequest, 'item' | 'replica' | 'claims' | 'dump'> {
  readonly nodeId: string;
  readonly hostname: string;
  /** Its sources are on shared storage, so other nodes have the same data. */
  readonly isShared?: true;
}

/** A volume's name cannot start with an underscore, so the names of bind mounts never collide with one. */
function nameSource(source: string): string {
  if (source === DUMP_FILE) return `_${source}`;
  if (isVolumeName(source)) return source;
  const hash = createHash('sha256').update(source).digest('hex').slice(0, 8);
  return `_${source.slice(1, 200).replace(/[^\w.-]/g, '_')}-${hash}`;
}

type EngineMounts = ReturnType<typeof listEngineMounts>;

function listSources(spec: ServiceSpec, pin: Pin, remote: EngineMounts) {
  const excluded = readLabel('shoal.backup.exclude', spec.labels) ?? [];
  const copied = (readLabel('shoal.backup.files', spec.labels) ?? []).map(cleanPath);
  const inPlace = readLabel('shoal.backup.in-place', spec.labels) ?? [];
  // A directory of the host, such as /run, is saved only for a service that has asked for its pins.
  const isData = (mount: Mount) =>
    mount.type !== 'bind' || holdsData(mount) || hasPinLabel(spec.labels);
  const mounts = [...listDataMounts(spec, pin.slot).filter(isData), ...remote];
  const claims = pin.claims ?? [];
  // While an update that swaps a volume waits, the data is still in the volume on which the replica last ran.
  const held = claims.flatMap(({ name, target }) =>
    mounts.some((mount) => mount.target === target) ? { source: name, target: target ?? '' } : [],
  );
  const current = mounts.filter(({ target }) => !held.some((one) => one.target === target));
  const included = [...held, ...current].filter(({ target }) => !selectsTarget(excluded, target));
  const targets = new Map(included.map(({ source, target }) => [source, target]));
  return Array.from(targets, ([source, target]) => {
    const all = included.flatMap((one) => (one.source === source ? one.target : []));
    const isCopied = all.some((one) => selectsTarget(copied, cleanPath(one)));
    const paths = isCopied ? [] : listInnerPaths(spec, all);
    return {
      name: nameSource(source),
      source,
      target,
      isCopied,
      ...(remote.some((one) => one.source === source) && { needsMount: true }),
      ...(paths.length > 0 && { paths }),
      ...(all.some((one) => selectsTarget(inPlace, one)) && { isInPlace: true }),
    };
  });
}

/**
 * A deployer may change a service only if it could have created it, but an outdated task can still have privileges that
 * an admin has since removed. A command therefore runs in such a task only if the task was created with it.
 */
function planDump(state: PinnedState, service: ServiceObject, pin: Pin): ReplicaPlan['dump'] {
  const command = readLabel('shoal.backup.dump', service.spec.labels);
  if (command === undefined) return undefined;
  const running = state
    .tasksOfService(service.id)
    .filter(
      ({ slot, nodeId, status }) =>
        slot === pin.slot && nodeId === pin.nodeId && status.state === 'running',
    )
    .find(
      (task) =>
        state.isUpToDate(service, task) ||
        readLabel('shoal.backup.dump', task.serviceLabels) === command,
    );
  const containerId = running?.status.container?.id;
  return containerId ? { containerId, command, taskId: running.id } : undefined;
}

function describeReplica(
  spec: ServiceSpec,
  pin: Pin,
  owned: ReadonlySet<string>,
  remote: EngineMounts,
) {
  const writes = new Set(listOwned(spec, pin));
  return {
    runtime: chooseVolumeRuntime(spec),
    image: spec.task.container.image,
    restoreCommand: readLabel('shoal.backup.restore', spec.labels),
    sources: listSources(spec, pin, remote).filter(({ source }) => {
      const key = keyOf(pin.nodeId, chooseVolumeRuntime(spec), source);
      return writes.has(key) || !owned.has(key);
    }),
  };
}

/**
 * A removed service has no labels that could exclude a mount, so its last backup says what to cover.
 *
 * @param adopted The data that existing services have taken over, as after a rename. Their labels apply to it.
 */
function describeRemoved(
  { claims = [], data, nodeId }: Pin,
  adopted: ReadonlySet<string>,
  covered: readonly string[] = [],
) {
  const runtime = claims[0]?.runtime ?? 'engine';
  return {
    runtime,
    sources: covered
      .filter((source) => data.includes(source) && !adopted.has(keyOf(nodeId, runtime, source)))
      .map((source) => ({
        name: nameSource(source),
        source,
        target: claims.find(({ name }) => name === source)?.target,
      })),
  };
}

/** Identifies data in the swarm. Each runtime has its own volumes, but both see the same paths. */
export const keyOf = (nodeId: string, runtime: VolumeRuntime, source: string) =>
  source.startsWith('/') ? `${nodeId} ${cleanPath(source)}` : `${nodeId} ${runtime} ${source}`;

function listWritten(spec: ServiceSpec, pin: Pin): string[] {
  const runtime = chooseVolumeRuntime(spec);
  return listWrites(spec, pin.slot).map((source) => keyOf(pin.nodeId, runtime, source));
}

/** Data belongs to the services that write it. Copying it again for a job or a reader would pause them needlessly. */
const listOwned = (spec: ServiceSpec, pin: Pin) =>
  spec.mode.kind.endsWith('job') ? [] : listWritten(spec, pin);

/** A replica whose data is on a known node. Without `service` and `spec`, its service was removed. */
interface Holder {
  readonly item: string;
  readonly name: string;
  readonly pin: Pin;
  readonly service?: ServiceObject | undefined;
  readonly spec?: ServiceSpec | undefined;
  readonly isShared?: true;
}

function listHolders(state: PinnedState, items: readonly ItemState[]): Holder[] {
  const all = state.services();
  // Pins with the name of a global service are left from a removed one.
  const services = new Map(
    all.filter((one) => !isSavedPerNode(one)).map((one) => [one.spec.name, one]),
  );
  return [
    ...state.pins().flatMap(({ service: name, pins }) => {
      const service = services.get(name);
      return pins
        .filter((pin) => !sharesAllData(pins, pin))
        .map((pin) => ({
          item: `${name}.${pin.slot}`,
          name,
          pin,
          service,
          spec: service && withImageVolumes(service.spec, pin),
        }));
    }),
    ...all.flatMap((service) =>
      listGlobalReplicas(state, service, items).map((one) => ({
        ...one,
        name: service.spec.name,
        service,
      })),
    ),
    ...listSharedReplicas(state).map(({ item, pin, service }) => {
      const { spec } = service;
      return { item, pin, service, name: spec.name, spec, isShared: true as const };
    }),
  ];
}

export function planReplicas(state: PinnedState, items: readonly ItemState[]): ReplicaPlan[] {
  const covered = new Map(items.map(({ item, success }) => [item, success?.sources]));
  const holders = listHolders(state, items);
  const owned = new Set(holders.flatMap(({ spec, pin }) => (spec ? listOwned(spec, pin) : [])));
  const adopted = new Set(holders.flatMap(({ spec, pin }) => (spec ? listWritten(spec, pin) : [])));
  const remoteSources = new Set(holders.flatMap(({ isShared, pin }) => (isShared ? pin.data : [])));
  return holders.flatMap(({ item, name, pin, service, spec, isShared }) => {
    const { slot, nodeId, hostname, claims = [] } = pin;
    // Every node has the same data in these, so the first replica saves it.
    const remote = (service ? listEngineMounts(state, service, slot) : []).filter(
      ({ source }) => isShared || !remoteSources.has(source),
    );
    const data = spec
      ? describeReplica(spec, pin, owned, remote)
      : describeRemoved(pin, adopted, covered.get(item));
    if (isShared) data.sources = data.sources.filter(({ source }) => pin.data.includes(source));
    for (const { source, needsMount } of data.sources as readonly ReplicaSource[])
      if (needsMount) remoteSources.add(source);
    const dump = service && planDump(state, service, pin);
    if (data.sources.length === 0 && dump === undefined) return [];
    return {
      item,
      nodeId,
      hostname,
      dump,
      ...(isShared && { isShared }),
      replica: { service: name, slot, ...data },
      claims: claims
        .map((claim) => ({ ...claim, runtime: claim.runtime ?? data.runtime }))
        .filter(
          ({ name, runtime }) =>
            runtime === data.runtime && data.sources.some(({ source }) => source === name),
        ),
    };
  });
}
