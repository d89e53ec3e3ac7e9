/** An engine keeps the options with which a volume was created, whatever later containers ask for. */

import { isHostImage } from '../../../model/host-image.ts';
import type { Mount, ServiceSpec } from '../../../model/service-model.ts';
import { canonicalJson } from '../../../model/spec-changes.ts';
import { describeDevice, type SwarmVolumes } from '../../../model/volumes.ts';

export interface StatedVolume {
  readonly name: string;
  /** The service has mounted it with another driver or other options so far. */
  readonly isChanged: boolean;
  readonly device: string | undefined;
}

const driverOf = ({ volume }: Mount) => ({
  name: volume?.driver?.name || 'local',
  options: { ...volume?.driver?.options },
});

const listNamed = (spec: ServiceSpec | undefined) =>
  (spec?.task.container.mounts ?? []).filter(({ type, source }) => type === 'volume' && source);

/** Returns the volumes whose options a spec introduces or changes. One that is only named has those that it finds. */
export function listStatedVolumes(
  spec: ServiceSpec,
  stored: ServiceSpec | undefined,
): StatedVolume[] {
  if (isHostImage(spec.task.container.image)) return [];
  return listNamed(spec).flatMap((mount) => {
    const before = listNamed(stored).find(({ source }) => source === mount.source);
    const isChanged =
      before?.volume !== undefined &&
      mount.volume !== undefined &&
      canonicalJson(driverOf(before)) !== canonicalJson(driverOf(mount));
    const device = describeDevice(driverOf(mount).options);
    const isNew = device !== undefined && before?.volume === undefined;
    return isChanged || isNew ? { name: mount.source ?? '', isChanged, device } : [];
  });
}

/** Returns a refusal if a node would ignore the options. It quotes none, because one may be a password. */
export function findIgnoredOptions(
  volumes: readonly StatedVolume[],
  nodes: SwarmVolumes['nodes'],
): string | undefined {
  for (const { name, isChanged, device } of volumes) {
    const holders = nodes.filter((node) =>
      node.volumes.some(
        (one) =>
          one.name === name &&
          one.runtime === 'engine' &&
          (isChanged || (one.isForeign ? (one.device ?? device) !== device : true)),
      ),
    );
    if (holders.length > 0)
      return `volume ${name} exists on ${holders.map(({ hostname }) => hostname).join(', ')} with another driver or other options, which cannot be changed: give it another name, or stop the service and run 'docker volume rm ${name}' there`;
  }
  return undefined;
}
