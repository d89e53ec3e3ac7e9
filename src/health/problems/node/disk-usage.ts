/** Measures what occupies a filesystem. This is expensive, so it runs only for one that is short of space or inodes. */
import { execFile } from 'node:child_process';
import { readdir } from 'node:fs/promises';
import { constants, setPriority } from 'node:os';
import { join } from 'node:path';
import { attempt } from '../../../base/attempt.ts';
import { groupBy, sumOf } from '../../../base/collections.ts';
import type { DiskResource } from '../../../model/disk-space.ts';
import type { EngineStorage } from '../../../runtime/index.ts';
import type { Consumer, Usage } from '../core/filesystems.ts';

const SCAN_MS_MAX = 120_000;
const VOLUMES_MAX = 1024;

export interface Place extends Consumer {
  readonly path: string;
}

/** Inner directories come first: `du` leaves out of a directory what it has already counted. */
export async function listPlaces(
  dataDir: string,
  engine: EngineStorage | undefined,
  others: readonly string[],
): Promise<Place[]> {
  const directories = await engine?.directories().catch(() => undefined);
  const places: Place[] = [];
  for (const files of (await engine?.listContainerFiles().catch(() => [])) ?? []) {
    const owner = files.service ? `service ${files.service}` : `container ${files.name}`;
    places.push({ type: 'logs', owner, path: files.logs });
    if (files.writableLayer) places.push({ type: 'layer', owner, path: files.writableLayer });
  }
  for (const root of [join(dataDir, 'host/volumes'), directories?.volumes ?? []].flat())
    for (const owner of (await readdir(root).catch(() => [])).slice(0, VOLUMES_MAX))
      places.push({ type: 'volume', owner, path: join(root, owner, '_data') });
  if (directories)
    places.push({ type: 'images', owner: directories.layers, path: directories.layers });
  const own = ['host/tasks', 'images', 'control', '.'].map((name) => join(dataDir, name));
  const rest = [...own, directories?.root ?? [], '/var/log', ...others].flat();
  for (const path of rest.sort((a, b) => b.length - a.length))
    places.push({ type: 'directory', owner: path, path });
  return places;
}

/** Sums the places of each consumer. After an error or the timeout, the result has those that `du` had finished. */
export async function measureUsage(
  places: readonly Place[],
  resource: DiskResource,
): Promise<Usage[]> {
  const byPath = groupBy(places, ({ path }) => path);
  if (byPath.size === 0) return [];
  const [flag, unit] = resource === 'bytes' ? ['-k', 1024] : ['--inodes', 1];
  const output = await new Promise<string>((resolve) => {
    const args = ['-sx', flag, '--', ...byPath.keys()];
    const { pid } = execFile('du', args, { timeout: SCAN_MS_MAX }, (_, stdout) => resolve(stdout));
    if (pid !== undefined) attempt(() => setPriority(pid, constants.priority.PRIORITY_LOW));
  });
  const measured = output.split('\n').flatMap((line) => {
    const [, count, path = ''] = /^(\d+)\t(.*)$/.exec(line) ?? [];
    const place = byPath.get(path)?.[0];
    return place ? { type: place.type, owner: place.owner, amount: Number(count) * unit } : [];
  });
  return Array.from(
    groupBy(measured, ({ type, owner }) => `${type} ${owner}`).values(),
    (parts) => ({
      ...parts[0],
      amount: sumOf(parts, ({ amount }) => amount),
    }),
  );
}
