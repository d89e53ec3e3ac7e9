/** Services with the label `shoal.site`. Their tasks and ports exist only on the site's nodes. */
import { addCount, sumOf } from '../../../base/collections.ts';
import { parseConstraint, parsePlacement } from '../../../model/constraint.ts';
import { readLabel } from '../../../model/labels.ts';
import type { ServiceSpec } from '../../../model/service-model.ts';
import { constraintOfSite, foldSiteValue, formatSite, type Site } from '../../../model/sites.ts';
import { invalid } from './refuse.ts';

export const siteOf = (spec: ServiceSpec | undefined): Site | undefined =>
  spec && readLabel('shoal.site', spec.labels);

function hasConstraintOf(site: Site, { task }: ServiceSpec): boolean {
  const wanted = parseConstraint(constraintOfSite(site));
  const constraints = parsePlacement(task.placement);
  if (typeof wanted === 'string' || typeof constraints === 'string') return false;
  const fold = (value: string) => (wanted.pattern ? value : foldSiteValue(value));
  return constraints.some(
    ({ key, isEqual, isSoft, value }) =>
      key === wanted.key && isEqual && !isSoft && fold(value) === fold(wanted.value),
  );
}

/**
 * Requires the site's constraint beside the label, so that everything that places tasks needs to know only constraints.
 * A label that is stored without it stays valid.
 *
 * @throws SwarmError `SWARM_INVALID`.
 */
export function checkSite(spec: ServiceSpec, before: ServiceSpec | undefined): void {
  const site = siteOf(spec);
  if (site === undefined || hasConstraintOf(site, spec)) return;
  const isStored =
    before !== undefined && before.labels['shoal.site'] === spec.labels['shoal.site'];
  if (isStored && !hasConstraintOf(site, before)) return;
  throw invalid(
    `label shoal.site=${formatSite(site)} needs the constraint '${constraintOfSite(site)}': add it, or remove the label`,
  );
}

/** Returns the most that one node can have: all amounts without a site, and the largest site of each node label. */
export function sumOnOneNode(amounts: Iterable<readonly [Site | undefined, number]>): number {
  const byKey = new Map<string, Map<string, number>>();
  for (const [site, amount] of amounts) {
    const sums = byKey.getOrInsertComputed(site?.key ?? '', () => new Map<string, number>());
    addCount(sums, foldSiteValue(site?.value ?? ''), amount);
  }
  return sumOf([...byKey.values()], (sums) => Math.max(0, ...sums.values()));
}
