/** Starts a step's faults, and finds out who is on which side. */
import { attempt } from '../base/attempt.ts';
import { groupBy } from '../base/collections.ts';
import type { AgentClient } from '../cli/client/agent-client.ts';
import { addFaults } from '../faults/cli.ts';
import { groupsOf } from '../faults/core/plan.ts';
import { faultNodes } from '../faults/watch/swarm-watch.ts';
import type { FaultDefaults, FaultRequest } from '../faults/wire/messages.ts';
import { parseFault } from '../faults/wire/syntax.ts';
import { placesOf } from '../lab/core/history.ts';
import { isOnFirstSide, type SidedFault } from './core/exposure.ts';
import type { FaultRecord } from './core/recording.ts';
import type { DiskFaults } from './disk-faults.ts';
import { requestsDiskFault } from './step-spec.ts';
import type { ScenarioTask, TaskFinder } from './tasks.ts';

export interface FaultContext {
  readonly client: AgentClient;
  /** Present in a compose scenario. */
  readonly defaults: FaultDefaults | undefined;
  readonly tasks: Pick<TaskFinder, 'running'>;
  /** Returns the services that form one cluster with a task. */
  clusterOf(target: string): readonly string[];
  /** Present if a step has a disk fault of tasks. */
  readonly diskFaults?: DiskFaults | undefined;
}

export type StartedFault = SidedFault & Required<Pick<FaultRecord, 'tasks' | 'firstSide'>>;

/** @throws CliError */
export async function startFaults(
  context: FaultContext,
  requests: readonly FaultRequest[],
): Promise<StartedFault[]> {
  if (requests.length === 0) return [];
  const { client, defaults, diskFaults } = context;
  // The faults may kill tasks and change the leader, so both are looked up first.
  const { running } = context.tasks;
  const ofNodes = requests
    .flatMap((one) => attempt(() => parseFault(one)) ?? [])
    .filter(({ between }) => !between);
  const nodes = ofNodes.length > 0 ? await faultNodes(client) : [];
  const ofDisks = requests.filter((one) => diskFaults && requestsDiskFault(one));
  const ofAgents = requests.flatMap((one) =>
    ofDisks.includes(one) ? [] : withMembers(context, one),
  );
  const added = ofAgents.length > 0 ? [...(await addFaults(client, ofAgents, defaults))] : [];
  const started = ofDisks.length > 0 ? await diskFaults?.start(ofDisks, running) : [];
  for (const [i, fault] of started?.entries() ?? [])
    added.splice(requests.indexOf(ofDisks[i] as FaultRequest), 0, fault);
  return added.map((fault) => {
    // The response keeps the order of the requests, and only faults of tasks expand to several.
    const parsed = fault.between ? undefined : ofNodes.shift();
    const group =
      parsed?.on === 'links' ? attempt(() => groupsOf(parsed.where, nodes)[0]) : undefined;
    return withTasks({ fault, nodeIds: group?.map(({ id }) => id) ?? fault.subjects }, running);
  });
}

/** A topology around one task includes the other members of its cluster, even if they are separate services. */
function withMembers({ clusterOf }: FaultContext, request: FaultRequest): FaultRequest {
  if (request.topology === undefined) return request;
  const [task, ...others] = attempt(() => parseFault(request))?.between?.sides[0] ?? [];
  const services = task?.startsWith('task:') && others.length === 0 ? clusterOf(task) : [];
  if (services.length < 2) return request;
  const { text } = parseFault(request);
  return {
    ...request,
    fault: `${text} ${[task, ...services.map((name) => `service:${name}`)].join()}`,
  };
}

function withTasks(sided: SidedFault, running: readonly ScenarioTask[]): StartedFault {
  const isFirst = (task: ScenarioTask) => isOnFirstSide(sided, task);
  const tasks = running.filter(isFirst).map(({ name }) => name);
  // While a service has no task, the place of its commands is its own name.
  const services = groupBy(running, ({ serviceId }) => serviceId)
    .values()
    .filter((replicas) => replicas.every(isFirst))
    .toArray()
    .flatMap(([task]) => task.services[0] ?? []);
  const places = [...tasks, ...services].flatMap((name) => Object.values(placesOf(name)));
  return { ...sided, tasks, firstSide: [...places, ...sided.nodeIds] };
}
