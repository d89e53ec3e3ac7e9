import {
  chmodSync,
  chownSync,
  existsSync,
  mkdirSync,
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
import type { RuntimeTask } from '../../core/runtime.ts';
import { rejected } from '../../core/runtime-error.ts';
import type { HostRuntimeFacts } from '../core/task-plan.ts';
import { parseUserNamespace, type UserNamespace } from '../core/user-namespace.ts';
import type { HiddenPaths } from '../core/view.ts';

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
    volumeFolder: (mount) => makeVolume(volumes, diskPath, mount),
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

function makeVolume(volumes: string, task: string, mount: Mount): string {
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
  const subpath = mount.volume?.subpath;
  if (subpath === undefined || subpath === '') return path;
  const inside = realpathSync(path);
  const [real] = realPath(join(inside, cleanPath(subpath)));
  if (real !== undefined && isBelow(real, inside)) return real;
  throw rejected(`cannot access path ${join(path, subpath)}: no such folder in the volume`);
}

/** Gives a new volume the owner and mode of the directory that it covers, as Docker does, so that its user can write. */
function copyOwnership(covered: string, volume: string): void {
  const stats = statSync(covered, { throwIfNoEntry: false });
  if (stats?.isDirectory() !== true) return;
  // In a user namespace, an unmapped owner appears as the overflow id. The volume then stays root's.
  const known = (id: number) => (id === OVERFLOW_ID && readUserNamespace() ? -1 : id);
  chownSync(volume, known(stats.uid), known(stats.gid));
  chmodSync(volume, stats.mode & 0o7777);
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
