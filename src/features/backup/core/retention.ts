import { KEEP_RULES, type Retention } from '../../../model/backup/settings.ts';
import { formatUtc } from '../../../model/cron.ts';
import { type Backup, isUsable, listGood, type Snapshot } from './catalog.ts';

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;

const PERIOD_OF: Record<keyof Retention, (backup: Backup) => string | number> = {
  last: ({ run }) => run,
  hourly: ({ atMs }) => Math.floor(atMs / HOUR_MS),
  daily: ({ atMs }) => Math.floor(atMs / DAY_MS),
  // The epoch was a Thursday, and weeks start on Monday.
  weekly: ({ atMs }) => Math.floor((atMs / DAY_MS + 3) / 7),
  monthly: ({ atMs }) => formatUtc(atMs).slice(0, 7),
};

/** Parses `daily=7,weekly=4`. */
export function parseRetention(text: string): Retention | undefined {
  const keep: Retention = {};
  for (const part of text.split(',')) {
    const [, name, count] = /^([a-z]+)=(\d{1,3})$/.exec(part.trim()) ?? [];
    const rule = KEEP_RULES.find((one) => one === name);
    if (rule === undefined || rule in keep) return undefined;
    Object.assign(keep, { [rule]: Number(count) });
  }
  return keep;
}

export const formatRetention = (keep: Retention) =>
  KEEP_RULES.flatMap((rule) => (rule in keep ? `${rule}=${keep[rule]}` : [])).join(',');

/** Only periods with a backup count, so nothing expires while backups fail. */
function selectKept(backups: readonly Backup[], keep: Retention): Backup[] {
  const newestFirst = backups.toSorted((a, b) => b.run - a.run);
  const byRule = KEEP_RULES.flatMap((rule) => {
    const periods = new Map<string | number, Backup>();
    for (const backup of newestFirst)
      periods.getOrInsertComputed(PERIOD_OF[rule](backup), () => backup);
    return [...periods.values()].slice(0, keep[rule] ?? 0);
  });
  return [...newestFirst.slice(0, 1), ...byRule];
}

/** Returns the backups of the last run that saved all of a cluster. They must outlast the runs in which a member fails. */
function selectLastComplete(backups: readonly Backup[], memberCount: number): Backup[] {
  const byRun = new Map<number, Backup[]>();
  for (const one of backups.toSorted((a, b) => b.run - a.run))
    if (isUsable(one)) byRun.getOrInsertComputed(one.run, () => []).push(one);
  const isComplete = (run: Backup[]) => new Set(run.map(({ item }) => item)).size === memberCount;
  return byRun.values().find(isComplete) ?? [];
}

/**
 * Returns the snapshots to forget: expired backups, and the remains of failed ones. restic's own policies would count
 * failed backups too. A restored swarm has the id of its original, which may still be alive, so the era must match.
 * The current run is exempt, because a new leader may be resuming it.
 *
 * @param held The ids of backups to keep regardless of the rules.
 * @param clusters The items of each declared cluster.
 */
export function selectExpired(
  snapshots: readonly Snapshot[],
  current: Pick<Snapshot, 'swarm' | 'era' | 'run'>,
  keep: Retention,
  held: readonly string[] = [],
  clusters: readonly (readonly string[])[] = [],
): string[] {
  const own = snapshots.filter(({ swarm, era }) => swarm === current.swarm && era === current.era);
  const byItem = new Map<string, Backup[]>();
  for (const backup of listGood(own))
    byItem.getOrInsertComputed(backup.item, () => []).push(backup);
  // Doubtful backups do not count against better ones, but expire once those follow them.
  const kept = [...byItem.values()]
    .flatMap((all) => [all, all.filter(isUsable), all.filter(({ doubt }) => !doubt)])
    .flatMap((backups) => selectKept(backups, keep));
  for (const items of clusters)
    kept.push(
      ...selectLastComplete(
        items.flatMap((item) => byItem.get(item) ?? []),
        items.length,
      ),
    );
  // A run that was resumed can have saved an item twice, and the status may name either backup.
  const runs = new Set(kept.map(({ item, run }) => `${item} ${run}`));
  for (const { item, run } of kept) if (item === 'swarm') runs.add(`images ${run}`);
  const ids = new Set(
    [...byItem.values()]
      .flat()
      .flatMap(({ id, item, run }) => (runs.has(`${item} ${run}`) ? id : [])),
  );
  return own
    .filter(({ id, run }) => run < current.run && !ids.has(id) && !held.includes(id))
    .map(({ snapshot }) => snapshot);
}
