/** Gathers the facts for `core/vanished-data.ts`. */
import { opendir, realpath, stat } from 'node:fs/promises';
import { parentOf } from '../../../base/paths.ts';
import type { Filled } from '../../../model/backup/state.ts';
import { compareSources, type SourceFacts } from '../core/vanished-data.ts';
import { REPORT_LIMITS, type ReplicaSource } from '../wire/manifest.ts';
import { LOST_AND_FOUND, readHostMounts } from './host-mounts.ts';

async function isEmpty(path: string): Promise<boolean> {
  const stats = await stat(path);
  if (!stats.isDirectory()) return stats.size === 0;
  for await (const { name } of await opendir(path)) if (name !== LOST_AND_FOUND) return false;
  return true;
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
