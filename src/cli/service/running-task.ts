import { compareNames } from '../../base/compare-names.ts';
import type { AgentClient } from '../client/agent-client.ts';
import type { TaskJson } from '../client/docker-json.ts';
import { SwarmApi } from '../client/swarm-api.ts';
import { CliError } from '../error.ts';

const LISTED_TASKS_MAX = 8;
/** As `service ps` prints it. A shorter prefix could be mistaken for a slot or a node. */
const SHORT_ID_CHARS = 12;

interface TaskChoice {
  /** Also accepts tasks whose program has started, but that are not ready yet. */
  readonly includesStarting?: boolean;
}

export type ChosenTask = ReturnType<typeof describe>;

/**
 * Lists the running tasks of the service that a target names, those on working nodes first, and among them the ready ones.
 *
 * @param target `SERVICE`, `SERVICE.SLOT`, `SERVICE.NODE` or `SERVICE.TASKID`.
 * @throws CliError CLI_REFUSED
 */
export async function listRunningTasks(
  client: AgentClient,
  target: string,
  { includesStarting = false }: TaskChoice = {},
) {
  const api = new SwarmApi(client);
  // The name of a service has no dots, but that of a node may.
  const [ref = '', ...rest] = target.split('.');
  const { ID, Spec } = await api.service(ref || target);
  const [tasks, hostnames] = await Promise.all([
    api.tasks({ service: [ID], 'desired-state': ['running'] }),
    api.nodeNames(),
  ]);
  const running = tasks
    .filter(
      ({ Status }) =>
        Status.State === 'running' ||
        (includesStarting && Status.State === 'starting' && Boolean(Status.ContainerStatus?.PID)),
    )
    .map((task) => describe(task, Spec.Name, hostnames.get(task.NodeID ?? '') ?? ''))
    .sort(
      (a, b) =>
        Number(a.hasError) - Number(b.hasError) ||
        Number(a.isStarting) - Number(b.isStarting) ||
        compareNames(a.name, b.name),
    );
  return { service: Spec.Name, which: rest.join('.'), running };
}

/**
 * Finds the task that a user means. A service stands for its first running task.
 *
 * @throws CliError CLI_NO_TASK, CLI_REFUSED
 */
export async function findRunningTask(
  client: AgentClient,
  target: string,
  choice?: TaskChoice,
): Promise<ChosenTask> {
  const { service, which, running } = await listRunningTasks(client, target, choice);
  const found =
    running.find(({ name }) => which === '' || name === `${service}.${which}`) ??
    running.find(({ hostname }) => hostname === which) ??
    running.find(({ id }) => which.length >= SHORT_ID_CHARS && id.startsWith(which));
  if (found !== undefined) return found;
  const names = running.slice(0, LISTED_TASKS_MAX).map(({ name }) => name);
  throw new CliError(
    { code: 'CLI_NO_TASK' },
    names.length === 0
      ? `service ${service} has no running task: see 'shoal service ps ${service}'`
      : `task ${service}.${which} is not running: choose a running task, such as ${names.join(', ')}`,
  );
}

function describe({ ID, Slot, NodeID = '', Status }: TaskJson, service: string, hostname: string) {
  return {
    id: ID,
    /** `web.2`, or `web.node1` for a global service. */
    name: `${service}.${Slot || hostname}`,
    service,
    nodeId: NodeID,
    hostname,
    containerId: Status.ContainerStatus?.ContainerID ?? ID,
    isStarting: Status.State === 'starting',
    /** A running task with an error is on a node that is down. */
    hasError: Boolean(Status.Err),
  };
}
