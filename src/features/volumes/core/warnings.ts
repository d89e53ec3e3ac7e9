/** What a deployment says about a service's data before any of its tasks waits or loses some. */

import type { Manager } from '../../../control/index.js';
import { findOtherWriter } from '../../../model/data-identity.js';
import { readLabel } from '../../../model/labels.js';
import { isPinned, listIdentified, listVolumesAtRisk } from '../../../model/pins.js';
import type { ServiceSpec } from '../../../model/service-model.js';
import { describeSpecUse } from './data-use.js';

type Store = Pick<Manager, 'services' | 'pinsOf' | 'isAllowed'>;

export function listWarnings(spec: ServiceSpec, store: Store): string[] {
  return [
    ...warnOfLoss(spec, store),
    ...warnOfMounts(spec, store),
    ...warnOfSharing(spec, store),
  ].map((warning) => `service ${spec.name}: ${warning}`);
}

function warnOfLoss(spec: ServiceSpec, store: Store): string[] {
  const pins = store.pinsOf(spec.name);
  if (isPinned(spec, pins))
    return (spec.task.container.mounts ?? [])
      .filter(({ type, source }) => type === 'volume' && !source)
      .map(
        ({ target }) =>
          `the volume at ${target} has no name, so each task gets a new one despite the pin: give it a name`,
      );
  const volumes = listVolumesAtRisk(spec, pins);
  if (volumes.length === 0) return [];
  return [
    `on another node it would start without the data of volume ${volumes.join(', ')}: set the label shoal.volumes=pinned (under deploy.labels in a compose file), or shoal.volumes=free if the data may be lost`,
  ];
}

/** Compares the mounts with those of the service's present spec, so that each change is named once. */
function warnOfMounts(spec: ServiceSpec, store: Store): string[] {
  const slot = store.pinsOf(spec.name)?.pins[0]?.slot;
  const before = store.services().find((one) => one.spec.name === spec.name)?.spec;
  if (!slot || !before || readLabel('shoal.volumes', spec.labels) === 'free') return [];
  const mounted = listIdentified(spec, slot);
  const claims = store.pinsOf(spec.name)?.pins[0]?.claims ?? [];
  return listIdentified(before, slot).flatMap(({ name, target }) => {
    const now = mounted.find((one) => one.name === name)?.target;
    if (now === target || !claims.some((one) => one.name === name && one.target === target))
      return [];
    return `volume ${name} had its data at ${target}, and is ${now === undefined ? 'no longer mounted' : `now at ${now}`}: correct the mount unless you mean that`;
  });
}

/** A node makes the same comparison for its tasks. The first pin stands for all replicas of a service. */
function warnOfSharing(spec: ServiceSpec, store: Store): string[] {
  const describe = (one: ServiceSpec) => {
    const pins = store.pinsOf(one.name);
    const pin = isPinned(one, pins) ? pins?.pins[0] : undefined;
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
  return [
    `service ${sharer} writes to ${volume} too, so on one node the later task waits: remove or stop that service, or set the label shoal.volumes.shared-with=${sharer} if both may write`,
  ];
}
