/**
 * A run saves the swarm's state before the other items, so a state that was restored lacks the results of its own run.
 * The leader looks them up in the repository, and records the same backups that a rebuild chooses.
 */
import type { AgentParts } from '../../../agent/swarm/node-feature.ts';
import type { Manager } from '../../../control/index.ts';
import type { BackupRow, Success } from '../../../model/backup/state.ts';
import { describeBackups } from '../core/status.ts';
import { Repository } from '../restic/repository.ts';
import { chooseBackups } from '../restore/core/rebuild-plan.ts';

/** @param items Those that exist now. */
export async function findInheritedResults(
  repository: Pick<Repository, 'list' | 'readManifest'>,
  row: BackupRow,
  swarm: string,
  items: readonly string[],
) {
  const backups = (await repository.list()).filter((one) => one.swarm === swarm);
  const state = backups.find(
    ({ method, era, run }) => method === 'state' && era !== row.era && run === row.run,
  );
  if (state === undefined) return [];
  const chosen = chooseBackups(backups, state.id).items;
  const known = new Set(row.items.map(({ success }) => success?.id));
  const results: { item: string; success: Success }[] = [];
  for (const item of items) {
    const backup = chosen.get(item);
    if (backup === undefined || known.has(backup.id)) continue;
    // An unreadable backup is not a good one.
    const manifest = await repository.readManifest(backup).catch(() => undefined);
    if (manifest === undefined) continue;
    const { id, atMs, method, bytes, doubt } = backup;
    const sources = manifest.replica?.sources.map(({ source }) => source);
    const { readBack, dump, changes, filled } = manifest;
    const details = {
      ...(sources && { sources }),
      ...(readBack && { readBack }),
      ...(dump && { dump }),
      ...(changes && { changes }),
      ...(filled && { filled }),
      ...(doubt && { doubt }),
    };
    results.push({ item, success: { id, atMs, method, bytes, ...details } });
  }
  return results;
}

export async function adoptResults(
  agent: AgentParts,
  manager: Manager,
  row: BackupRow,
  signal: AbortSignal,
): Promise<void> {
  const repository = new Repository(agent, row.settings.access, signal);
  const items = describeBackups(manager, row, 0).items.map(({ item }) => item);
  const results = await findInheritedResults(repository, row, manager.cluster().id, items);
  signal.throwIfAborted();
  if (results.length === 0) return;
  const event = { type: 'adopt', lastRun: row.run, results } as const;
  await manager.group.propose({ kind: 'backup_event', event });
}
