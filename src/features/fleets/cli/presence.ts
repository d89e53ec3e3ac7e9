/** Finds out whether a site can be updated now. */
import { setTimeout as delay } from 'node:timers/promises';
import { ignoreCliError } from '../../../cli/error.ts';
import type { DeployOptions } from '../../../cli/stack/deploy.ts';
import type { FleetSite } from '../../../model/fleets/fleet.ts';
import type { SiteContext } from './context.ts';
import { readFleet } from './fleet-api.ts';

/** The default of `shoal.replace-after`, and time to schedule the replacements. */
const REPLACEMENT_MS = 30_000;
const WATCH_EVERY_MS = 1_000;
/** All nodes are unknown for a moment after the managers' election, which must not end a site's wait. */
const OFFLINE_GRACE_MS = 10_000;

export async function readSite(
  { api, fleet }: SiteContext,
  site: string,
): Promise<FleetSite | undefined> {
  return (await readFleet(api, fleet.name, { per: fleet.key, site }))?.sites[0];
}

/** A site that has just lost one of its nodes can be updated in full once the managers have replaced that node's tasks. */
export async function readSettledSite({ api, fleet, options }: SiteContext, site: string) {
  for (
    const endMs = performance.now() + REPLACEMENT_MS;
    ;
    await delay(WATCH_EVERY_MS, undefined, { signal: options.waiting.signal })
  ) {
    const { sites: [status] = [], nowMs = 0 } =
      (await readFleet(api, fleet.name, { per: fleet.key, site })) ?? {};
    const isRecent = nowMs - (status?.offlineSinceMs ?? -Infinity) < REPLACEMENT_MS;
    if (!status?.blockedServices || !isRecent || performance.now() > endMs) return status;
  }
}

export const isAway = (status: FleetSite | undefined) => status?.awaitsNodes !== false;

/**
 * Runs `work` with options whose waits end once the site has gone offline.
 *
 * @returns False if they have.
 */
export async function whileOnline(
  context: SiteContext,
  site: string,
  work: (options: DeployOptions) => Promise<unknown>,
) {
  const { options } = context;
  const [lost, done] = [new AbortController(), new AbortController()];
  const watch = async () => {
    for (let onlineAtMs = performance.now(); performance.now() - onlineAtMs < OFFLINE_GRACE_MS;) {
      await delay(WATCH_EVERY_MS, undefined, { signal: done.signal });
      // If the agent does not respond, the deployment's own wait decides.
      const isOffline = await readSite(context, site).then(isAway, ignoreCliError);
      if (!isOffline) onlineAtMs = performance.now();
    }
    lost.abort();
  };
  const watching = watch().catch((error) =>
    done.signal.aborted ? undefined : Promise.reject(error),
  );
  const signal = AbortSignal.any([options.waiting.signal, lost.signal]);
  try {
    await work({ ...options, waiting: { ...options.waiting, signal } });
    return true;
  } catch (error) {
    if (!lost.signal.aborted || options.waiting.signal.aborted) throw error;
    return false;
  } finally {
    done.abort();
    await watching;
  }
}
