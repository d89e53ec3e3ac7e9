/** The paths in the label `shoal.backup.files` that name a part of a mount. */
import { cleanPath, isBelow } from '../../base/paths.ts';
import { readLabel } from '../labels.ts';
import { listDataMounts, type Mounting, selectsTarget } from '../pins.ts';
import type { Mount } from '../service-model.ts';

/** Returns the mount in which a task sees a path, if that is writable local data and not excluded from backups. */
export function findHoldingMount(spec: Mounting, path: string): Mount | undefined {
  const [innermost] = (spec.task.container.mounts ?? [])
    .filter(({ target }) => isBelow(cleanPath(path), cleanPath(target)))
    .sort((a, b) => cleanPath(b.target).length - cleanPath(a.target).length);
  const excluded = readLabel('shoal.backup.exclude', spec.labels) ?? [];
  if (innermost === undefined || innermost.readOnly || selectsTarget(excluded, innermost.target))
    return undefined;
  return listDataMounts(spec, 1).find(({ target }) => target === innermost.target);
}

/** Returns the listed paths within the mounts of one source, relative to that source. None contains another. */
export function listInnerPaths(spec: Mounting, targets: readonly string[]): string[] {
  const paths = (readLabel('shoal.backup.files', spec.labels) ?? []).flatMap((path) => {
    const mount = findHoldingMount(spec, path);
    if (mount === undefined || !targets.includes(mount.target)) return [];
    const inner = cleanPath(path).slice(cleanPath(mount.target).length);
    return cleanPath(`${mount.volume?.subpath ?? ''}/${inner}`);
  });
  return new Set(paths)
    .values()
    .filter((path) => !paths.some((other) => other !== path && isBelow(path, other)))
    .map((path) => path.slice(1))
    .toArray();
}
