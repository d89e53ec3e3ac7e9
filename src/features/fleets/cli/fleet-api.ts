import { listSome } from '../../../base/list-some.ts';
import type { SwarmApi } from '../../../cli/client/swarm-api.ts';
import { refusedWith } from '../../../cli/error.ts';
import { awaitFreeStack, DeployLock } from '../../../cli/stack/deploy-lock.ts';
import type { WaitOptions } from '../../../cli/stack/wait.ts';
import type { Fleet, FleetSite } from '../../../model/fleets/fleet.ts';
import { slugOf } from '../../../model/fleets/names.ts';
import type { ReleaseOrigin } from '../../../model/releases.ts';
import { foldSiteValue } from '../../../model/sites.ts';

export const NAMED_SITES_MAX = 5;

/** Returns `undefined` if the fleet has no instance and `per` is not given. */
export async function readFleet(
  { client }: SwarmApi,
  name: string,
  more: { readonly per?: string; readonly site?: string } = {},
): Promise<Fleet | undefined> {
  const query = new URLSearchParams({ name, ...more });
  return (await client.call('GET', `/shoal/v1/fleets?${query}`))[0];
}

export async function requireFleet(api: SwarmApi, name: string): Promise<Fleet> {
  const fleet = await readFleet(api, name);
  if (fleet !== undefined) return fleet;
  throw refusedWith(404, `fleet ${name} not found: 'shoal stack deploy --per LABEL' creates one`);
}

/** Returns the sites that a flag names, by their values or as their stacks' names spell them. */
export function selectSites(fleet: Fleet, flag: string, names: readonly string[]): FleetSite[] {
  const find = (name: string) =>
    fleet.sites.find(({ site }) => foldSiteValue(site) === foldSiteValue(name)) ??
    fleet.sites.find(({ site }) => slugOf(site) === slugOf(name));
  const found = names
    .flatMap((text) => (find(text) || !text.includes(',') ? text : text.split(',')))
    .map((name) => {
      const site = find(name.trim());
      if (site !== undefined) return site;
      const known = listSome(fleet.sites.map(({ site }) => site).sort(), NAMED_SITES_MAX);
      throw refusedWith(
        404,
        `${flag}: no node has the label ${fleet.key}=${name}: the sites are ${known}`,
      );
    });
  return [...new Set(found)];
}

/** Runs `work` under the deploy lock of the fleet's name, so that no other command changes its sites meanwhile. */
export async function withFleetLock<Result>(
  api: SwarmApi,
  name: string,
  origin: ReleaseOrigin,
  waiting: WaitOptions,
  work: (lock: DeployLock) => Promise<Result>,
): Promise<Result> {
  for (;;) {
    const history = await awaitFreeStack(api, name, waiting);
    const lock = await DeployLock.take(api, history, origin, []);
    if (lock === undefined) continue;
    try {
      return await work(lock);
    } catch (error) {
      lock.signal.throwIfAborted();
      throw error;
    } finally {
      await lock.end(undefined);
    }
  }
}
