/** Resolves the mounts that a backup reads and a restore replaces. */
import { describeWait } from '../../../model/data-identity.ts';
import { Marks } from '../../volumes/storage/marks.ts';
import { MountDisks } from '../../volumes/storage/mount-disks.ts';
import { resolveMount, type WantedMount } from '../../volumes/storage/resolve-mount.ts';

/**
 * Returns the path of a replica's data, unless that is a volume that does not exist.
 *
 * @throws If the replica would not start there.
 */
export async function locateSource(
  { dataDir, hostname }: { readonly dataDir: string; readonly hostname: string },
  item: string,
  mount: WantedMount,
): Promise<string | undefined> {
  const guards = { marks: new Marks(), disks: new MountDisks(dataDir) };
  const { path, wait } = await resolveMount(guards, mount);
  if (wait === undefined) return path;
  const remedy =
    wait.reason === 'unmounted'
      ? `mount it; if it is gone for good, run 'shoal volume pin ${item} ${hostname}'`
      : "restore the data, or give up its pin with 'shoal volume release'";
  throw new Error(`${describeWait(wait)}: ${remedy}`);
}
