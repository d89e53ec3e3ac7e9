/** How `shoal status` and the status page summarize the sites of a fleet. */
import { groupBy } from '../../../base/collections.ts';
import type { FleetSite, SiteState } from '../../../model/fleets/fleet.ts';
import { listWords } from './words.ts';

/** Offline is a normal state of a site. */
export const SITE_TONES = {
  failed: 'bad',
  degraded: 'bad',
  'rolled-back': 'warning',
  orphaned: 'warning',
  absent: 'muted',
  updating: 'warning',
  pending: 'muted',
  offline: 'muted',
  serving: 'good',
} as const satisfies Record<SiteState, string>;

/** Returns the sites of each state, in their order, with words such as `3 rolled back`. */
export const groupSites = (sites: readonly FleetSite[]) =>
  Array.from(
    groupBy(sites, ({ state }) => state),
    ([state, alike]) => ({
      state,
      sites: alike,
      text: `${alike.length} ${state.replace('-', ' ')}`,
      tone: SITE_TONES[state],
    }),
  );

/** Counts the sites of each state, and names some of those that are not serving. */
export const describeSites = (sites: readonly FleetSite[]): string =>
  groupSites(sites)
    .map(({ state, text, sites: alike }) =>
      state === 'serving' ? text : `${text} (${listWords(alike.map(({ site }) => site))})`,
    )
    .join(', ');

/** Returns the tone of the worst state that needs a look, if there is one. */
export const findFleetTone = (sites: readonly FleetSite[]) =>
  (['bad', 'warning'] as const).find((tone) =>
    sites.some(({ state }) => SITE_TONES[state] === tone),
  );
