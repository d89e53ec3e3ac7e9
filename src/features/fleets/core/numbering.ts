import type { Fleet, FleetSite } from '../../../model/fleets/fleet.js';

export const findNewestRelease = ({ releases }: Pick<Fleet, 'releases'>): number =>
  releases.at(-1)?.number ?? 0;

interface PlannedSite {
  readonly status: Pick<FleetSite, 'state' | 'release' | 'nextRelease' | 'isModified'>;
  readonly hasChanges: boolean;
  /** Its last deployment ended before it had written all services. */
  readonly isInterrupted: boolean;
}

/**
 * Returns the number of the release that a deployment writes. It continues the newest one if some site has that
 * release and needs no change, unless another site has all of it and does need one.
 */
export function chooseFleetRelease(newest: number, sites: readonly PlannedSite[]): number {
  const holders = sites.filter(({ status }) => (status.nextRelease ?? status.release) === newest);
  const isIncomplete = ({ status, isInterrupted }: PlannedSite) =>
    isInterrupted || status.isModified || status.state === 'failed';
  const continues =
    holders.some(({ hasChanges }) => !hasChanges) &&
    holders.every((one) => !one.hasChanges || isIncomplete(one));
  return continues ? newest : newest + 1;
}
