import type { DeployOptions } from '../../../cli/stack/deploy.ts';
import { rollBackStack } from '../../../cli/stack/releases.ts';
import { removeStack } from '../../../cli/stack/remove.ts';
import {
  findFleetRelease,
  findReturnTarget,
  type ReturnGoal,
} from '../../../model/fleets/releases.ts';
import type { SiteContext } from './context.ts';
import { readSiteError } from './context.ts';

import { isAway, readSite, whileOnline } from './presence.ts';

/**
 * Returns a site to an earlier release.
 *
 * @returns Why it could not, if so.
 */
export async function withdrawRelease(
  context: SiteContext,
  site: string,
  stack: string,
  goal: ReturnGoal,
): Promise<string | undefined> {
  const { snapshot, lock, options, say } = context;
  const api = snapshot.apiFor(stack, true);
  try {
    await lock?.renew();
    const { releases } = await api.stackHistory(stack);
    const target = findReturnTarget(releases, goal);
    const status = await readSite(context, site);
    if (target === undefined) {
      if (status?.stack === undefined) return undefined;
      // Nothing else keeps a site's first release from starting when the site returns.
      if (status.state !== 'pending' || status.release !== undefined)
        return `it has no earlier release: deploy one that works, or run 'shoal stack rm ${stack}'`;
      say(site, 'removing its instance, which has never run');
      await removeStack(api, stack, () => {});
      return undefined;
    }
    say(
      site,
      `returning to release ${findFleetRelease(releases, target) ?? `${target.number} of ${stack}`}`,
    );
    const rollBack = (own: DeployOptions) => rollBackStack(api, stack, target.number, own);
    const isDone = !isAway(status) && (await whileOnline(context, site, (own) => rollBack(own)));
    if (!isDone) await rollBack({ ...options, wait: false, unreachable: 'all' });
    return undefined;
  } catch (error) {
    return readSiteError(error, context);
  }
}
