/** Finds the sites of fleets whose nodes are all down. Only managers know the labels that make a site. */
import { groupBy } from '../../../base/collections.ts';
import { readLabel } from '../../../model/labels.ts';
import { foldSiteValue, type Site } from '../../../model/sites.ts';
import type { Facts, NodeFacts, ServiceFacts } from './facts.ts';

export interface OfflineSite extends Site {
  readonly nodes: readonly NodeFacts[];
  /** Those of all fleets. */
  readonly services: readonly ServiceFacts[];
  /** When the last of its nodes was lost. */
  readonly sinceMs: number | undefined;
  /** This many sites with the same key have a fleet's instance, whether they are offline or not. */
  readonly siteCount: number;
}

/** A node whose data process still forwards has only lost its agent. */
const isAway = ({ state, report, isForwarding }: NodeFacts) =>
  (state === 'down' || state === 'disconnected') && report === undefined && !isForwarding;

export function listOfflineSites({ nodes, services }: Facts): OfflineSite[] {
  const present = nodes.filter(({ hasLeft, isSuperseded }) => !hasLeft && !isSuperseded);
  if (!present.some(isAway)) return [];
  const byKey = new Map<string, Map<string, Site & { services: ServiceFacts[] }>>();
  for (const service of services) {
    const site = service.labels['shoal.fleet'] && readLabel('shoal.site', service.labels);
    if (!site) continue;
    const sites = byKey.getOrInsertComputed(site.key, () => new Map());
    const folded = foldSiteValue(site.value);
    sites.getOrInsertComputed(folded, () => ({ ...site, services: [] })).services.push(service);
  }
  return [...byKey].flatMap(([key, sites]) => {
    const nodesAt = groupBy(present, ({ labels = {} }) =>
      foldSiteValue((Object.hasOwn(labels, key) && labels[key]) || ''),
    );
    return [...sites].flatMap(([folded, site]) => {
      const own = nodesAt.get(folded) ?? [];
      if (!own.every(isAway) || !own.some(({ state }) => state === 'down')) return [];
      const lossesMs = own.flatMap(({ unreachableSinceMs }) => unreachableSinceMs ?? []);
      const sinceMs = lossesMs.length > 0 ? Math.max(...lossesMs) : undefined;
      return { ...site, nodes: own, sinceMs, siteCount: sites.size };
    });
  });
}
