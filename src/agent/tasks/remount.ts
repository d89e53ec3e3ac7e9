/**
 * The program `remount.js PID SOURCE TARGET ro|rw` replaces the mount at TARGET in the mount namespace of a process with a
 * bind mount of SOURCE. It is a process of its own, because entering the namespace changes the root folder, and the file
 * systems there may hang. Nothing may be loaded after `setns`: the files would be the task's.
 */
import { openSync, readlinkSync, writeSync } from 'node:fs';
import { libcFunction, readErrnoName } from '../../base/io/ffi.ts';

/** These numbers are the same on x86-64 and arm64. */
const SYS_OPEN_TREE = 428;
const SYS_MOVE_MOUNT = 429;
const AT_FDCWD = -100;
const OPEN_TREE_CLONE = 1;
const MOVE_MOUNT_F_EMPTY_PATH = 0x4;
const MOVE_MOUNT_T_SYMLINKS = 0x10;
const CLONE_FS = 0x200;
const CLONE_NEWNS = 0x20000;
const MNT_DETACH = 2;
const MS_RDONLY = 1;
const MS_REMOUNT = 0x20;
const MS_BIND = 0x1000;
const MS_PRIVATE = 0x40000;

const openTree = libcFunction('syscall', 'long', ['long', 'long', 'str', 'long']);
const moveMount = libcFunction('syscall', 'long', ['long', 'long', 'str', 'long', 'str', 'long']);
const unshare = libcFunction('unshare', 'int', ['int']);
const setns = libcFunction('setns', 'int', ['int', 'int']);
const umount = libcFunction('umount2', 'int', ['str', 'int']);
const mount = libcFunction('mount', 'int', ['str', 'str', 'str', 'ulong', 'void *']);
const exit = libcFunction('_exit', 'void', ['int']);

function check(result: number, call: string, harmless?: string): number {
  if (result !== -1) return result;
  const errno = readErrnoName();
  if (errno === harmless) return result;
  throw new Error(`${call}: ${errno}`);
}

function remount(pid: string, source: string, target: string, isReadOnly: boolean): void {
  const namespace = openSync(`/proc/${pid}/ns/mnt`, 'r');
  if (readlinkSync(`/proc/self/fd/${namespace}`) === readlinkSync('/proc/self/ns/mnt'))
    throw new Error(`process ${pid} has no mount namespace of its own`);
  // Only a detached mount can be taken into another namespace.
  const tree = check(openTree(SYS_OPEN_TREE, AT_FDCWD, source, OPEN_TREE_CLONE), 'open_tree');
  // A thread that shares its root folder with others cannot change its mount namespace.
  check(unshare(CLONE_FS), 'unshare');
  check(setns(namespace, CLONE_NEWNS), 'setns');
  // The kernel mounts nothing on a deleted file, so the old mount goes first. An interrupted run may have removed it.
  check(umount(target, MNT_DETACH), 'umount', 'EINVAL');
  const flags = MOVE_MOUNT_F_EMPTY_PATH | MOVE_MOUNT_T_SYMLINKS;
  check(moveMount(SYS_MOVE_MOUNT, tree, '', AT_FDCWD, target, flags), 'move_mount');
  // The copy is a peer of the host's mount, which must not receive what is mounted here later.
  check(mount(null, target, null, MS_PRIVATE, null), 'mount');
  if (isReadOnly) check(mount(null, target, null, MS_REMOUNT | MS_BIND | MS_RDONLY, null), 'mount');
}

try {
  const [pid = '', source = '', target = '', access] = process.argv.slice(2);
  remount(pid, source, target, access === 'ro');
  exit(0);
} catch (error) {
  writeSync(2, `${(error as Error).message}\n`);
  exit(1);
}
