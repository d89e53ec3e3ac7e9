/** A bad release of a fleet is one problem for each site. Summaries show a few of them, and count the others. */
import { groupBy } from '../../../base/collections.ts';
import type { Overview } from '../wire/overview.ts';
import { counted } from './words.ts';

const SHOWN_SITES_MAX = 2;

/**
 * Omits the problems that one service of a fleet has at further sites, with the same code and severity.
 *
 * @returns The other problems in their order, and a sentence for each omitted group.
 */
export function foldFleetRepeats({
  problems,
  fleets = [],
}: Pick<Overview, 'problems' | 'fleets'>): {
  problems: Overview['problems'];
  omissions: string[];
} {
  const instances = fleets.flatMap(({ name: fleet, sites }) =>
    sites.flatMap(({ stack }) => (stack === undefined ? [] : { fleet, prefix: `${stack}_` })),
  );
  const located = problems.flatMap((problem) => {
    const { object, code, severity } = problem;
    if (object.kind !== 'service' || severity === 'note') return [];
    const instance = instances.find(({ prefix }) => object.name.startsWith(prefix));
    if (instance === undefined) return [];
    const { fleet, prefix } = instance;
    const service = object.name.slice(prefix.length);
    return { problem, fleet, service, key: `${fleet} ${service} ${code} ${severity}` };
  });
  const groups = groupBy(located, ({ key }) => key)
    .values()
    .filter(({ length }) => length > SHOWN_SITES_MAX + 1)
    .toArray();
  const omitted = new Set(
    groups.flatMap((group) => group.slice(SHOWN_SITES_MAX).map(({ problem }) => problem)),
  );
  return {
    problems: problems.filter((problem) => !omitted.has(problem)),
    omissions: groups.map(({ 0: { problem, fleet, service }, length }) => {
      const sites = counted(length - SHOWN_SITES_MAX, 'more site');
      return `${service} has such a ${problem.severity} at ${sites}: see 'shoal stack sites ${fleet}'`;
    }),
  };
}
