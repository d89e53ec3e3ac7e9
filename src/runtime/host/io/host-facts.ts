import {
  chmodSync,
  chownSync,
  existsSync,
  mkdirSync,
  opendirSync,
  readdirSync,
  realpathSync,
  statSync,
} from 'node:fs';
import { constants, hostname } from 'node:os';
import { basename, dirname, join, resolve } from 'node:path';
import type { DescriptorLimits } from '../../../base/descriptor-limits.ts';
import { readOrEmpty } from '../../../base/io/read-or-empty.ts';
import { cleanPath, isBelow } from '../../../base/paths.ts';
import { isVolumeName } from '../../../model/pins.ts';
import type { Mount } from '../../../model/service-model.ts';
import { writeReason } from '../../../model/task-reasons.ts';
import type { RuntimeTask } from '../../core/runtime.ts';
import { rejected } from '../../core/runtime-error.ts';
import type { HostRuntimeFacts } from '../core/task-plan.ts';
import { parseUserNamespace, type UserNamespace } from '../core/user-namespace.ts';
import type { HiddenPaths, VolumeUser } from '../core/view.ts';

const OVERFLOW_ID = 65_534;

/** Reads what a task's plan needs to know about this host. */
export function hostFactsOf(
  { path, diskPath }: { readonly path: string; readonly diskPath: string },
  volumes: string,
  descriptors: DescriptorLimits | undefined,
  hidden: HiddenPaths,
): HostRuntimeFacts {
  return {
    folder: path,
    ...(path !== diskPath && { diskParent: dirname(diskPath) }),
    hidden: resolveHidden(hidden),
    rootEntries: new Set(readdirSync('/')),
    passwd: readOrEmpty('/etc/passwd'),
    group: readOrEmpty('/etc/group'),
    userNamespace: readUserNamespace(),
    signals: constants.signals,
    hostname: hostname(),
    ...(descriptors === undefined ? {} : { descriptors }),
    volumeFolder: (mount, user) => makeVolume(volumes, diskPath, mount, user),
  };
}

export function readUserNamespace(): UserNamespace | undefined {
  const read = (name: string) => readOrEmpty(`/proc/self/${name}`);
  return parseUserNamespace(read('uid_map'), read('gid_map'), read('setgroups'));
}

/** Follows links, and omits what does not exist or lies in a hidden folder. A file need not exist, only its folder. */
function resolveHidden(hidden: HiddenPaths): HiddenPaths {
  const all = new Set(hidden.folders.flatMap(realPath))
    .values()
    .filter((path) => path !== '/')
    .toArray();
  const isInside = (path: string) => all.some((other) => other !== path && isBelow(path, other));
  // A link is hidden with its target, since a file may take its place.
  const files = hidden.files.flatMap((path) => [
    ...realPath(dirname(resolve(path))).map((folder) => join(folder, basename(path))),
    ...realPath(path),
  ]);
  return {
    folders: all.filter((path) => !isInside(path)),
    files: new Set(files)
      .values()
      .filter((path) => !isInside(path))
      .toArray(),
  };
}

/** The result is empty if the path does not exist. */
function realPath(path: string): string[] {
  return existsSync(path) ? [realpathSync(path)] : [];
}

function makeVolume(volumes: string, task: string, mount: Mount, user: VolumeUser): string {
  const driver = mount.volume?.driver;
  if (driver?.name !== undefined && driver.name !== '' && driver.name !== 'local') {
    throw rejected(`volume driver ${driver.name} is not supported by the host runtime: use local`);
  }
  if (Object.keys(driver?.options ?? {}).length > 0) {
    throw rejected('the host runtime does not support driver options of volumes');
  }
  const name = mount.source ?? '';
  if (name !== '' && !isVolumeName(name)) {
    throw rejected(
      `"${name}" includes invalid characters for a local volume name, only "[a-zA-Z0-9][a-zA-Z0-9_.-]" are allowed`,
    );
  }
  // Anonymous volumes are in the task's folder and removed with it.
  const at = mount.target.replaceAll('/', '-');
  const path = name === '' ? join(task, 'volumes', at) : join(volumes, name, '_data');
  if (name === '') mkdirSync(task, { recursive: true, mode: 0o700 });
  const isNew = mkdirSync(path, { recursive: true }) !== undefined;
  if (isNew && mount.volume?.noCopy !== true) copyOwnership(mount.target, path);
  if (mount.readOnly !== true) grantVolume(path, name, isNew, user);
  const subpath = mount.volume?.subpath;
  if (subpath === undefined || subpath === '') return path;
  const inside = realpathSync(path);
  const [real] = realPath(join(inside, cleanPath(subpath)));
  if (real !== undefined && isBelow(real, inside)) return real;
  throw rejected(`cannot access path ${join(path, subpath)}: no such folder in the volume`);
}

/** Gives a new volume the owner and mode of the directory that it covers, as Docker does. */
function copyOwnership(covered: string, volume: string): void {
  const stats = statSync(covered, { throwIfNoEntry: false });
  if (stats?.isDirectory() !== true) return;
  // In a user namespace, an unmapped owner appears as the overflow id. The volume then stays root's.
  const known = (id: number) => (id === OVERFLOW_ID && readUserNamespace() ? -1 : id);
  chownSync(volume, known(stats.uid), known(stats.gid));
  chmodSync(volume, stats.mode & 0o7777);
}

/**
 * Gives an unused volume to the first user that mounts it writable. Shoal creates volumes as root, also ahead of a task.
 * Files never change their owner. An update prepares a task while its predecessor runs, so a refusal interrupts nothing.
 *
 * @throws RuntimeError RUNTIME_REJECTED if the default user would take over the data of a service that ran as root.
 */
function grantVolume(path: string, name: string, isNew: boolean, user: VolumeUser): void {
  const { uid, gid } = user.command;
  if (uid === 0 || (!isNew && statSync(path).uid !== 0)) return;
  using entries = opendirSync(path);
  if (entries.readSync() === null) chownSync(path, uid, gid);
  else if (user.hasDefaultUser) throw rejected(writeReason('rootVolume', { name, path }));
}

/** @throws RuntimeError RUNTIME_REJECTED if the source of a bind mount does not exist. */
export function checkBindSources(task: RuntimeTask): void {
  for (const { type, source = '', bind } of task.container.mounts ?? []) {
    if (type !== 'bind' || !source.startsWith('/')) continue;
    if (existsSync(source)) continue;
    if (bind?.createMountpoint !== true)
      throw rejected(
        `invalid mount config for type "bind": bind source path does not exist: ${source}`,
      );
    mkdirSync(source, { recursive: true });
  }
}
