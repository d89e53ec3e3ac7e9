/**
 * Notices data that has vanished since an earlier backup. A bind mount has no identity marker, so without its disk it
 * looks like any other directory. An empty mount may be intended, so that alone only causes a warning.
 */
import type { Filled, ItemState, Success } from '../../../model/backup/state.ts';
import type { ReplicaSource } from '../wire/manifest.ts';

export interface SourceFacts extends Pick<ReplicaSource, 'name' | 'source'> {
  readonly isEmpty: boolean;
  /** The mount point of its filesystem. */
  readonly disk?: string | undefined;
}

/** Returns, for each source that has had files, the last backup with them. */
export const listLastFilled = (success: Success | undefined): Filled[] =>
  success?.filled?.map((one) => ({ ...one, backup: one.backup ?? success.id })) ?? [];

/** Returns the record for the new backup. Throws if a source has lost its disk. */
export function compareSources(
  sources: readonly SourceFacts[],
  earlier: readonly Filled[],
  mounted: ReadonlySet<string>,
): Filled[] {
  return sources.flatMap(({ name, source, isEmpty, disk }): Filled | [] => {
    const before = earlier.find((one) => one.name === name);
    const lost = before?.disk;
    // The earlier backup may be from another node, so a mount with files is left to the node's own record of its disk.
    if (lost !== undefined && !mounted.has(lost) && isEmpty)
      throw new Error(
        `${source} was on the disk at ${lost}, which is not mounted: mount it; if it is gone for good, restore the data or create a file there`,
      );
    return isEmpty ? (before ?? []) : { name, ...(disk && { disk }) };
  });
}

/** Retention must keep these backups, because the newer ones lack their files. */
export const listHeldBackups = (items: readonly ItemState[]) =>
  items.flatMap(({ success }) => success?.filled?.flatMap(({ backup }) => backup ?? []) ?? []);

export const listEmptyWarnings = (
  sources: readonly ReplicaSource[],
  success: Success | undefined,
) =>
  sources.flatMap(({ name, source }) => {
    const backup = success?.filled?.find((one) => one.name === name)?.backup;
    if (backup === undefined) return [];
    return `${source} has become empty: if that is not intended, restore it with --backup ${backup}`;
  });
