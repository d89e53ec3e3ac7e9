/** With a release that is broken at its canary, only the canary's clients notice. */
import { formatTime } from '../../life/checkers.ts';
import { PROBES, type Probe, siteOf } from '../names.ts';
import { type Finding, type Observations, type Release, requestsOf } from '../observations.ts';
import { listOutages } from './outages.ts';

/** Covers the rollout and its rollback, up to the next release of any service. */
function findEffect(seen: Observations, release: Release, probe: Probe): string | undefined {
  const endMs = seen.releases.find(({ atMs }) => atMs > release.atMs)?.atMs ?? Infinity;
  const reached = requestsOf(seen, probe).find(({ answer }) => answer?.version === release.version);
  if (reached !== undefined) return `got that version at ${formatTime(reached.fromMs)}`;
  const outage = listOutages(seen, probe).find(
    ({ fromMs }) => fromMs >= release.atMs && fromMs < endMs,
  );
  return outage && `failed at ${formatTime(outage.fromMs)} (${outage.error})`;
}

export function checkCanary(seen: Observations): Finding[] {
  return seen.releases.flatMap((release) => {
    const { service, version, canary, brokenAt } = release;
    if (canary === undefined || !brokenAt.includes(canary)) return [];
    return PROBES.filter(({ via }) => siteOf(via) !== canary).flatMap((probe): Finding[] => {
      const effect = findEffect(seen, release, probe);
      const text = `${service} ${version} is broken at the canary ${canary}, but ${probe.service} on ${probe.via} ${effect}`;
      return effect === undefined ? [] : [{ checker: 'canary', text }];
    });
  });
}
