/** Reads proc_pid_mountinfo(5) to tell which local filesystem holds a path. */
import { parseMounts } from '../../../base/mountinfo.ts';

/** A request to one of these can block until its server returns. */
const REMOTE_TYPES = /^(?:nfs4?|cifs|smb3|ceph|9p|afs|lustre|autofs|fuse|fuse\..*)$/;

export interface MountPoint {
  /** Ends with a slash. */
  readonly prefix: string;
  /** The same for all subvolumes of a btrfs. Absent if the filesystem is remote or read-only. */
  readonly device: string | undefined;
}

export function parseMountTable(text: string): MountPoint[] {
  return parseMounts(text).map(({ target, device, type, superOptions }) => {
    const isWatched = superOptions[0] === 'rw' && !REMOTE_TYPES.test(type);
    return {
      prefix: target === '/' ? target : `${target}/`,
      device: isWatched ? device : undefined,
    };
  });
}

/** Returns `undefined` for a remote or read-only filesystem. In a chroot, the table may lack the root. */
export function findLocalDevice(mounts: readonly MountPoint[], path: string): string | undefined {
  let found: MountPoint = { prefix: '', device: 'root' };
  for (const mount of mounts)
    if (mount.prefix.length >= found.prefix.length && `${path}/`.startsWith(mount.prefix))
      found = mount;
  return found.device;
}
