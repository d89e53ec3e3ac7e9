/** Gathers the facts for `core/vanished-data.ts`. */
import { opendir, realpath, stat } from 'node:fs/promises';
import { parentOf } from '../../../base/paths.ts';
import type { Filled } from '../../../model/backup/state.ts';
import { describeWait, toDiskWait } from '../../../model/data-identity.ts';
import { MountDisks } from '../../volumes/storage/mount-disks.ts';
import { compareSources, type SourceFacts } from '../core/vanished-data.ts';
import { REPORT_LIMITS, type ReplicaSource } from '../wire/manifest.ts';
import type { ReplicaRequest } from '../wire/requests.ts';
import { LOST_AND_FOUND, readHostMounts } from './host-mounts.ts';

async function isEmpty(path: string): Promise<boolean> {
  const stats = await stat(path);
  if (!stats.isDirectory()) return stats.size === 0;
  for await (const { name } of await opendir(path)) if (name !== LOST_AND_FOUND) return false;
  return true;
}

/** Throws if a source without an identity marker has lost its disk. Otherwise records the disks. */
export async function checkDisks(
  { dataDir, hostname }: { readonly dataDir: string; readonly hostname: string },
  { item, claims }: Pick<ReplicaRequest, 'item' | 'claims'>,
  sources: readonly { readonly source: string; readonly path: string | undefined }[],
): Promise<void> {
  const disks = new MountDisks(dataDir);
  const unmarked = sources.filter(({ source }) => !claims.some(({ name }) => name === source));
  if (unmarked.length === 0) return;
  const lost = (await disks.listLost()).find((one) =>
    unmarked.some(({ source }) => source === one.source),
  );
  if (lost !== undefined)
    throw new Error(
      `${describeWait(toDiskWait(lost))}: mount it; if it is gone for good, run 'shoal volume pin ${item} ${hostname}'`,
    );
  // Best effort: a full disk must not keep the data from being saved.
  for (const { source, path } of unmarked)
    if (path) await disks.record(source, path).catch(() => {});
}

export async function surveySources(
  sources: readonly (ReplicaSource & { readonly path: string | undefined })[],
  earlier: readonly Filled[],
): Promise<Filled[]> {
  const mounted = new Set((await readHostMounts()).keys());
  const facts: SourceFacts[] = [];
  for (const { name, source, path } of sources.slice(0, REPORT_LIMITS.filled)) {
    // The copy reports a missing source.
    const real = path && (await realpath(path).catch(() => undefined));
    if (!real) continue;
    let disk = real;
    while (disk !== '/' && !mounted.has(disk)) disk = parentOf(disk);
    const isRecorded = disk !== '/' && disk.length <= REPORT_LIMITS.pathChars;
    facts.push({ name, source, isEmpty: await isEmpty(real), ...(isRecorded && { disk }) });
  }
  return compareSources(facts, earlier, mounted);
}
