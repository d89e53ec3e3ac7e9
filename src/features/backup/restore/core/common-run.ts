/** Chooses backups of a cluster's members that belong together. */
import { formatUtc } from '../../../../model/cron.ts';
import { type Backup, isUsable } from '../../core/catalog.ts';

const isSameRun = (a: Backup, b: Backup) =>
  a.swarm === b.swarm && a.era === b.era && a.run === b.run;

/**
 * Returns each item's last backup of the anchor's run, or else its last one before that.
 *
 * @param sorted All backups, latest first.
 */
export function chooseByRun(sorted: readonly Backup[], items: readonly string[], anchor: Backup) {
  const earlier = sorted
    .slice(sorted.findIndex((one) => isSameRun(one, anchor)))
    .filter(({ swarm }) => swarm === anchor.swarm);
  return items.map((item) => {
    const found = earlier.find((one) => one.item === item);
    if (found !== undefined) return found;
    throw new Error(
      `${item} has no backup as old as ${anchor.id}: choose another from 'shoal backup ls --all'`,
    );
  });
}

/**
 * Explains the choices if the backups of one cluster's members are from different runs.
 *
 * @param sorted All backups, latest first.
 */
export function explainMix(sorted: readonly Backup[], chosen: readonly Backup[]) {
  const newest = sorted.find(({ id }) => chosen.some((one) => one.id === id));
  const stale = chosen.filter((one) => newest && !isSameRun(one, newest));
  if (newest === undefined || stale.length === 0) return undefined;
  const own = sorted.filter((one) => isUsable(one) && chosen.some(({ item }) => item === one.item));
  const complete = own.find((anchor) =>
    chosen.every(({ item }) => own.some((one) => one.item === item && isSameRun(one, anchor))),
  );
  const names = stale.map(({ item, atMs }) => `${item} (${formatUtc(atMs)})`).join(', ');
  return {
    text: `${names} would get an older backup than ${newest.item} (${formatUtc(newest.atMs)}), and the members of a cluster may then disagree`,
    whole: complete
      ? `--backup ${complete.id} restores the last run that has all of them (${formatUtc(complete.atMs)})`
      : 'no run has all of them',
    newestId: newest.id,
  };
}
