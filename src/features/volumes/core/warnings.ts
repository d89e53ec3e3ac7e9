/** What a deployment says about a service's data before any of its tasks waits or loses some. */

import type { Manager } from '../../../control/index.ts';
import { findOtherWriter } from '../../../model/data-identity.ts';
import { isDisposable } from '../../../model/lasting-data.ts';
import {
  choosesNodes,
  type FileServices,
  findHolders,
  isPinnable,
  listIdentified,
  listVolumes,
  overlap,
} from '../../../model/pins.ts';
import { NAMESPACE_LABEL, type ServiceSpec } from '../../../model/service-model.ts';
import { gatherShareFacts, listExcludedShares } from '../../../model/shared-storage.ts';
import { listOwnMounts } from '../../../model/single-writers.ts';
import { resolveUpdate } from '../../../model/update-config.ts';
import { describeSpecUse } from './data-use.ts';

type Store = Pick<
  Manager,
  'services' | 'pins' | 'pinsOf' | 'isAllowed' | 'nodes' | 'tasksOfService'
>;

const MOUNT_WARNINGS_MAX = 16;

export function listWarnings(spec: ServiceSpec, store: Store, file?: FileServices): string[] {
  return [
    ...warnOfOverlap(spec),
    ...warnOfExcludedShare(spec, store),
    ...warnOfStrayJob(spec, store),
    ...warnOfMounts(spec, store),
    ...warnOfSeparation(spec, store, file),
    ...warnOfSharing(spec, store, file),
  ].map((warning) => `service ${spec.name}: ${warning}`);
}

const findId = ({ name }: ServiceSpec, store: Store) =>
  store.services().find(({ spec }) => spec.name === name)?.id;

/** The order is the user's choice, which suits a directory of uploads, and corrupts a database. */
function warnOfOverlap(spec: ServiceSpec): string[] {
  const targets = listOwnMounts(spec, spec, 1).map(({ target }) => target);
  const kinds = (['update', 'rollback'] as const).filter(
    (kind) =>
      spec[kind]?.order === 'start-first' && resolveUpdate(spec, kind).order !== 'stop-first',
  );
  if (targets.length === 0 || kinds.length === 0 || isDisposable(spec.labels)) return [];
  return [
    `two tasks write to ${targets.slice(0, MOUNT_WARNINGS_MAX).join(', ')} in each ${kinds.join(' and ')}, because of the order start-first: use stop-first, unless the program allows that`,
  ];
}

function warnOfExcludedShare(spec: ServiceSpec, store: Store): string[] {
  if (!spec.task.container.mounts?.length || !spec.task.placement) return [];
  return listExcludedShares(spec, gatherShareFacts(store, spec.name, findId(spec, store)))
    .slice(0, MOUNT_WARNINGS_MAX)
    .map(
      (place) =>
        `${place} is shared storage on other nodes, but on none that its constraints allow, so it would write to a local directory: mount the share there, or set the label shoal.volumes=pinned if that is intended`,
    );
}

/** A job follows the pins of its volumes. These are the cases in which it cannot. */
function warnOfStrayJob(spec: ServiceSpec, store: Store): string[] {
  const { mode, labels, task } = spec;
  if (!mode.kind.endsWith('job') || isDisposable(labels)) return [];
  const warnings = listVolumes(spec, 1).flatMap((volume) => {
    const pins = store.pins().flatMap((row) => row.pins);
    const [first] = findHolders(pins, { name: volume.name });
    if (first === undefined) return [];
    const holders = findHolders(pins, volume);
    const subject = `the data of volume ${volume.name} is on ${first.hostname}`;
    if (holders.length === 0)
      return `${subject}, but containers and host tasks have separate volumes: use the same kind of image as the pinned service`;
    if (!holders.some(({ nodeId }) => store.isAllowed(nodeId, task)))
      return `${subject}, which the job's constraints exclude, so it will not see that data: change them unless that is intended`;
    return mode.kind === 'global-job' && !choosesNodes(spec)
      ? `${subject}, but a global job also runs on nodes without it: use the mode replicated-job`
      : [];
  });
  return warnings.slice(0, MOUNT_WARNINGS_MAX);
}

