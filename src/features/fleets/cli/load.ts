/** Loads the compose file once for each site. */
import { join } from 'node:path';
import { entryOf, groupBy } from '../../../base/collections.js';
import { compareNames } from '../../../base/compare-names.js';
import type { NodeJson } from '../../../cli/client/docker-json.js';
import type { Stack } from '../../../cli/compose/convert.js';
import { type LoadedCompose, type LoadOptions, withBuilds } from '../../../cli/compose/load.js';
import { withLocation } from '../../../cli/compose/locations.js';
import type { Fleet, FleetSite } from '../../../model/fleets/fleet.js';
import { nameInstance } from '../../../model/fleets/names.js';
import { foldSiteValue } from '../../../model/sites.js';
import { checkSiteConflicts } from './conflicts.js';
import { forEachSite } from './each-site.js';
import { folderOf, loadInstance, toInstance } from './instance.js';
import { findSiteFiles } from './site-files.js';

export interface Instance {
  /** The site's value of the node label. */
  readonly name: string;
  readonly stack: Stack;
  readonly loaded: LoadedCompose;
}

export interface FleetSource {
  readonly load: LoadOptions;
  readonly siteDir: string | undefined;
  /** Returns the services that must be built because their image cannot be pulled. */
  findMissing(stack: string, loaded: LoadedCompose): Promise<readonly string[]>;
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
    const built = await entryOf(missing, images, () =>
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
