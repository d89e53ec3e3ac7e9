/** Decides from mount tables (proc_pid_mountinfo(5)) which mount namespaces can write to a volume. */

import type { MountEntry } from '../../../../base/mountinfo.ts';
import { cleanPath, isBelow } from '../../../../base/paths.ts';

/** Identifies a directory in all mount namespaces: a filesystem, and a path from that filesystem's root. */
export interface Subtree {
  readonly device: string;
  readonly root: string;
}

/** Returns the subtree of a resolved path on the mount `mountId`, and those of the mounts below the path. */
export function listSubtrees(mounts: readonly MountEntry[], mountId: string, path: string) {
  return mounts.flatMap(({ id, device, root, target }): Subtree | [] => {
    if (id === mountId) return { device, root: cleanPath(`${root}/${path.slice(target.length)}`) };
    return isBelow(target, path) ? { device, root } : [];
  });
}

/**
 * A mount of a parent directory does not count, or every container that sees the host's files would be paused.
 *
 * @param inherited Mounts that the namespace merely copied from the host, as the sandbox of a systemd service does.
 */
export function mountsForWriting(
  mounts: readonly MountEntry[],
  data: readonly Subtree[],
  inherited: readonly MountEntry[],
): boolean {
  const listTargets = (table: readonly MountEntry[]) =>
    table
      .filter((mount) => mount.isWritable)
      .filter((mount) =>
        data.some(({ device, root }) => mount.device === device && isBelow(mount.root, root)),
      )
      .map(({ target }) => target);
  const [own, ofHost] = [listTargets(mounts), listTargets(inherited)];
  return own.length > ofHost.length || own.some((target) => !ofHost.includes(target));
}
