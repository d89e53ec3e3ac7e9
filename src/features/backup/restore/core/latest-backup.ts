/**
 * Decides which backup is the latest. A replica's backup carries the time of its node's clock, which may be wrong, so
 * only what the managers assigned is compared: the era, the run, and the time of a state.
 */
import type { Filled, ItemState } from '../../../../model/backup/state.ts';
import { type Backup, isUsable } from '../../core/catalog.ts';
import { DOUBT_TEXTS } from '../../core/doubts.ts';

/**
 * Returns the backups, latest first. Runs are comparable only within an era. Eras can overlap, as when a second copy of
 * the swarm was rebuilt as a test, so they are ordered by their last sign of life: their latest state, or else their
 * start, whose time is the era's number.
 *
 * @param ownEra This era comes before all others.
 */
export function sortBackups(backups: readonly Backup[], ownEra?: number): Backup[] {
  const keyOf = ({ swarm, era }: Backup) => `${swarm} ${era}`;
  const aliveAtMs = new Map<string, number>();
  for (const one of backups) {
    const atMs = one.method === 'state' ? one.atMs : 0;
    aliveAtMs.set(keyOf(one), Math.max(aliveAtMs.get(keyOf(one)) ?? one.era, atMs));
  }
  return backups.toSorted(
    (a, b) =>
      Number(b.era === ownEra) - Number(a.era === ownEra) ||
      Number(aliveAtMs.get(keyOf(b))) - Number(aliveAtMs.get(keyOf(a))) ||
      b.era - a.era ||
      b.run - a.run,
  );
}

/**
 * Returns the backup that the managers have recorded for the item. A state that was restored has the record of its own
 * time, so the repository decides until this era has saved the item.
 *
 * @param backups Those of this swarm.
 * @throws If the recorded backup is gone, and no later one is known.
 */
function findRecorded(
  backups: readonly Backup[],
  item: string,
  era: number,
  record: ItemState | undefined,
): Backup | undefined {
  const latest = sortBackups(backups, era).find((one) => one.item === item);
  if (record?.success === undefined) return latest;
  const { id } = record.success;
  const recorded = backups.find((one) => one.id === id && one.item === item);
  if (recorded !== undefined) {
    const isSameRun = recorded.era === latest?.era && recorded.run === latest.run;
    return recorded.era === era || isSameRun ? recorded : latest;
  }
  // Retention may have removed the backup that an old state names.
  const isRecordOld = !backups.some((one) => one.era === era && one.run === record.run);
  if (isRecordOld && latest !== undefined && latest.run > record.run) return latest;
  throw new Error(
    `the latest backup of ${item}, ${id}, is not in the repository: pass --backup with one from 'shoal backup ls --all'`,
  );
}

/** Returns the default of a restore: the latest backup, unless that is of a crashing program and another is not. */
export function chooseLatest(
  backups: readonly Backup[],
  item: string,
  era: number,
  record: ItemState | undefined,
): Backup | undefined {
  const latest = findRecorded(backups, item, era, record);
  if (latest === undefined || isUsable(latest)) return latest;
  return sortBackups(backups, era).find((one) => one.item === item && isUsable(one)) ?? latest;
}

/** Only the user knows whether a mount was emptied on purpose, so no default chooses between the two backups. */
export function requireFilled(
  { id, item }: Backup,
  sources: readonly { readonly name: string; readonly source: string }[],
  filled: readonly Filled[],
): void {
  for (const { name, source } of sources) {
    const earlier = filled.find((one) => one.name === name)?.backup;
    if (earlier !== undefined)
      throw new Error(
        `${source} had become empty in the latest backup of ${item}: run 'shoal backup restore --backup ${earlier} ${item}' for its last files, or pass --backup ${id} to restore it empty`,
      );
  }
}

/** Returns what the user must know about the marks on the chosen backup, and on the item's latest. */
export function warnOfDoubts(backups: readonly Backup[], chosen: Backup, era: number): string[] {
  const all = sortBackups(backups, era).filter(
    ({ item, swarm }) => item === chosen.item && swarm === chosen.swarm,
  );
  const [latest] = all;
  const good = all.find(({ doubt }) => !doubt);
  const warnings = [];
  if (chosen.doubt)
    warnings.push(
      `this backup ${DOUBT_TEXTS[chosen.doubt]}${good ? `: --backup ${good.id} restores the last good one` : ''}`,
    );
  if (latest?.doubt && latest.id !== chosen.id)
    warnings.push(
      `a newer backup ${DOUBT_TEXTS[latest.doubt]}: --backup ${latest.id} restores that`,
    );
  return warnings;
}
