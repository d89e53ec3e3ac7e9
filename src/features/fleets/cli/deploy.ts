/** `stack deploy --per`: plans all sites, and rolls the changes out. The rollout keeps no state, so repeating it continues it. */

import { assert } from '../../../base/assert.ts';
import { listSome } from '../../../base/list-some.ts';
import { printable } from '../../../base/printable.ts';
import { containerOf, type NodeJson } from '../../../cli/client/docker-json.ts';
import type { SwarmApi } from '../../../cli/client/swarm-api.ts';
import { withoutRepeats } from '../../../cli/compose/load.ts';
import { refusedWith, specError, unfinished, usage } from '../../../cli/error.ts';
import { confirmPorts } from '../../../cli/stack/closed-ports.ts';
import type { DeployOptions } from '../../../cli/stack/deploy.ts';
import type { DeployLock } from '../../../cli/stack/deploy-lock.ts';
import type { FleetSource } from '../../../cli/stack/fleet-commands.ts';
import { type FleetFlags, parseFleetFlags } from '../../../cli/stack/fleet-flags.ts';
import { imageResolver } from '../../../cli/stack/images.ts';
import type { DeployPreparation } from '../../../cli/stack/step.ts';
import { isSent } from '../../../cli/stack/update.ts';
import type { Fleet, FleetSite } from '../../../model/fleets/fleet.ts';
import { NAMESPACE_LABEL } from '../../../model/service-model.ts';
import { formatDockerWarning } from '../../../model/warnings.ts';
import { findNewestRelease, planWork } from '../core/work.ts';
import { listBlindSpots } from './canary.ts';
import { checkFleetCapacity } from './capacity.ts';
import { checkSiteValues } from './conflicts.ts';
import { createContext } from './context.ts';
import { SiteErrors } from './each-site.ts';
import { NAMED_SITES_MAX, readFleet, selectSites, withFleetLock } from './fleet-api.ts';
import { loadInstances } from './load.ts';
import { type PlannedInstance, planInstances, prepareInstances } from './plan.ts';
import { previewSites } from './preview.ts';
import { drain, type RolloutResult, rollOut } from './rollout.ts';
import { createSiteEffects, type RolloutInstance } from './site-deployer.ts';
import { SwarmSnapshot } from './snapshot.ts';
import { formatSites } from './table.ts';

type Flags = FleetFlags & DeployPreparation['flags'];
type Settings = ReturnType<typeof parseFleetFlags>;

const nameSites = (sites: readonly { readonly site: string }[]) =>
  listSome(
    sites.map(({ site }) => site),
    NAMED_SITES_MAX,
  );

export async function deployFleet(
  given: SwarmApi,
  name: string,
  flags: Flags,
  source: FleetSource,
  all: DeployOptions,
): Promise<void> {
  const settings = parseFleetFlags(flags);
  const warn = withoutRepeats(all.warn);
  const warnOnce = withoutRepeats((line, kind) =>
    console.error(printable(formatDockerWarning(line, kind))),
  );
  const api = given.with({ warn: (line) => warnOnce(withoutSites(line, name), 'relayed') });
  const resolver = imageResolver(api, { ...all, warn }, all.waiting.signal);
  const options = { ...all, warn, resolver, isDryRun: flags.dryRun === true };
  const read = () => readSwarm(api, name, settings.key, warn);
  try {
    const first = await read();
    const { selected, canaries } = chooseSites(first.fleet, flags);
    const loaded = await loadInstances(first.fleet, selected, first.nodes, {
      ...source,
      load: { ...source.load, warn },
    });
    const instances = await prepareInstances(api, name, loaded, first.snapshot, flags, options);
    const plan = async ({ fleet, snapshot }: typeof first) => {
      const planned = await planInstances(api, fleet, instances, snapshot, options);
      const room = await api.client.call('GET', '/shoal/v1/capacity');
      for (const line of checkFleetCapacity(room, planned, settings.parallel))
        warn(line, 'less_redundancy');
      return { fleet, snapshot, planned, ...planWork(fleet, planned, canaries, settings.canaryMs) };
    };
    // A build may have taken long.
    const before = await plan(
      instances.some(({ stack }) => stack.services.some((one) => one.build)) ? await read() : first,
    );
    warnOfRenames(before.fleet, before.planned, warn);
    if (flags.dryRun)
      return await previewSites(api, before.fleet, before.planned, first.nodes, options);
    const run = (current: typeof before, lock?: DeployLock) =>
      runRollout(api, current, lock, settings, options);
    const result =
      before.work.length === 0
        ? await run(before)
        : await withFleetLock(api, name, { kind: 'deploy' }, options.waiting, async (lock) => {
            const now = await read();
            return run(
              versionOf(now.fleet) === versionOf(before.fleet) ? before : await plan(now),
              lock,
            );
          });
    const fleet = (await readFleet(api, name, { per: settings.key })) ?? before.fleet;
    options.print(formatSites(fleet, false, canaries));
    judge(fleet, result, new Set(selected.map(({ site }) => site)), canaries);
    await confirmSitePorts(api, before.work, options);
  } catch (error) {
    if (error instanceof SiteErrors)
      for (const line of error.lines) console.error(`shoal: ${printable(line)}`);
    throw error;
  }
}

