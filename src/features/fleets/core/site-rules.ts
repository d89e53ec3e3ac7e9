import { type Fleet, type FleetSite, findUsualRelease } from '../../../model/fleets/fleet.js';
import { defineProblems } from '../../../model/problem-texts.js';
import type { Facts } from '../../../tools/health/problems/core/facts.js';
import type { Rule } from '../../../tools/health/problems/core/rule.js';
import { isPlainWord, listWords } from '../../../tools/health/problems/core/words.js';
import type { Overview } from '../../../tools/health/problems/wire/overview.js';

declare module '../../../tools/health/problems/core/facts.js' {
  interface Facts {
    /** Absent on workers. */
    readonly fleets?: readonly Fleet[] | undefined;
  }
}

const createProblem = defineProblems({
  site_absent(f: { name: string; key: string; sites: readonly FleetSite[]; isPublic: boolean }) {
    const noun = f.sites.length > 1 ? 'sites' : 'site';
    const where = f.isPublic
      ? `the ${noun} of ${listWords(f.sites.flatMap(({ nodes }) => nodes))}`
      : `${noun} ${listWords(f.sites.map(({ site }) => site))}`;
    const word = (text = '', placeholder: string) => (isPlainWord(text) ? text : placeholder);
    const site = f.isPublic || f.sites.length > 1 ? 'SITE' : word(f.sites[0]?.site, 'SITE');
    return {
      object: { kind: 'fleet', name: f.name },
      text: `${f.name} is not deployed at ${where}`,
      remedy: `run 'shoal stack deploy --per ${word(f.key, 'KEY')} --site ${site} ${word(f.name, 'FLEET')}' beside its compose file; if that is intended, add the fleet to the label shoal.hold of a node there`,
    };
  },
});

/** One problem for each fleet. A site that is held lacks it on purpose. */
export const absentSites: Rule = ({ fleets = [], isPublic }) =>
  fleets.map(({ name, key, sites: all }) => {
    const sites = all.filter(({ state, isHeld }) => state === 'absent' && !isHeld);
    return sites.length > 0
      ? createProblem('site_absent', { name, key, sites, isPublic })
      : undefined;
  });

/** A site's name is the value of a label, and its detail may quote an error. */
const toPublicSite = ({ detail: _, ...site }: FleetSite): FleetSite => ({
  ...site,
  site: site.stack ?? `the site of ${listWords(site.nodes)}`,
});

export function describeFleets(
  { fleets = [] }: Facts,
  isPublic: boolean,
): Pick<Overview, 'fleets'> {
  const described = fleets.map((fleet) => {
    const release = findUsualRelease(fleet);
    const sites = isPublic ? fleet.sites.map(toPublicSite) : fleet.sites;
    return { name: fleet.name, sites, ...(release !== undefined && { release }) };
  });
  return described.length > 0 ? { fleets: described } : {};
}
