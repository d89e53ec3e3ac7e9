/** Relates the releases of an instance, which each stack counts itself, to those of its fleet. */
import { hasReleaseFailed, type ReleaseOrigin, type ReleaseResult } from '../releases.ts';

interface Numbered extends ReleaseResult {
  readonly number: number;
  readonly origin: ReleaseOrigin;
}

/** Returns the fleet release that one of an instance's releases is, or that other commands have modified to make it. */
export const findFleetRelease = (releases: readonly Numbered[], { number }: Numbered) =>
  releases.findLast((one) => one.number <= number && one.origin.fleetRelease !== undefined)?.origin
    .fleetRelease;

/**
 * `before` withdraws a fleet release and all later ones, except the instance's own release `keeps`. `to` names a fleet
 * release, even if it was withdrawn.
 */
export type ReturnGoal =
  { readonly before: number; readonly keeps?: number | undefined } | { readonly to: number };

/** Returns the instance's release for the goal. A site that never had `to`, or failed on it, returns to what it had before. */
export function findReturnTarget<One extends Numbered>(
  releases: readonly One[],
  goal: ReturnGoal,
): One | undefined {
  const usable = releases.filter((one) => !hasReleaseFailed(one) && one.outcome !== 'interrupted');
  const numberOf = (one: One) => findFleetRelease(releases, one) ?? 0;
  if ('before' in goal)
    return usable.findLast((one) => numberOf(one) < goal.before || one.number === goal.keeps);
  return (
    usable.findLast(({ origin }) => origin.fleetRelease === goal.to) ??
    usable.findLast((one) => numberOf(one) <= goal.to)
  );
}