async function confirmSitePorts(
  api: SwarmApi,
  work: readonly RolloutInstance[],
  { waiting }: DeployOptions,
): Promise<void> {
  if (work.length === 0) return;
  const stacks = new Set(work.map(({ stack }) => stack.name));
  const services = (await api.allServices()).filter(({ Spec }) =>
    stacks.has(Spec.Labels?.[NAMESPACE_LABEL] ?? ''),
  );
  await confirmPorts(api, services, waiting);
}

/** Volumes are named after the instance, so relabelling a node does not rename its site. */
function warnOfRenames(
  fleet: Fleet,
  planned: readonly PlannedInstance[],
  warn: DeployOptions['warn'],
): void {
  const orphans = fleet.sites.filter(({ state }) => state === 'orphaned');
  const created = planned.flatMap(({ status, deployment }) =>
    status.state === 'absent' &&
    deployment.services.some(({ spec }) => containerOf(spec)['Mounts'] !== undefined)
      ? status
      : [],
  );
  if (orphans.length === 0 || created.length === 0) return;
  warn(
    `${nameSites(created)} will start with empty volumes, while no node is left at ${nameSites(orphans)}: if you have renamed a site, copy its data with 'shoal volume export' and 'import'`,
    'data_location',
  );
}

/** The managers' warnings about a service are the same at every site, so `shop-berlin_web` becomes `shop-*_web`. */
const withoutSites = (line: string, fleet: string) =>
  line
    .split(`${fleet}-`)
    .map((part, at) => (at === 0 ? part : part.replace(/^[a-z0-9-]+_/, '*_')))
    .join(`${fleet}-`);

const versionOf = ({ sites }: Fleet) =>
  sites
    .map(({ site, version }) => `${version} ${site}`)
    .sort()
    .join();

async function readSwarm(api: SwarmApi, name: string, key: string, warn: DeployOptions['warn']) {
  const fleet = await readFleet(api, name, { per: key });
  assert(fleet !== undefined, 'a request with `per` always gets its fleet');
  if (fleet.key !== key)
    throw refusedWith(
      409,
      `the sites of ${name} are the values of ${fleet.key}: pass --per ${fleet.key}, or give this fleet another name`,
    );
  const snapshot = new SwarmSnapshot(api, name, await api.allServices());
  if (snapshot.servicesOf(name).length > 0)
    throw refusedWith(
      409,
      `${name} is an ordinary stack: give the fleet another name, or run 'shoal stack rm ${name}' first`,
    );
  const hostnames = new Set(fleet.sites.flatMap(({ nodes }) => nodes));
  const nodes = (await api.client.get('/nodes')).filter(
    ({ Spec, Description }) =>
      Object.hasOwn(Spec.Labels ?? {}, key) &&
      (Spec.Labels?.[key] === '' || hostnames.has(Description.Hostname ?? '')),
  );
  const unnamed = nodes
    .filter(({ Spec }) => Spec.Labels?.[key] === '')
    .map(({ Description }) => Description.Hostname ?? '');
  if (unnamed.length > 0)
    warn(
      `the label ${key} of ${listSome(unnamed, NAMED_SITES_MAX)} is empty, so it names no site`,
      'not_there_yet',
    );
  checkSiteValues(
    key,
    nodes.flatMap((node: NodeJson) => node.Spec.Labels?.[key] || []),
  );
  return { fleet, snapshot, nodes };
}

