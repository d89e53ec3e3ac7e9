/** Loads, checks and plans the deployment of every site, before any is changed. */
import { join } from 'node:path';
import { entryOf, groupBy } from '../../../base/collections.js';
import { compareNames } from '../../../base/compare-names.js';
import { mapConcurrently } from '../../../base/io/map-concurrently.js';
import { listSome } from '../../../base/list-some.js';
import type { NodeJson, ServiceJson } from '../../../cli/client/docker-json.js';
import type { SwarmApi } from '../../../cli/client/swarm-api.js';
import type { Stack } from '../../../cli/compose/convert.js';
import { type LoadedCompose, type LoadOptions, withBuilds } from '../../../cli/compose/load.js';
import { withLocation } from '../../../cli/compose/locations.js';
import { CliError, specError } from '../../../cli/error.js';
import { planBlobs } from '../../../cli/stack/blobs.js';
import { planStack } from '../../../cli/stack/check.js';
import type { DeployOptions } from '../../../cli/stack/deploy.js';
import { checkGrants } from '../../../cli/stack/grants.js';
import { imageResolver } from '../../../cli/stack/images.js';
import { type Deployment, planDeployment } from '../../../cli/stack/plan.js';
import type { DeployPreparation } from '../../../cli/stack/step.js';
import type { Fleet, FleetSite } from '../../../model/fleets/fleet.js';
import { nameInstance } from '../../../model/fleets/names.js';
import { readLabel } from '../../../model/labels.js';
import type { StackHistory } from '../../../model/releases.js';
import { NAMESPACE_LABEL } from '../../../model/service-model.js';
import { constraintOfSite, foldSiteValue } from '../../../model/sites.js';
import { checkSiteConflicts } from './conflicts.js';
import { NAMED_SITES_MAX } from './fleet-api.js';
import { folderOf, loadInstance, toInstance } from './instance.js';
import { findSiteFiles } from './site-files.js';

/** Sites that are checked at a time. This hides the latency of a remote manager. */
const CHECKS_MAX = 8;
const ERRORS_SHOWN_MAX = 5;

export interface Instance {
  /** The site's value of the node label. */
  readonly name: string;
  readonly stack: Stack;
  readonly loaded: LoadedCompose;
}

export interface PlannedInstance extends Instance {
  readonly status: FleetSite;
  readonly history: StackHistory | undefined;
  readonly deployment: Deployment;
}

export interface FleetSource {
  readonly load: LoadOptions;
  readonly siteDir: string | undefined;
  /** Returns the services that must be built because their image cannot be pulled. */
  findMissing(stack: string, loaded: LoadedCompose): Promise<readonly string[]>;
}

/** The swarm's services at one moment. Listing them for each site would take quadratic time. */
export class SwarmSnapshot {
  readonly #api: SwarmApi;
  readonly #byStack: ReadonlyMap<string | undefined, readonly ServiceJson[]>;
  /** What an instance can conflict with. Sites share no ports, but they do share hostnames and networks. */
  readonly #rivals: readonly ServiceJson[];

  constructor(api: SwarmApi, fleet: string, all: readonly ServiceJson[]) {
    this.#api = api;
    this.#byStack = groupBy(all, ({ Spec }) => Spec.Labels?.[NAMESPACE_LABEL]);
    this.#rivals = all.filter(
      ({ Spec: { Labels: labels = {} } }) =>
        labels['shoal.fleet'] !== fleet || 'shoal.http.host' in labels || 'shoal.vip' in labels,
    );
  }

  servicesOf(stack: string): readonly ServiceJson[] {
    return this.#byStack.get(stack) ?? [];
  }

  /** @param isLive The stack's own services are read anew each time, as a deployment needs them. */
  apiFor(stack: string, isLive: boolean): SwarmApi {
    const listAll = async () => [
      ...this.#rivals.filter(({ Spec }) => Spec.Labels?.[NAMESPACE_LABEL] !== stack),
      ...(isLive ? await this.#api.services(stack) : this.servicesOf(stack)),
    ];
    return this.#api.with({ listAll });
  }
}

/** Runs `work` for all sites, and reports their errors together, so that one run shows what each site lacks. */
async function forEachSite<Site extends { readonly name: string }, Result>(
  sites: readonly Site[],
  work: (site: Site) => Promise<Result>,
): Promise<Result[]> {
  const failures: { site: string; message: string }[] = [];
  const results = await mapConcurrently(sites, CHECKS_MAX, (site) =>
    work(site).catch((error) => {
      if (!(error instanceof CliError) || !['CLI_SPEC', 'CLI_REFUSED'].includes(error.code))
        throw error;
      failures.push({ site: site.name, message: error.message });
    }),
  );
  if (failures.length === 0) return results as Result[];
  failures.sort((a, b) => compareNames(a.site, b.site));
  const lines = [...groupBy(failures, ({ message }) => message)].map(([message, group]) => {
    const names = listSome(
      group.map(({ site }) => site),
      NAMED_SITES_MAX,
    );
    return `${group.length > 1 ? 'sites' : 'site'} ${names}: ${message}`;
  });
  const shown = lines.slice(0, ERRORS_SHOWN_MAX);
  if (failures.length === 1 || lines.length === 1) throw specError('', `${shown[0]}`);
  throw new SiteErrors(shown, failures.length);
}

