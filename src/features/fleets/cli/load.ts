/** Loads the compose file once for each site. */

import { join } from 'node:path';
import { groupBy } from '../../../base/collections.ts';
import { compareNames } from '../../../base/compare-names.ts';
import type { NodeJson } from '../../../cli/client/docker-json.ts';
import type { Stack } from '../../../cli/compose/convert.ts';
import { type LoadedCompose, withBuilds } from '../../../cli/compose/load.ts';
import { withLocation } from '../../../cli/compose/locations.ts';
import type { FleetSource } from '../../../cli/stack/fleet-commands.ts';
import type { Fleet, FleetSite } from '../../../model/fleets/fleet.ts';
import { nameInstance } from '../../../model/fleets/names.ts';
import { foldSiteValue } from '../../../model/sites.ts';
import { checkSiteConflicts } from './conflicts.ts';
import { forEachSite } from './each-site.ts';
import { folderOf, loadInstance, toInstance } from './instance.ts';
import { findSiteFiles } from './site-files.ts';

export interface Instance {
  /** The site's value of the node label. */
  readonly name: string;
  readonly stack: Stack;
  readonly loaded: LoadedCompose;
}

export async function loadInstances(
  fleet: Fleet,
  selected: readonly FleetSite[],
  nodes: readonly NodeJson[],
  { load, siteDir, findMissing }: FleetSource,
): Promise<Instance[]> {
  const root = siteDir ?? join(folderOf(load), 'sites');
  const filesOf = findSiteFiles(
    root,
    fleet.sites.map(({ site }) => site),
    siteDir !== undefined,
    load.warn,
  );
  const labels = groupBy(
    nodes.map(({ Spec }) => Spec.Labels ?? {}),
    (one) => foldSiteValue(one[fleet.key] ?? ''),
  );
  // The registry is asked once, unless the sites have different images.
  const missing = new Map<string, Promise<readonly string[]>>();
  const sites = selected
    .map(({ site }) => ({ name: site }))
    .sort((a, b) => compareNames(a.name, b.name));
  const instances = await forEachSite(sites, async ({ name }) => {
    const site = { key: fleet.key, value: name };
    const nodeLabels = labels.get(foldSiteValue(name)) ?? [];
    const source = { fleet: fleet.name, site, nodeLabels, files: filesOf(name) };
    const plain = loadInstance(load, source);
    const images = JSON.stringify(
      Object.entries(plain.file.services).map(([key, one]) => [key, one.build && one.image]),
    );
    const built = await missing.getOrInsertComputed(images, () =>
      findMissing(nameInstance(fleet.name, name), plain),
    );
    const loaded = withBuilds(plain, built);
    return { name, loaded, stack: toInstance(loaded, source, load.warn) };
  });
  try {
    checkSiteConflicts(instances);
  } catch (error) {
    throw withLocation(error, instances[0]?.loaded.locations ?? []);
  }
  return instances;
}