function chooseSites(fleet: Fleet, flags: Flags) {
  const { key, name } = fleet;
  const present = fleet.sites.filter(({ nodes }) => nodes.length > 0);
  if (present.length === 0)
    throw refusedWith(
      404,
      `no node has the label ${key}: add it with 'shoal node update --label-add ${key}=VALUE NODE'`,
    );
  const ofFlag = (flag: string, names: readonly string[] = []) => {
    const sites = selectSites({ ...fleet, sites: present }, flag, names);
    const held = sites.find(({ isHeld }) => isHeld);
    if (held === undefined) return sites;
    throw refusedWith(
      409,
      `${flag}: site ${held.site} is held: remove ${name} from the label shoal.hold of its nodes first`,
    );
  };
  const canaries = ofFlag('--canary', flags.canary);
  const selected = flags.site
    ? ofFlag('--site', flags.site)
    : present.filter(({ isHeld }) => !isHeld);
  const stranger = canaries.find((one) => !selected.includes(one));
  if (stranger !== undefined)
    throw usage(`--canary: ${stranger.site} is not among the sites of --site`);
  return { selected, canaries: new Set(canaries.map(({ site }) => site)) };
}

interface Plan {
  readonly fleet: Fleet;
  readonly snapshot: SwarmSnapshot;
  readonly planned: readonly PlannedInstance[];
  readonly release: number;
  readonly work: readonly RolloutInstance[];
}

async function runRollout(
  api: SwarmApi,
  { fleet, snapshot, planned, release, work }: Plan,
  lock: DeployLock | undefined,
  { parallel, failuresMaxOf }: Settings,
  options: DeployOptions,
): Promise<RolloutResult> {
  for (const { stack } of work.filter(({ isCanary }) => isCanary))
    for (const line of listBlindSpots(stack)) options.warn(line, 'explicit_risk');
  const context = createContext(api, fleet, snapshot, lock, options);
  const effects = createSiteEffects(context, release);
  const result = await rollOut(
    work,
    { parallel, failuresMax: failuresMaxOf(planned.length) },
    effects,
  );
  if (result.stoppedBy !== undefined) return result;
  // Only the managers can tell whether an unchanged service's registry credentials are new.
  const names = new Set(work.map(({ name }) => name));
  const resent = planned.filter(
    (one) => !names.has(one.name) && !one.status.isHeld && one.deployment.services.some(isSent),
  );
  const failures = [...result.failures];
  await drain(resent, parallel, async (one) => {
    const cause = await effects.assign({ ...one, isCanary: false, soakMs: 0, isOnTrial: false });
    if (cause !== undefined) failures.push({ site: one.name, cause });
  });
  return { failures };
}

/** @throws CliError unless every selected site serves, or is offline. */
function judge(
  fleet: Fleet,
  { failures, stoppedBy }: RolloutResult,
  selected: ReadonlySet<string>,
  canaries: ReadonlySet<string>,
): void {
  const [first] = failures;
  const failed =
    first &&
    `${failures.length > 1 ? `${nameSites(failures)} failed; ` : ''}${first.site}: ${first.cause}`;
  if (stoppedBy === 'canary-offline')
    throw unfinished(
      `no other site was changed, because the canary ${[...canaries].join(', ')} is offline and has proved nothing: try again later, or choose another`,
    );
  if (stoppedBy === 'canary-failed')
    throw specError('', `no other site was changed, because a canary failed: ${failed}`);
  const hasSpread = fleet.sites.some(
    ({ state, release }) => state === 'serving' && release === findNewestRelease(fleet),
  );
  const undo = hasSpread
    ? `; 'shoal stack rollback ${fleet.name}' withdraws the release from the other sites`
    : '';
  if (stoppedBy === 'failures')
    throw specError(
      '',
      `the rollout has stopped: ${failed}${undo}; --max-failures lets it continue`,
    );
  if (failed) throw specError('', `the rollout has finished with failures: ${failed}`);
  const isDown = ({ site, state, awaitsNodes }: FleetSite) =>
    selected.has(site) && !awaitsNodes && (state === 'failed' || state === 'degraded');
  const down = fleet.sites.filter(isDown);
  if (down.length > 0)
    throw specError(
      '',
      `${nameSites(down)} ${down.length > 1 ? 'are' : 'is'} up to date, but not serving: see 'shoal status'`,
    );
}
