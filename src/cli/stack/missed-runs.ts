/**
 * A rollback leaves a service that runs once as it is. At a site that has been offline, its present version may not
 * have run yet, and would do so on the site's return although its release was withdrawn.
 */
import { readLabel } from '../../model/labels.ts';
import type { ReleaseSummary } from '../../model/releases.ts';
import type { ServiceJson, ServiceSpecJson, TaskJson } from '../client/docker-json.ts';
import type { SwarmApi } from '../client/swarm-api.ts';
import { newestFirst } from './progress.ts';

const hasReachedNode = ({ Status }: TaskJson) => !['new', 'pending'].includes(Status.State);

/**
 * Returns the spec that replaces a version which has reached no node of its site, or else `undefined`. That is the
 * spec of the rollback's target, unless the site has run a later one: an old migration must not run on newer data.
 */
export async function replaceMissedRun(
  api: SwarmApi,
  { ID, Spec, JobStatus }: ServiceJson,
  { stack, releases }: { readonly stack: string; readonly releases: readonly ReleaseSummary[] },
  target: number,
): Promise<ServiceSpecJson | undefined> {
  if (readLabel('shoal.site', Spec.Labels ?? {}) === undefined) return undefined;
  const current = await api.tasks({ service: [ID], '_up-to-date': ['true'] });
  const isOfRun = ({ JobIteration }: TaskJson) =>
    JobIteration?.Index === JobStatus?.JobIteration?.Index;
  if (current.some((task) => isOfRun(task) && hasReachedNode(task))) return undefined;
  const [last] = newestFirst((await api.tasks({ service: [ID] })).filter(hasReachedNode));
  const ran = last && releases.findLast(({ atMs }) => atMs <= Date.parse(last.CreatedAt));
  const specs = await api.releaseSpecs(stack, Math.max(target, ran?.number ?? 0));
  return specs.find(({ Name }) => Name === Spec.Name);
}
