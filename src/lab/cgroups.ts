import { existsSync, readdirSync, rmdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { attempt } from '../base/attempt.ts';
import { readOrEmpty } from '../base/io/read-or-empty.ts';

const ROOT = '/sys/fs/cgroup';

function listSubdirectories(path: string): readonly string[] | undefined {
  return attempt(() => readdirSync(path, { withFileTypes: true }))
    ?.filter((entry) => entry.isDirectory())
    .map(({ name }) => join(path, name));
}

function listTree(path: string): readonly string[] {
  const children = listSubdirectories(path);
  return children === undefined ? [] : [...children.flatMap(listTree), path];
}

/** With cgroup v1, each controller has its own hierarchy. */
const listHierarchies = (): readonly string[] =>
  existsSync(join(ROOT, 'cgroup.procs')) ? [ROOT] : (listSubdirectories(ROOT) ?? []);

/** The directories of a cgroup and its descendants, children first. */
function listDirectories(cgroup: string): readonly string[] {
  return listHierarchies().flatMap((top) => listTree(join(top, cgroup)));
}

export function listCgroupPids(cgroup: string): readonly number[] {
  return listDirectories(cgroup)
    .flatMap((path) => readOrEmpty(join(path, 'cgroup.procs')).split('\n'))
    .map(Number)
    .filter((pid) => pid > 0);
}

/** podman's service has no setting for a parent cgroup, so a container's cgroup is found through its processes. */
export function findPodmanCgroup(pid: number): string | undefined {
  return /\/libpod_parent\/libpod-[0-9a-f]{64}/.exec(readOrEmpty(`/proc/${pid}/cgroup`))?.[0];
}

/** Removes a cgroup that others share, unless it has processes or children. */
export function removeUnusedCgroup(cgroup: string): void {
  for (const top of listHierarchies()) attempt(() => rmdirSync(join(top, cgroup)));
}

/** With cgroup v1, the processes of a paused container ignore SIGKILL until they are thawed. */
export function thawCgroup(cgroup: string): void {
  for (const path of listTree(join(ROOT, 'freezer', cgroup)))
    attempt(() => writeFileSync(join(path, 'freezer.state'), 'THAWED'));
}

/** @returns False if the cgroup still has processes. */
export function removeCgroup(cgroup: string): boolean {
  for (const path of listDirectories(cgroup)) attempt(() => rmdirSync(path));
  return listDirectories(cgroup).length === 0;
}
