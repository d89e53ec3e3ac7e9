/** Matches the mounts in a backup with those of a replica. The current spec says where data goes, never the repository. */
import { findBoundDirectory } from '../../../../model/bound-volumes.ts';
import { isVolumeName, listDataMounts } from '../../../../model/pins.ts';
import type { ServiceSpec } from '../../../../model/service-model.ts';
import type { RestoreSource } from '../wire/requests.ts';
import { isNamed } from './omissions.ts';
import { nameItem, type ServicePin } from './pin-changes.ts';
import { isBind } from './staging.ts';

type DataMount = ReturnType<typeof listDataMounts>[number];

export interface SavedMounts {
  /** The replica from which the backup was taken. */
  readonly item: string;
  readonly isDump: boolean;
  readonly sources: readonly RestoreSource[];
}

/**
 * @param spec Absent if the service was removed.
 * @param excluded The mounts with these names need no match.
 * @param remote The shared volumes that the engine can mount for the restore.
 */
export function matchSources(
  saved: SavedMounts,
  pin: ServicePin,
  spec: ServiceSpec | undefined,
  excluded: readonly string[] = [],
  remote: readonly DataMount[] = [],
): RestoreSource[] {
  const item = nameItem(pin);
  const isOwn = saved.item === item;
  const pairs: (readonly [RestoreSource, Pick<DataMount, 'source' | 'volume'> | undefined])[] =
    spec === undefined
      ? saved.sources.map((one) => [one, pin.data.includes(one.source) ? one : undefined])
      : (isOwn ? pairOwn : pairForeign)(saved, [...listDataMounts(spec, pin.slot), ...remote]);
  const isExcluded = (one: RestoreSource) => excluded.some((name) => isNamed(name, one));
  const [unmatched] = pairs.find(([one, mount]) => mount === undefined && !isExcluded(one)) ?? [];
  // A partial match suggests that the wrong backup was chosen.
  if (!isOwn && unmatched !== undefined)
    throw new Error(
      `the backup is of ${saved.item}, and ${item} has no mount for its ${unmatched.target ?? unmatched.source}: add one, pass --exclude, or choose another backup`,
    );
  return pairs.flatMap(([{ needsMount: _, ...one }, mount]) => {
    if (mount === undefined) return [];
    const { source, volume } = mount;
    if (isExcluded(one)) return { ...one, source };
    if (remote.some((other) => other.source === source))
      return { ...one, source, needsMount: true };
    if (
      (Object.keys(volume?.driver?.options ?? {}).length > 0 &&
        !findBoundDirectory(volume?.driver)) ||
      source.includes('{{') ||
      !(isBind(source) || isVolumeName(source))
    )
      throw new Error(
        `${source} has mount options, or a name that depends on the node: extract the backup with restic`,
      );
    // The saved labels name the stack that owns the original volume.
    const isOther = !isOwn && source !== one.source;
    return { ...one, source, ...(isOther && { labels: volume?.labels ?? {} }) };
  });
}

/** Returns the directories to which the spec binds any of these volumes. */
export const listBindings = (spec: ServiceSpec, slot: number, sources: readonly RestoreSource[]) =>
  listDataMounts(spec, slot).flatMap(({ source, volume }) => {
    const path = findBoundDirectory(volume?.driver);
    return path && sources.some((one) => one.source === source) ? { volume: source, path } : [];
  });

/** A dump cannot be loaded into a read-only mount. */
const canReceive = (mount: DataMount, one: RestoreSource, isDump: boolean) =>
  !(isDump && mount.readOnly) || one.isCopied === true;

/** Data returns to its volume, wherever that is mounted now. A renamed volume is found by its mount target. */
function pairOwn({ sources, isDump }: SavedMounts, mounts: readonly DataMount[]) {
  const renamed = mounts.filter(({ source }) => !sources.some((one) => one.source === source));
  return sources.map((one) => {
    const mount =
      mounts.find((mount) => mount.source === one.source && canReceive(mount, one, isDump)) ??
      renamed.find(({ target, readOnly }) => target === one.target && !(isDump && readOnly));
    return [one, mount] as const;
  });
}

/**
 * The target comes first, because the replica may mount the original's live volume beside its own. For the same reason,
 * a mount that the replica only reads receives data only at the same target.
 */
function pairForeign({ sources, isDump }: SavedMounts, mounts: readonly DataMount[]) {
  const paired = new Map<RestoreSource, DataMount>();
  const rules: readonly ((mount: DataMount, one: RestoreSource) => boolean)[] = [
    (mount, one) => mount.target === one.target && canReceive(mount, one, isDump),
    (mount, one) => mount.source === one.source && !mount.readOnly,
  ];
  const isFree = (mount: DataMount) =>
    !paired.values().some(({ source }) => source === mount.source);
  for (const matches of rules)
    for (const one of sources.filter((source) => !paired.has(source))) {
      const mount = mounts.find((mount) => matches(mount, one) && isFree(mount));
      if (mount !== undefined) paired.set(one, mount);
    }
  return sources.map((one) => [one, paired.get(one)] as const);
}
