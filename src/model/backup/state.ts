/** The store's backup row and its transitions. */
import { applySwitchEvent, type GroupSwitch, type SwitchEvent } from './group-switches.ts';
import { advanceRotation, NEW_ROTATION, type PartCheck, type Rotation } from './rotation.ts';
import type { BackupSettings } from './settings.ts';

/**
 * Why a complete backup may be of no use. `crashing`: the program kept exiting on these files. `undumped`: the files
 * were copied because no task could run the service's dump command.
 */
export const DOUBTS = ['crashing', 'undumped'] as const;
export type Doubt = (typeof DOUBTS)[number];

export const METHODS = ['state', 'images', 'files', 'dump'] as const;
export type BackupMethod = (typeof METHODS)[number];

/** What a node has found out about a dump. */
export interface DumpReport {
  /** Without the files that were copied beside it. */
  readonly bytes: number;
  /** Those files: the names of whole sources in the data snapshot, and `NAME/PATH` for parts of one. */
  readonly copied: readonly string[];
  /** A lower bound for the size of the files that the dump replaces. */
  readonly replacedBytes: number;
  /** The part of them that is in a database server's directory. */
  readonly serverBytes: number;
  /** The largest top-level entries among them. */
  readonly largest: readonly string[];
}

/** How much of a new backup a node has read back. It has read every directory, whatever these numbers are. */
export interface ReadBack {
  readonly bytes: number;
  readonly skippedBytes: number;
}

/** A volume or bind mount that has files, or had them in an earlier backup. */
export interface Filled {
  /** The source's name in the data snapshot. */
  readonly name: string;
  /** The mount point of the filesystem with these files, unless that is `/`. */
  readonly disk?: string | undefined;
  /** If it has become empty: the last backup with its files. */
  readonly backup?: string | undefined;
}

export interface Success {
  readonly id: string;
  /** When the data was read. */
  readonly atMs: number;
  readonly method: BackupMethod;
  readonly bytes: number;
  readonly pauseMs?: number | undefined;
  /** The replica's volumes and bind mounts that the backup covers. */
  readonly sources?: readonly string[] | undefined;
  readonly dump?: DumpReport | undefined;
  /** If files were read in place: how many paths changed meanwhile, and a few of them. */
  readonly changes?: { readonly count: number; readonly examples: readonly string[] } | undefined;
  /** Absent if nothing was read back. */
  readonly readBack?: ReadBack | undefined;
  readonly filled?: readonly Filled[] | undefined;
  readonly doubt?: Doubt | undefined;
  /** A member of a declared cluster that was not copied at the same instant as the others. */
  readonly isApart?: true;
}

export interface ItemState {
  readonly item: string;
  /** The run of the last attempt. */
  readonly run: number;
  readonly success?: Success;
  /** Present if the last attempt failed. `sinceMs` is the first failure in a row. */
  readonly failure?: { readonly error: string; readonly sinceMs: number };
}

export interface BackupRow {
  readonly settings: BackupSettings;
  readonly repositoryId: string;
  readonly configuredAtMs: number;
  /** Differs from the managers' era after the state was restored or recovered. */
  readonly era: number;
  /** The current or last run: the store's version at its start. It grows even if a clock steps back. */
  readonly run: number;
  readonly isRunning: boolean;
  readonly isRequested: boolean;
  /** Zero for a full run. A retry covers only the failed items. */
  readonly retry: number;
  /** The start of the last full run, and of the last one that was not cancelled. */
  readonly startedAtMs: number;
  readonly coveredAtMs: number;
  readonly endedAtMs: number;
  readonly heldUntilMs: number;
  /** The last successful check and prune of the repository. */
  readonly checkedAtMs: number;
  /** Why the last run's check or retention failed. */
  readonly maintenanceError?: string;
  readonly rotation?: Rotation;
  readonly items: readonly ItemState[];
  readonly switches?: readonly GroupSwitch[];
}

export type BackupConfiguration = Pick<BackupRow, 'settings' | 'repositoryId' | 'era'>;
export type ItemOutcome = { readonly success: Success } | { readonly error: string };

