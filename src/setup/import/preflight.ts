// Before a cutover stops anything, this swarm's own store, scheduler and nodes try what they will have to do.

import { randomUUID } from 'node:crypto';
import { errorMessage } from '../../base/error.ts';
import { type AgentClient, ignoreNotFound } from '../../cli/client/agent-client.ts';
import { SwarmApi } from '../../cli/client/swarm-api.ts';
import { specError } from '../../cli/error.ts';
import { poll, type WaitOptions } from '../../cli/stack/wait.ts';
import { IMPORT_PROBE, TEMPORARY_LABEL } from '../../model/temporary-objects.ts';
import { changeService } from './change-service.ts';
import { hasFailed, type Inventory } from './core/inventory.ts';
import { areTied } from './core/moves.ts';
import type { ServiceMove } from './core/plan.ts';
import { evaluateTasks, isHeldByDocker, replicasOf, whyCrowded } from './core/readiness.ts';
import { rehearsal, staged, withoutRehearsal } from './core/staging.ts';
import { ingressPorts, waitPorts } from './ports.ts';

/** The probe's lease exceeds the wait for its ports by this much. */
const LEASE_MARGIN_MS = 60_000;
/** The orchestrator creates the tasks of a global service well within this time, if any node suits it. */
const SCHEDULING_MS = 5000;

/** @throws CliError if one of the services could not take over. Docker is not changed. */
export async function checkMoves(
  here: AgentClient,
  source: Inventory,
  moves: readonly ServiceMove[],
  wait: WaitOptions,
): Promise<void> {
  const api = new SwarmApi(here, { isQuiet: true, isCutover: true });
  // A command that was killed may have left it.
  await removeProbe(api);
  for (const move of moves.filter(({ isResumed }) => !isResumed)) {
    const { name, pending } = move;
    wait.print(`${name}: checking`);
    try {
      wait.signal.throwIfAborted();
      await tryPorts(api, source, move, wait);
      if (pending.isExclusive) await rehearse(api, move, wait);
      // The service may fail until a service that it needs has moved.
      else await waitTasks(api, name, wait, !moves.some((other) => areTied(move, other)));
    } catch (error) {
      if (wait.signal.aborted) throw specError('nothing was moved', 'interrupted');
      throw specError(`nothing was moved: ${name} cannot run here`, errorMessage(error));
    }
  }
}

async function tryPorts(api: SwarmApi, source: Inventory, move: ServiceMove, wait: WaitOptions) {
  const Ports = ingressPorts(move.pending.ports);
  const { Spec, Endpoint } = await api.service(move.name);
  // After an interrupted cutover the service has them itself.
  if (Ports.length === 0 || (Endpoint?.Ports ?? []).length > 0) return;
  const bind = Spec.Labels?.['shoal.bind'];
  const isDockerNode = (hostname: string) =>
    source.nodes.some(({ Description }) => Description.Hostname === hostname);
  try {
    await api.createService({
      Name: IMPORT_PROBE,
      Labels: {
        [TEMPORARY_LABEL]: `${Math.ceil((wait.timeoutMs + LEASE_MARGIN_MS) / 1000)}s`,
        ...(bind !== undefined && { 'shoal.bind': bind }),
      },
      Mode: { Replicated: { Replicas: 0 } },
      TaskTemplate: { ContainerSpec: { Image: Spec.TaskTemplate.ContainerSpec.Image } },
      EndpointSpec: { Ports },
    });
    await waitPorts(api.client, IMPORT_PROBE, Ports, wait, (problem, hostname) =>
      isHeldByDocker(problem, isDockerNode(hostname)) ? 'accept' : 'refuse',
    );
  } finally {
    await removeProbe(api);
  }
}

const removeProbe = (api: SwarmApi) => api.remove('services', IMPORT_PROBE).catch(ignoreNotFound);

/** The service itself is changed, because only it has the registry's login. */
async function rehearse(api: SwarmApi, { name, pending }: ServiceMove, wait: WaitOptions) {
  try {
    await changeService(api, name, (spec) => rehearsal(spec, pending, randomUUID()));
    const { spec, tasks } = await waitTasks(api, name, wait, false, new Set());
    const refusal = whyCrowded(spec, tasks);
    if (refusal !== undefined) throw specError('', refusal);
  } finally {
    await changeService(api, name, (_, service) => staged(withoutRehearsal(service), pending));
  }
}

/** @param ended Tasks whose failure does not count; by default those that have ended by now. */
async function waitTasks(
  api: SwarmApi,
  name: string,
  wait: WaitOptions,
  mustRun: boolean,
  ended?: ReadonlySet<string>,
) {
  const spec = (await api.service(name)).Spec;
  const read = () => api.tasks({ service: [name], '_up-to-date': ['true'] });
  const earlier = ended ?? new Set((await read()).filter(hasFailed).map(({ ID }) => ID));
  const startedMs = performance.now();
  const tasks = await poll({ ...wait, print: () => {} }, async () => {
    const tasks = await read();
    const { isReady, refusal } = evaluateTasks(spec, tasks, earlier, mustRun);
    if (refusal !== undefined) throw specError('', refusal);
    if (isReady) return { text: '', result: tasks };
    const isUnplaced = tasks.length === 0 && replicasOf(spec.Mode) === undefined;
    if (isUnplaced && performance.now() - startedMs > SCHEDULING_MS)
      throw specError(
        '',
        "no suitable node: compare the service's placement constraints with the nodes in 'shoal node ls'",
      );
    const error = tasks.find(({ ID }) => earlier.has(ID))?.Status.Err;
    return { text: error ?? 'its tasks are not ready' };
  });
  return { spec, tasks };
}
