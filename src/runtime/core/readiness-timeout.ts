/** Decides what happens to a task that stays unready: it fails only if the user asked for that, or if that helps. */
import type { Evidence } from '../../model/readiness-evidence.js';
import { doesBetter, isWarmingUp, isWorse, type Lack } from './readiness.js';

/** Shares of the timeout. Unlike 502 to 504, a 500 seldom means "not yet"; a 404 does in an application server. */
const SHARES = { internalError: 1 / 6, otherError: 1 / 2 };
/** A task that is visibly working gets this multiple of the default timeout. */
export const BUSY_FACTOR = 5;

/** Why an overdue task is left running. */
export type Reprieve = 'alone' | 'volume' | 'unverified' | 'bothFail' | 'busy';

/**
 * Returns the share of the timeout for which a task may keep giving a wrong response, or `undefined` if it gets the
 * whole timeout.
 *
 * @param isExplicit The service has set `shoal.ready-timeout`.
 */
export function findErrorShare(lack: Lack, isExplicit: boolean): number | undefined {
  if (lack.kind !== 'response' || lack.answer === 'silent' || isWarmingUp(lack.answer))
    return undefined;
  if (lack.reference !== undefined && !isWorse(lack.answer, lack.reference)) return undefined;
  if (lack.answer === 500) return SHARES.internalError;
  return isExplicit ? undefined : SHARES.otherError;
}

/**
 * Returns why the default timeout must not fail the task, or `undefined` if the previous version can take over.
 *
 * @param evidence `undefined` unless the latest request for it has succeeded.
 */
export function findReprieve(
  lack: Lack,
  evidence: Evidence | undefined,
  hasWritableVolume: boolean,
): Reprieve | undefined {
  if (hasWritableVolume) return 'volume';
  if (evidence === undefined) return 'unverified';
  const { previous } = evidence;
  // A rollback restarts a stopped version. A task that is silent or warming up may be migrating a remote database.
  const isRestored = evidence.rollsBack && findErrorShare(lack, false) !== undefined;
  if (previous === undefined || !(previous.isRunning || isRestored)) return 'alone';
  if (previous.sample === undefined) return 'unverified';
  return doesBetter(previous, lack) ? undefined : 'bothFail';
}
