/** The commands that show, roll back and remove a fleet. */
import { listSome } from '../../../base/list-some.ts';
import type { SwarmApi } from '../../../cli/client/swarm-api.ts';
import { refusedWith, specError } from '../../../cli/error.ts';
import { warnIfStale } from '../../../cli/format/list.ts';
import { printJson } from '../../../cli/output.ts';
import type { DeployOptions } from '../../../cli/stack/deploy.ts';
import {
  type FleetFlags,
  PARALLEL_DEFAULT,
  parseParallel,
} from '../../../cli/stack/fleet-flags.ts';
import { removeStack } from '../../../cli/stack/remove.ts';
import type { WaitOptions } from '../../../cli/stack/wait.ts';
import type { Fleet, FleetSite } from '../../../model/fleets/fleet.ts';
import { findNewestRelease } from '../core/work.ts';
import { createContext } from './context.ts';
import {
  NAMED_SITES_MAX,
  readFleet,
  requireFleet,
  selectSites,
  withFleetLock,
} from './fleet-api.ts';
import { drain } from './rollout.ts';
import { SwarmSnapshot } from './snapshot.ts';
import { formatFleetReleases, formatSites } from './table.ts';
import { withdrawRelease } from './withdraw.ts';

export async function showSites(
  api: SwarmApi,
  name: string,
  flags: { readonly json?: boolean; readonly all?: boolean },
) {
  const fleet = await requireFleet(api, name);
  if (flags.json) printJson(fleet.sites.map(({ version: _, ...site }) => site));
  else console.log(formatSites(fleet, flags.all === true));
  warnIfStale(api.client);
}

/** Returns false if there is no such fleet. */
export async function showFleetHistory(
  api: SwarmApi,
  name: string,
  flags: { readonly json?: boolean },
) {
  const fleet = await readFleet(api, name);
  if (fleet === undefined) return false;
  if (flags.json) printJson(fleet.releases);
  else console.log(formatFleetReleases(fleet));
  warnIfStale(api.client);
  return true;
}

/** An ordinary stack of the same name, which only the docker CLI can create, takes precedence. */
export const isFleet = async (api: SwarmApi, name: string): Promise<boolean> =>
  (await readFleet(api, name)) !== undefined && (await api.services(name)).length === 0;

function listInstances(fleet: Fleet, names: readonly string[] | undefined) {
  const sites = names ? selectSites(fleet, '--site', names) : fleet.sites;
  const absent = names && sites.find(({ stack }) => stack === undefined);
  if (absent) throw refusedWith(404, `--site: ${absent.site} has no instance of ${fleet.name}`);
  return sites.filter((one): one is FleetSite & { stack: string } => one.stack !== undefined);
}

/**
 * Without `to`, withdraws the newest release of the fleet, or of each named site. Repeating the command therefore
 * completes it, and never goes further back.
 */
export async function rollBackFleet(
  api: SwarmApi,
  name: string,
  to: number | undefined,
  flags: FleetFlags,
  options: DeployOptions,
): Promise<void> {
  const names = flags.site;
  const parallel = parseParallel(flags);
  const failures: { site: string; cause: string }[] = [];
  const newestOf = async (site?: string) =>
    findNewestRelease(
      (await readFleet(api, name, site === undefined ? {} : { site })) ?? { releases: [] },
    );
  const origin = { kind: 'rollback', to: to ?? Math.max(1, (await newestOf()) - 1) } as const;
  const count = await withFleetLock(api, name, origin, options.waiting, async (lock) => {
    const fleet = await requireFleet(api, name);
    if (to !== undefined && !fleet.releases.some(({ number }) => number === to))
      throw refusedWith(
        404,
        `fleet ${name} has no release ${to}: see 'shoal stack history ${name}'`,
      );
    const work = [];
    for (const one of listInstances(fleet, names)) {
      const before = names ? await newestOf(one.site) : findNewestRelease(fleet);
      const given = one.nextRelease ?? one.release;
      const differs = to === undefined ? given === before : given !== to || one.isModified;
      // A hold keeps what a site runs, so a release that is still to reach it is withdrawn all the same.
      const isHeld = one.isHeld && !names && (to !== undefined || one.release === before);
      if (differs && isHeld)
        options.warn(
          `site ${one.site} is held: name it with --site to roll it back`,
          'explicit_risk',
        );
      else if (differs && one.nodes.length > 0)
        work.push({ ...one, goal: to === undefined ? { before } : { to } });
    }
    // An offline site may return at any moment, and should not start what is being withdrawn.
    work.sort((a, b) => Number(b.awaitsNodes) - Number(a.awaitsNodes));
    const context = createContext(
      api,
      fleet,
      new SwarmSnapshot(api, name, await api.allServices()),
      lock,
      { ...options, wait: true },
    );
    await drain([...work], parallel, async ({ site, stack, goal }) => {
      const cause = await withdrawRelease(context, site, stack, goal);
      if (cause !== undefined) failures.push({ site, cause });
    });
    return work.length;
  });
  const fleet = await readFleet(api, name);
  if (fleet !== undefined) options.print(formatSites(fleet, false));
  if (count === 0 && to === undefined)
    options.print(
      `No site was rolled back: select an earlier release from 'shoal stack history ${name}' with --to`,
    );
  const [first] = failures;
  if (first === undefined) return;
  const sites = listSome(
    failures.map(({ site }) => site),
    NAMED_SITES_MAX,
  );
  throw specError(
    '',
    `the rollback failed at ${sites}: ${failures.length > 1 ? `${first.site}: ` : ''}${first.cause}`,
  );
}

/** Returns the stacks that it has removed. */
export function removeFleet(
  api: SwarmApi,
  name: string,
  names: readonly string[] | undefined,
  waiting: WaitOptions,
) {
  return withFleetLock(api, name, { kind: 'deploy' }, waiting, async () => {
    const instances = listInstances(await requireFleet(api, name), names);
    await drain([...instances], PARALLEL_DEFAULT, async ({ stack }) => {
      await removeStack(api, stack, () => {});
      console.log(`Removed stack ${stack}`);
    });
    return instances.map(({ stack }) => stack);
  });
}
