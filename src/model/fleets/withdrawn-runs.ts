import type { Release } from '../releases.ts';
import { isTerminal, type ServiceObject, type TaskObject } from '../service-model.ts';
import { findReleaseInEffect, runsOnce } from './instance-state.ts';

/**
 * Returns whether a service runs once, and its last run belongs to a release that is no longer in effect. A rollback
 * leaves such a service as it is, but nothing needs that run any more.
 *
 * @param stack All services of its stack.
 */
export function isWithdrawnRun(
  service: ServiceObject,
  tasks: readonly TaskObject[],
  releases: readonly Release[],
  stack: readonly ServiceObject[],
): boolean {
  const newest = releases.at(-1);
  if (newest === undefined || !runsOnce(service) || service.job?.schedule) return false;
  if (!tasks.every(({ status }) => isTerminal(status.state))) return false;
  if (newest.origin.kind === 'rollback')
    return tasks.every(({ createdAtMs }) => createdAtMs < newest.atMs);
  // A rollback that changes nothing makes no release. Only a fleet reports the failed release instead.
  return 'shoal.fleet' in service.spec.labels && findReleaseInEffect(releases, stack) !== newest;
}