export type BackupEvent =
  | SwitchEvent
  | { readonly type: 'request'; readonly era: number }
  | { readonly type: 'hold'; readonly era: number; readonly ms: number }
  /** Erases the end of a hold that is over, so that no clock can take it for a time in the future. */
  | { readonly type: 'hold_end'; readonly heldUntilMs: number }
  | { readonly type: 'start'; readonly previousRun: number; readonly isRetry: boolean }
  | ({ readonly type: 'item'; readonly run: number; readonly item: string } & ItemOutcome)
  | {
      /** Adds results that an earlier era achieved after its state was saved, during the run `lastRun`. */
      readonly type: 'adopt';
      readonly lastRun: number;
      readonly results: readonly { readonly item: string; readonly success: Success }[];
    }
  | {
      readonly type: 'end';
      readonly run: number;
      /** The items that still exist. */
      readonly items: readonly string[];
      readonly isChecked: boolean;
      readonly check?: PartCheck;
      readonly error?: string;
    };

/** Results belong to a repository, so a different one starts with none, and cancels the current run. */
export function configure(
  old: BackupRow | undefined,
  given: BackupConfiguration,
  atMs: number,
): BackupRow {
  const { settings, repositoryId, era } = given;
  if (old?.repositoryId === repositoryId) return { ...old, settings, configuredAtMs: atMs };
  return {
    settings,
    repositoryId,
    era,
    configuredAtMs: atMs,
    run: 0,
    isRunning: false,
    isRequested: false,
    retry: 0,
    startedAtMs: atMs,
    coveredAtMs: atMs,
    endedAtMs: atMs,
    heldUntilMs: 0,
    checkedAtMs: 0,
    items: [],
    ...(old?.switches && { switches: old.switches }),
  };
}

/** Returns the same row for an outdated event, such as one from a deposed leader. */
export function applyEvent(
  row: BackupRow,
  event: BackupEvent,
  atMs: number,
  version: number,
): BackupRow {
  if ('run' in event && !(row.isRunning && row.run === event.run)) return row;
  switch (event.type) {
    case 'switch': {
      const { switches: old = [], ...rest } = row;
      const switches = applySwitchEvent(old, event, version);
      return switches === old ? row : { ...rest, ...(switches.length > 0 && { switches }) };
    }
    case 'request':
      return {
        ...row,
        era: event.era,
        isRequested: true,
        isRunning: row.isRunning && row.era === event.era,
      };
    case 'hold': {
      const held = { ...row, era: event.era, heldUntilMs: atMs + event.ms };
      if (event.ms === 0 && event.era === row.era) return held;
      // The cancelled run becomes due again when the hold ends.
      return { ...held, isRunning: false, isRequested: false, startedAtMs: row.coveredAtMs };
    }
    case 'hold_end':
      return row.heldUntilMs === event.heldUntilMs ? { ...row, heldUntilMs: 0 } : row;
    case 'start': {
      const isHeld = atMs < row.heldUntilMs && !row.isRequested;
      if (row.isRunning || isHeld || row.run !== event.previousRun) return row;
      const started = { ...row, run: version, isRunning: true, isRequested: false };
      return event.isRetry && !row.isRequested
        ? { ...started, retry: row.retry + 1 }
        : { ...started, retry: 0, startedAtMs: atMs };
    }
    case 'item': {
      const { item, run } = event;
      const old = row.items.find((one) => one.item === item);
      const sinceMs = old?.failure?.sinceMs ?? atMs;
      const state: ItemState =
        'success' in event
          ? { item, run, success: event.success }
          : { ...old, item, run, failure: { error: event.error, sinceMs } };
      return { ...row, items: [...row.items.filter((one) => one !== old), state] };
    }
    case 'adopt': {
      if (row.isRunning || row.run !== event.lastRun) return row;
      const adopted = event.results.map(({ item, success }) => ({ item, run: row.run, success }));
      const names = new Set(adopted.map(({ item }) => item));
      return { ...row, items: [...row.items.filter(({ item }) => !names.has(item)), ...adopted] };
    }
    case 'end': {
      const { maintenanceError: _, ...rest } = row;
      const existing = new Set(event.items);
      return {
        ...rest,
        isRunning: false,
        endedAtMs: atMs,
        coveredAtMs: row.startedAtMs,
        checkedAtMs: event.isChecked ? atMs : row.checkedAtMs,
        items: row.items.filter(({ item }) => existing.has(item)),
        ...(event.error !== undefined && { maintenanceError: event.error }),
        ...(event.check && {
          rotation: advanceRotation(row.rotation ?? NEW_ROTATION, event.check, row.startedAtMs),
        }),
      };
    }
  }
}