/** Has a line for each of the first errors, which the command prints before this summary. */
export class SiteErrors extends CliError {
  readonly lines: readonly string[];

  constructor(lines: readonly string[], count: number) {
    super({ code: 'CLI_SPEC' }, `nothing was deployed, because ${count} sites have errors`);
    this.lines = lines;
  }
}

const locatedIn = <Result>({ loaded }: Instance, work: Promise<Result>) =>
  work.catch((error) => Promise.reject(withLocation(error, loaded.locations)));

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

/** Lets each step prepare all instances as one stack, so that an image is built and uploaded once. */
export async function prepareInstances(
  api: SwarmApi,
  fleet: string,
  instances: readonly Instance[],
  snapshot: SwarmSnapshot,
  flags: DeployPreparation['flags'],
  { prune, steps }: DeployOptions,
): Promise<readonly Instance[]> {
  const [first] = instances;
  if (first === undefined) return instances;
  const check = async () => {
    const planned = await forEachSite(instances, async (one) => {
      const own = snapshot.apiFor(one.stack.name, false);
      const { services } = await locatedIn(one, planStack(own, one.stack, prune, steps));
      await locatedIn(one, planBlobs(own, one.stack, one.loaded.variablesOf));
      return services;
    });
    return planned.flat();
  };
  let all: Stack = {
    ...first.stack,
    name: fleet,
    services: instances.flatMap(({ stack }) => stack.services),
  };
  const preparation = { client: api.client, flags, variablesOf: first.loaded.variablesOf, check };
  for (const step of steps)
    all = (await locatedIn(first, Promise.resolve(step.prepare?.(all, preparation)))) ?? all;
  const byName = new Map(all.services.map((one) => [one.name, one]));
  return instances.map((one) => ({
    ...one,
    stack: { ...one.stack, services: one.stack.services.map((own) => byName.get(own.name) ?? own) },
  }));
}

export function planInstances(
  api: SwarmApi,
  fleet: Fleet,
  instances: readonly Instance[],
  snapshot: SwarmSnapshot,
  options: DeployOptions,
): Promise<PlannedInstance[]> {
  const statuses = new Map(fleet.sites.map((one) => [foldSiteValue(one.site), one]));
  const resolver = options.resolver ?? imageResolver(api, options, options.waiting.signal);
  return forEachSite(instances, async (instance) => {
    const { name, stack, loaded } = instance;
    options.waiting.signal.throwIfAborted();
    const status = statuses.get(foldSiteValue(name));
    if (status === undefined)
      throw specError('', 'its last node has just left: run the command again');
    checkOwnership(fleet, instance, snapshot.servicesOf(stack.name));
    const own = snapshot.apiFor(stack.name, false);
    const history = await own.stackHistory(stack.name);
    const ofSite = { ...options, variablesOf: loaded.variablesOf };
    const wanted = { stack, origin: { kind: 'deploy' } } as const;
    const deployment = await locatedIn(
      instance,
      planDeployment(own, wanted, true, resolver, ofSite),
    );
    if (history?.checksGrants) await checkGrants(own, deployment, ofSite);
    return { ...instance, status, history, deployment };
  });
}

/** A stack that was deployed for the site by hand, with its constraint, becomes the instance and keeps its volumes. */
function checkOwnership(
  fleet: Fleet,
  { name, stack }: Instance,
  present: readonly ServiceJson[],
): void {
  const spell = (constraint: string) =>
    constraint
      .toLowerCase()
      .split('==')
      .map((part) => part.trim())
      .join('==');
  const constraint = spell(constraintOfSite({ key: fleet.key, value: name }));
  const foreign = present.find(({ Spec: { Labels: labels = {}, TaskTemplate } }) =>
    'shoal.fleet' in labels
      ? labels['shoal.fleet'] !== fleet.name ||
        foldSiteValue(readLabel('shoal.site', labels)?.value ?? '') !== foldSiteValue(name)
      : !TaskTemplate.Placement?.Constraints?.some((one) => spell(one) === constraint),
  );
  if (foreign === undefined) return;
  throw specError(
    '',
    `stack ${stack.name} exists, and its service ${foreign.Spec.Name} does not belong to this site: remove the stack, or give the fleet another name`,
  );
}
