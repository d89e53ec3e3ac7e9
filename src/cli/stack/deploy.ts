import type { SwarmApi } from '../client/swarm-api.js';
import type { Stack } from '../compose/convert.js';
import type { Variables } from '../compose/interpolate.js';
import { about } from '../error.js';
import { type BlobId, deployBlob, planBlobs, removeOldBlobs, withBlobIds } from './blobs.js';
import { planStack } from './check.js';
import { type ImageOptions, ImageResolver } from './images.js';
import { DeployOrder } from './order.js';
import type { DeployStep, PlannedService } from './step.js';
import { deployService } from './update.js';
import { poll, readDependency, type WaitOptions, waitConverged } from './wait.js';

export interface DeployOptions extends ImageOptions {
  readonly steps: readonly DeployStep[];
  readonly variablesOf: (where: string) => Variables;
  /** Remove services that are no longer in the compose file. */
  readonly prune: boolean;
  /** Wait until all services have converged. */
  readonly wait: boolean;
  readonly waiting: WaitOptions;
  readonly print: (line: string) => void;
}

interface ResolvedService extends PlannedService {
  readonly auth: string | undefined;
}

/**
 * Checks the whole stack, creates its networks, secrets and configs, then creates or updates each service as soon as
 * its dependencies are ready.
 *
 * @throws CliError on the first error. Services deployed until then stay; new objects that none uses are removed.
 */
export async function deployStack(
  api: SwarmApi,
  stack: Stack,
  options: DeployOptions,
): Promise<void> {
  const { print, waiting, steps } = options;
  const plan = await planStack(api, stack, options.prune, steps);
  const blobs = await planBlobs(api, stack, options.variablesOf);
  const secrets = blobs.filter(({ kind }) => kind === 'secrets');
  for (const step of steps)
    await step.check?.(api, plan, new Map(secrets.map(({ name, data }) => [name, data])));
  const resolver = new ImageResolver(api, options, waiting.signal);
  // Registries that do not answer delay the deployment once, not once for each image.
  const services: ResolvedService[] = await Promise.all(
    plan.services.map(async (service) => ({
      ...service,
      ...(await about(`${service.where}.image`, resolver.resolve(service))),
    })),
  );
  waiting.signal.throwIfAborted();
  for (const warning of plan.warnings) options.warn(warning);

  const ids = { secrets: new Map<string, BlobId>(), configs: new Map<string, BlobId>() };
  const created: Parameters<SwarmApi['removeIfUnused']>[] = [];
  try {
    for (const { name, where, body } of plan.newNetworks) {
      print(`Creating network ${name}`);
      created.push(['networks', await about(where, api.createNetwork(body))]);
    }
    for (const blob of blobs) {
      const deployed = await about(blob.where, deployBlob(api, blob, print));
      ids[blob.kind].set(blob.name, deployed);
      if (deployed.id !== blob.latest?.ID) created.push([blob.kind, deployed.id]);
    }
    for (const { ID, Spec } of plan.pruned) {
      print(`Removing service ${Spec.Name}`);
      await api.remove('services', ID);
    }
    for await (const service of whenReady(api, services, waiting)) {
      const spec = await withBlobIds(
        steps.reduce((one, step) => step.withSecrets?.(one, ids.secrets) ?? one, service.spec),
        async (kind, name) => ids[kind].get(name),
      );
      await about(service.where, deployService(api, { ...service, spec }, service.auth, print));
    }
  } catch (error) {
    for (const [kind, id] of created) await api.removeIfUnused(kind, id);
    throw error;
  }
  if (options.wait)
    for (const { name, where, runsOnce } of stack.services)
      await about(where, waitConverged(api, name, waiting, runsOnce ? 'completion' : 'update'));
  await removeOldBlobs(api, stack.name, ids, steps);
  if (options.wait) for (const step of steps) await step.wait?.(api, stack, waiting);
}

/** Yields each service once its dependencies are ready; a service that waits delays no other. */
async function* whenReady(
  api: SwarmApi,
  services: readonly ResolvedService[],
  options: WaitOptions,
): AsyncGenerator<ResolvedService> {
  const order = new DeployOrder(services);
  while (order.unblocked.size > 0) {
    const candidates = [...order.unblocked];
    const ready = await about(
      `${candidates[0]?.where}.depends_on`,
      poll(options, () => findReady(api, candidates)),
    );
    for (const service of ready) {
      options.signal.throwIfAborted();
      yield service;
      order.finish(service);
    }
  }
}

/** The candidates whose dependencies are ready, or else what they wait for. Each dependency is read once. */
async function findReady(api: SwarmApi, candidates: readonly ResolvedService[]) {
  const independent = candidates.filter(({ dependsOn }) => dependsOn.length === 0);
  if (independent.length > 0) return { result: independent, text: '' };
  const states = new Map<string, string | undefined>();
  const ready: ResolvedService[] = [];
  const reasons: string[] = [];
  for (const service of candidates) {
    const unmet: string[] = [];
    for (const dependency of service.dependsOn) {
      const key = `${dependency.condition} ${dependency.service}`;
      if (!states.has(key)) states.set(key, await readDependency(api, dependency));
      const state = states.get(key);
      if (state !== undefined) unmet.push(state);
    }
    if (unmet.length === 0) ready.push(service);
    else reasons.push(`${service.name}: waiting for ${unmet.join(', ')}`);
  }
  return ready.length > 0 ? { result: ready, text: '' } : { text: reasons.join('; ') };
}
