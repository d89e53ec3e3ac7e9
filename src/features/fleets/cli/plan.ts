import type { ServiceJson } from '../../../cli/client/docker-json.ts';
import type { SwarmApi } from '../../../cli/client/swarm-api.ts';
import type { Stack } from '../../../cli/compose/convert.ts';
import { withLocation } from '../../../cli/compose/locations.ts';
import { specError } from '../../../cli/error.ts';
import { planBlobs } from '../../../cli/stack/blobs.ts';
import { planStack } from '../../../cli/stack/check.ts';
import type { DeployOptions } from '../../../cli/stack/deploy.ts';
import { checkGrants } from '../../../cli/stack/grants.ts';
import { imageResolver } from '../../../cli/stack/images.ts';
import { type Deployment, planDeployment } from '../../../cli/stack/plan.ts';
import type { DeployPreparation } from '../../../cli/stack/step.ts';
import type { Fleet, FleetSite } from '../../../model/fleets/fleet.ts';
import { readLabel } from '../../../model/labels.ts';
import type { StackHistory } from '../../../model/releases.ts';
import { constraintOfSite, foldSiteValue } from '../../../model/sites.ts';
import { forEachSite } from './each-site.ts';
import type { Instance } from './load.ts';
import type { SwarmSnapshot } from './snapshot.ts';

export interface PlannedInstance extends Instance {
  readonly status: FleetSite;
  readonly history: StackHistory;
  readonly deployment: Deployment;
}

const locatedIn = <Result>({ loaded }: Instance, work: Promise<Result>) =>
  work.catch((error) => Promise.reject(withLocation(error, loaded.locations)));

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
    const deployment = await locatedIn(instance, planDeployment(own, wanted, resolver, ofSite));
    if (history.checksGrants) await checkGrants(own, deployment, ofSite);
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
