/** Decides what a deployment of a fleet has left to do. No rollout is stored, so this infers it from the sites. */
import type { Fleet, FleetSite } from '../../../model/fleets/fleet.ts';
import { isGoodRelease, type ReleaseResult } from '../../../model/releases.ts';

interface PlannedSite {
  readonly name: string;
  readonly status: Pick<
    FleetSite,
    'state' | 'release' | 'nextRelease' | 'isModified' | 'isHeld' | 'servingSinceMs'
  >;
  readonly deployment: { readonly hasChanges: boolean };
  readonly history: { readonly releases: readonly ReleaseResult[] } | undefined;
}

export interface SiteWork {
  readonly isCanary: boolean;
  /** How long it must still be watched after its update. */
  readonly soakMs: number;
  /** A failure is blamed on the release. That would be wrong for a site that has served it before. */
  readonly isOnTrial: boolean;
}

export const findNewestRelease = ({ releases }: Pick<Fleet, 'releases'>): number =>
  releases.at(-1)?.number ?? 0;

const hasChanges = ({ deployment }: PlannedSite) => deployment.hasChanges;
const lastOutcome = ({ history }: PlannedSite) => history?.releases.at(-1);
const releaseOf = ({ status }: PlannedSite) => status.nextRelease ?? status.release ?? 0;

/** No command has seen the site's last release work. */
function isUnconfirmed(site: PlannedSite): boolean {
  const last = lastOutcome(site);
  return last !== undefined && !isGoodRelease(last);
}

/**
 * The sites that need no change tell which release the file is. It is a new one if there are none, or if a site that
 * does need a change has all of that release, or a later one.
 */
function chooseRelease(newest: number, sites: readonly PlannedSite[]): number {
  const known = sites.reduce(
    (most, one) => (hasChanges(one) ? most : Math.max(most, releaseOf(one))),
    0,
  );
  const isIncomplete = (one: PlannedSite) =>
    lastOutcome(one)?.outcome === 'interrupted' ||
    one.status.isModified ||
    one.status.state === 'failed';
  const isBehind = (one: PlannedSite) =>
    releaseOf(one) < known || (releaseOf(one) === known && isIncomplete(one));
  return known > 0 && sites.filter(hasChanges).every(isBehind) ? known : newest + 1;
}

/** A site that matches the file is still watched if an earlier command has not seen the end of its update. */
function isOpen(site: PlannedSite): boolean {
  const { state, isHeld } = site.status;
  const isBroken = state === 'degraded' || state === 'failed';
  return !isHeld && (hasChanges(site) || state === 'updating' || (isBroken && isUnconfirmed(site)));
}

/** Returns the number of the release, and the sites that the rollout deploys or watches, in their order. */
export function planWork<Site extends PlannedSite>(
  fleet: Pick<Fleet, 'releases' | 'nowMs' | 'steadyMs'>,
  sites: readonly Site[],
  canaries: ReadonlySet<string>,
  canaryMs: number,
): { readonly release: number; readonly work: readonly (Site & SiteWork)[] } {
  const release = chooseRelease(findNewestRelease(fleet), sites);
  if (!sites.some(isOpen)) return { release, work: [] };
  // Other sites have the release, so the canaries have passed. One that is down today must not block a new site.
  const isProven =
    sites.every((one) => !canaries.has(one.name) || !isOpen(one)) &&
    sites.some(
      (one) =>
        !canaries.has(one.name) && one.status.state === 'serving' && releaseOf(one) === release,
    );
  const work = sites.flatMap((site) => {
    const isCanary = canaries.has(site.name) && !isProven;
    if (!isCanary && !isOpen(site)) return [];
    const { servingSinceMs = fleet.nowMs } = hasChanges(site) ? {} : site.status;
    // A longer age may come from a step of the clock.
    const servedMs = Math.min(fleet.nowMs - servingSinceMs, fleet.steadyMs ?? Infinity);
    const soakMs = isCanary ? Math.max(0, canaryMs - Math.max(0, servedMs)) : 0;
    const isOnTrial =
      hasChanges(site) || isUnconfirmed(site) || site.status.nextRelease !== undefined;
    return { ...site, isCanary, soakMs, isOnTrial };
  });
  // A site that has failed before must not keep a release from the others.
  const rank = ({ status }: PlannedSite) =>
    Number(['failed', 'degraded', 'rolled-back'].includes(status.state));
  return { release, work: work.sort((a, b) => rank(a) - rank(b)) };
}

/** Returns why a site that has passed counts as failed after all. @param knownCrashMs Its last crash at that time. */
export function describeRelapse(
  status: Pick<FleetSite, 'state' | 'detail' | 'crash'> | undefined,
  knownCrashMs: number | undefined,
): string | undefined {
  const { state, detail = state, crash } = status ?? {};
  if (crash !== undefined && crash.atMs !== knownCrashMs) return crash.text;
  return state === 'failed' || state === 'rolled-back' ? detail : undefined;
}
