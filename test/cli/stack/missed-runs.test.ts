import t from 'tap';
import type { ServiceJson } from '../../../src/cli/client/docker-json.ts';
import type { SwarmApi } from '../../../src/cli/client/swarm-api.ts';
import { replaceMissedRun } from '../../../src/cli/stack/missed-runs.ts';
import type { ReleaseSummary } from '../../../src/model/releases.ts';

const AT_SITE = { 'shoal.site': 'site=paris' };

/** Release N was written at N seconds, and 4 is the present one. A task is its release and its state. */
async function choose(
  tasks: readonly (readonly [number, string])[],
  target: number,
  Labels: object = AT_SITE,
) {
  const api = {
    tasks: async (filters: object) =>
      tasks
        .filter(([release]) => release === 4 || !('_up-to-date' in filters))
        .map(([release, State]) => ({
          CreatedAt: new Date(release * 1000 + 20).toISOString(),
          Status: { State },
        })),
    releaseSpecs: async (_: string, number: number) => [{ Name: 'web' }, { Name: 'm', number }],
  } as unknown as SwarmApi;
  const service = { ID: 'id', Spec: { Name: 'm', Labels } } as ServiceJson;
  const releases = [1, 2, 3, 4].map(
    (number) => ({ number, atMs: number * 1000 }) as ReleaseSummary,
  );
  const spec = await replaceMissedRun(api, service, { stack: 'st', releases }, target);
  return (spec as { number: number } | undefined)?.number;
}

t.test('a rollback replaces a migration that a site has missed', async (t) => {
  t.equal(await choose([[3, 'complete']], 3), 3);
  t.equal(await choose([[4, 'pending']], 2), 2, 'a first deployment');
  t.equal(await choose([[1, 'complete']], 3), 3, 'the site has missed the target too');
  t.equal(await choose([[3, 'complete']], 1), 3, 'an older migration does not run on newer data');
});

t.test('a rollback leaves any other migration as it is', async (t) => {
  for (const state of ['assigned', 'running', 'complete', 'failed'])
    t.equal(await choose([[4, state]], 3), undefined, state);
  t.equal(await choose([[3, 'complete']], 3, {}), undefined, 'outside a fleet');
});