/** Compares the mounts with those of the service's present spec, if any, so that each change is named once. */
function warnOfMounts(spec: ServiceSpec, store: Store): string[] {
  if (isDisposable(spec.labels)) return [];
  const { pins = [] } = store.pinsOf(spec.name) ?? {};
  const before = pins[0] && store.services().find((one) => one.spec.name === spec.name)?.spec;
  const warnings = pins.flatMap(({ slot, hostname, claims = [] }) => {
    const mounted = listIdentified(spec, slot);
    const former = before ? listIdentified(before, slot) : claims;
    return claims.flatMap(({ name, target }) => {
      const now = mounted.find((one) => one.name === name)?.target;
      const wasMounted = former.some((one) => one.name === name && one.target === target);
      if (target === undefined || now === target || !wasMounted) return [];
      const subject = `volume ${name} had its data at ${target}, and is`;
      if (now !== undefined)
        return `${subject} now at ${now}: correct the mount unless that is intended`;
      const next = mounted.find((one) => overlap(one.target, target));
      return `${subject} no longer mounted${next ? ` (volume ${next.name} replaces it)` : ''}: the old data stays in ${name} on ${hostname}; mount that volume again to go back`;
    });
  });
  return [...new Set(warnings)].slice(0, MOUNT_WARNINGS_MAX);
}

/** A replica that already has a pin does not follow a volume that it gains. */
function warnOfSeparation(
  spec: ServiceSpec,
  store: Store,
  file: FileServices | undefined,
): string[] {
  const { pins = [] } = store.pinsOf(spec.name) ?? {};
  const [own] = pins;
  if (own === undefined) return [];
  const nodes = new Set(pins.map(({ nodeId }) => nodeId));
  const gained = listIdentified(spec, own.slot).filter(({ name }) => !own.data.includes(name));
  return (file?.names ?? []).flatMap((service) => {
    const others = store.pinsOf(service)?.pins ?? [];
    const common = gained.find(({ name }) => others[0]?.data.includes(name));
    if (common === undefined || others.some(({ nodeId }) => nodes.has(nodeId))) return [];
    return `it is pinned to ${own.hostname} and ${service} to ${others[0]?.hostname}, so each has its own volume ${common.name}: services share a volume only on one node`;
  });
}

/** A node makes the same comparison for its tasks. The first pin stands for all replicas of a service. */
function warnOfSharing(spec: ServiceSpec, store: Store, file: FileServices | undefined): string[] {
  const describe = (one: ServiceSpec) => {
    const pins = store.pinsOf(one.name);
    const pin = isPinnable(one) ? pins?.pins[0] : undefined;
    const claims = pin?.claims && {
      volumes: [],
      ...(pin.sharedWith && { sharedWith: pin.sharedWith }),
    };
    const isJob = one.mode.kind.endsWith('job');
    const isIdle = one.mode.kind === 'replicated' && one.mode.replicas === 0;
    const use = isIdle ? undefined : describeSpecUse(one, { taskId: '', slot: 1, isJob, claims });
    return use && { use, spec: one, nodeId: pin?.nodeId };
  };
  const own = describe(spec);
  if (own === undefined) return [];
  const uses = store
    .services()
    .filter((one) => one.spec.name !== spec.name && !one.pendingDelete)
    .filter((one) => !one.sharedWith?.includes(spec.name) && !file?.names.includes(one.spec.name))
    .flatMap((one) => describe(one.spec) ?? [])
    .filter(({ nodeId, spec: other }) =>
      nodeId && own.nodeId
        ? nodeId === own.nodeId
        : store.isAllowed(nodeId ?? own.nodeId ?? '', (nodeId ? spec : other).task),
    );
  const { volume, sharer } =
    findOtherWriter(
      own.use,
      uses.map(({ use }) => use),
    ) ?? {};
  if (volume === undefined) return [];
  const { labels } = uses.find(({ use }) => use.service === sharer)?.spec ?? {};
  if (file?.isPartial && labels?.[NAMESPACE_LABEL] === spec.labels[NAMESPACE_LABEL])
    return [
      `service ${sharer} writes to ${volume} too: they share it if both are in this file; otherwise the later task waits until you remove or stop that service`,
    ];
  return [
    `service ${sharer} writes to ${volume} too, so on one node the later task waits: remove or stop that service, or set the label shoal.volumes.shared-with=${sharer} if both may write`,
  ];
}
