import type { BackupEvent, BackupRow, ItemState } from '../../../model/backup/state.ts';
import { findNextDueMs } from '../../../model/cron.ts';

const MINUTE_MS = 60_000;
/** The last delay exceeds the 30 minutes after which restic considers a dead host's lock stale. */
const RETRY_DELAYS_MS = [2 * MINUTE_MS, 10 * MINUTE_MS, 45 * MINUTE_MS];
/** A restored swarm must not back up its databases before their dumps are loaded. */
const NEW_ERA_HOLD_MS = 60 * MINUTE_MS;
/** Time for a run and its retries. */
const OVERDUE_GRACE_MS = 360 * MINUTE_MS;
const CHECK_INTERVAL_MS = 20 * 60 * MINUTE_MS;
const PRUNE_DELAY_MS_MAX = 14 * 24 * 60 * MINUTE_MS;

const findDueMs = ({ settings }: BackupRow, afterMs: number) =>
  findNextDueMs({ pattern: settings.schedule, timezone: settings.timezone }, afterMs);

/** Missed due times result in one run. So does a last run in the future, which a wrong clock has recorded. */
export function findNextRunMs(row: BackupRow, nowMs: number): number | undefined {
  const dueMs = findDueMs(row, row.startedAtMs);
  if (dueMs === undefined) return undefined;
  return Math.max(row.startedAtMs > nowMs + MINUTE_MS ? nowMs : dueMs, row.heldUntilMs);
}

/** Returns the event that the leader should propose now. */
export function planEvent(row: BackupRow, era: number, nowMs: number): BackupEvent | undefined {
  if (row.era !== era) return { type: 'hold', era, ms: NEW_ERA_HOLD_MS };
  if (row.isRunning) return undefined;
  const start = { type: 'start', previousRun: row.run, isRetry: false } as const;
  if (row.isRequested || (findNextRunMs(row, nowMs) ?? Infinity) <= nowMs) return start;
  const retryAtMs = row.endedAtMs + (RETRY_DELAYS_MS[row.retry] ?? Infinity);
  return hasFailed(row) && nowMs >= Math.max(retryAtMs, row.heldUntilMs)
    ? { ...start, isRetry: true }
    : undefined;
}

/** Returns whether the current run still has to attempt the item. */
export function isPending({ items, run, retry }: BackupRow, item: string): boolean {
  const state = items.find((one) => one.item === item);
  return state === undefined || (state.run !== run && (retry === 0 || state.failure !== undefined));
}

/** The last run ended without a result for the swarm's state. That is so in every state that a run has saved. */
export const mayBeInherited = (row: BackupRow) =>
  row.run !== 0 && !row.isRunning && isPending(row, 'swarm');

/** New settings may have a shorter retention, whose space is wanted now. Those from the future were dated by a wrong clock. */
export const isCheckDue = (row: BackupRow, nowMs: number) =>
  row.maintenanceError !== undefined ||
  Math.abs(nowMs - row.checkedAtMs) >= CHECK_INTERVAL_MS ||
  (row.configuredAtMs > row.checkedAtMs && row.configuredAtMs <= nowMs + MINUTE_MS);

/** The first run with new settings may have to free space before it can save anything. */
export const hasNewSettings = (row: BackupRow) => row.configuredAtMs > row.endedAtMs;

export const hasFailed = ({ maintenanceError, items }: BackupRow) =>
  maintenanceError !== undefined || items.some(({ failure }) => failure);

/**
 * Returns whether a prune has to wait, because it would discard the data of an interrupted upload, which the next attempt
 * reuses. The wait is bounded, or an item that always fails would let the repository grow for ever.
 */
export const isPruneDeferred = (row: BackupRow, nowMs: number) =>
  row.items.some(({ failure }) => failure) &&
  Math.abs(nowMs - Math.max(row.checkedAtMs, row.configuredAtMs)) < PRUNE_DELAY_MS_MAX;

/** Evaluates by the last success, because a run may hang or never start. */
export function isOverdue(row: BackupRow, state: ItemState | undefined, nowMs: number): boolean {
  const times = [state?.success?.atMs, state?.failure?.sinceMs, row.coveredAtMs];
  const sinceMs = times.find((ms) => ms !== undefined && ms <= nowMs) ?? 0;
  // Settings from the future would silence this until then.
  const dueMs = findDueMs(
    row,
    row.configuredAtMs > nowMs + MINUTE_MS ? sinceMs : Math.max(sinceMs, row.configuredAtMs),
  );
  return dueMs !== undefined && nowMs > dueMs + OVERDUE_GRACE_MS;
}
