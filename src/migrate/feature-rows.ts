/** Converts the features' rows in the store. Each function returns the same object if the row needs no change. */
import type { BackupRow } from '../model/backup/state.ts';
import type { ServiceObject } from '../model/service-model.ts';

/**
 * 0.8 and 0.9 marked the repositories that they had set up with `splitsDumps`, and wrote the layout of 0.7 to the others.
 * Now every repository gets the current layout. Each backup's own tags and manifest say which one it has.
 */
export function convertBackupRow(row: BackupRow & { readonly splitsDumps?: true }): BackupRow {
  const { splitsDumps, ...rest } = row;
  return splitsDumps === undefined ? row : rest;
}

/** 0.9 marked its new services with `savesShares`, and backed up the shared storage of only those. Now it is all of them. */
export function dropSavesShares(
  row: ServiceObject & { readonly savesShares?: true },
): ServiceObject {
  const { savesShares, ...rest } = row;
  return savesShares === undefined ? row : rest;
}
