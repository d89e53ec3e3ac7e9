/** The one way to the files of a replica's mount, for starts, backups, restores, moves and imports. */
import {
  checkDataCopy,
  type DataWait,
  type TaskClaim,
  toDiskWait,
} from '../../../model/data-identity.ts';
import type { Marks } from './marks.ts';
import type { MountDisks } from './mount-disks.ts';
import { isEmptyFolder, type StoredVolume } from './stores.ts';

export interface MountGuards {
  readonly marks: Pick<Marks, 'read'>;
  readonly disks?: Pick<MountDisks, 'listLost'> | undefined;
}

export interface WantedMount {
  /** The path of a bind mount, or the name of a volume. */
  readonly source: string;
  /** Absent if no volume of that name exists. */
  readonly volume?: StoredVolume | undefined;
  /** What the volume must be. Whoever replaces its data has no such requirement. */
  readonly claim?: TaskClaim | undefined;
}

export interface ResolvedMount {
  /** Absent for a volume that does not exist. */
  readonly path: string | undefined;
  /** Why the path must be neither read nor written. */
  readonly wait?: DataWait;
}

/** @throws If the node's records of its disks are corrupt. */
export async function resolveMount(
  { marks, disks }: MountGuards,
  { source, volume, claim }: WantedMount,
): Promise<ResolvedMount> {
  const path = source.startsWith('/') ? source : (volume?.boundTo ?? volume?.folder);
  const wait = claim && checkDataCopy(claim, volume && (await marks.read(volume)));
  if (wait) return { path, wait };
  const lost = (await disks?.listLost())?.find((one) => one.source === source);
  if (lost === undefined) return { path };
  // Below an empty mount point, a program may have created files. In a volume, they show that the engine's data has moved.
  const hasMoved = volume && !volume.isForeign && !(await isEmptyFolder(volume.folder));
  return hasMoved ? { path } : { path, wait: toDiskWait(lost) };
}
