/** Constant fields in the features' messages, which 0.9 still reads. Without them, it would take this node for an older one. */

/** In the request to back up a replica: otherwise a node spools the dump to its disk. */
export const BACKUP_REQUEST_FIELDS = { splitsDumps: true } as const;

/** In the steps of a restore: otherwise a node's fence never expires, and ignores the data's aliases. */
export const RESTORE_STEP_FIELDS = { isLeased: true } as const;

/** In the responses to those steps: otherwise a manager refuses dumps with files, and never undoes a switch. */
export const RESTORE_RESPONSE_FIELDS = { knowsPaths: true, canUndo: true } as const;

/** In a node's list of volumes: otherwise the CLI ignores their marks, and hashes the holes of sparse files. */
export const VOLUME_LIST_FIELDS = { digestFormat: 2 } as const;

/** In the list of pins: otherwise `shoal import` refuses to pin. */
export const PIN_LIST_FIELDS = { isSupported: true } as const;

/** In the grants of floating addresses, where the data process requires the list. */
export const ADDRESS_GRANT_FIELDS = { unsigned: [] } as const;

/** A node lists each mount that a restore has skipped among its `unrestored` metadata too. */
export const withoutSkippedMounts = (
  unrestored: readonly string[],
  skipped: readonly string[],
): string[] =>
  unrestored.filter(
    (text) => !skipped.some((path) => text === `${path} (a mount that is read-only, or a file)`),
  );
