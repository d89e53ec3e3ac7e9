import { blockingConstraints } from '../../../model/constraint.ts';
import {
  isTerminal,
  type ServiceObject,
  type TaskObject,
  type TaskSpec,
} from '../../../model/service-model.ts';
import { awaitsItsNode, isKeptWithoutAgent } from '../../../model/single-writers.ts';
import { hasLiveHost } from '../../../model/swarm-model.ts';
import {
  isBlockedByConstraints,
  listObstacles,
  type TaskCause,
} from '../../../model/task-causes.ts';
import { isLive, isOnDuty } from '../../../model/task-predicates.ts';
import { writeReason } from '../../../model/task-reasons.ts';
import { findPinOfTask } from './decide-pin.ts';
import { clusterOf } from './decision.ts';
import type { ReadonlyState } from './state.ts';

/** A node accepts a task within a round trip. */
const ACCEPT_MS_MAX = 10_000;
/** A message names at most this many holders of a host port. */
const HOLDERS_MAX = 3;

/** Adds an error that the task's node cannot report itself. It is not stored, so it ends with its cause. */
export function withNodeProblem(state: ReadonlyState, task: TaskObject, nowMs: number): TaskObject {
  const cause = isLive(task) ? nodeProblem(state, task, nowMs) : undefined;
  if (cause === undefined) return task;
  const node = state.row('node', task.nodeId ?? '')?.description.hostname ?? '';
  const error = writeReason(cause, { node });
  return { ...task, status: { ...task.status, error, causes: [cause] satisfies TaskCause[] } };
}

function nodeProblem(state: ReadonlyState, task: TaskObject, nowMs: number) {
  const { nodeId, status } = task;
  const node = nodeId && state.row('node', nodeId);
  if (node === undefined) return undefined;
  const service = node.state === 'down' ? state.row('service', task.serviceId) : undefined;
  if (service && hasLiveHost(node) && isKeptWithoutAgent(service.spec, task, node))
    return undefined;
  if (node.state === 'down' && findPinOfTask(state, task) !== undefined) return 'dataNodeDown';
  if (service && awaitsItsNode(service.spec, task, node, clusterOf(state).spec.labels))
    return 'writerNodeDown';
  if (node.state === 'down') return 'nodeDown';
  if (status.state !== 'assigned' || nowMs - status.atMs < ACCEPT_MS_MAX) return undefined;
  return 'notAccepted';
}

/** Returns why not all tasks of a service are known to run; `undefined` if they are, and for jobs. */
export function serviceProblem(
  state: ReadonlyState,
  { id, job, spec: { mode, task: template } }: ServiceObject,
  nowMs: number,
): string | undefined {
  if (job !== undefined) return undefined;
  const tasks = [...state.tasksOfService(id)]
    .flatMap((taskId) => state.row('task', taskId) ?? [])
    .map((task) => withNodeProblem(state, task, nowMs))
    .sort((a, b) => b.createdAtMs - a.createdAtMs);
  const wanted = tasks.filter(isLive);
  const stuck = wanted.findLast(({ status }) => status.error !== undefined);
  const error = stuck?.status.error;
  if (stuck !== undefined && error !== undefined) {
    if (isBlockedByConstraints(stuck.status)) return nameConstraints(error, state, template);
    const blockers = describePortHolders(state, stuck);
    return blockers === undefined ? error : writeReason('blocked', { error, blockers });
  }
  const starting = wanted.find((task) => isOnDuty(task) && task.status.state !== 'running');
  if (starting === undefined && wanted.length >= (mode.kind === 'replicated' ? mode.replicas : 1))
    return undefined;
  const ended = tasks.find(({ status }) => isTerminal(status.state))?.status;
  if (ended?.error !== undefined) return writeReason('lastFailure', { error: ended.error });
  if (ended?.state === 'complete') return 'the last task exited with 0';
  if (starting?.status.health === 'starting') return 'a task waits for its health check';
  if (starting !== undefined) return `a task is ${starting.status.state}`;
  return mode.kind === 'global'
    ? nameConstraints('no active node satisfies its constraints', state, template)
    : undefined;
}

/** Returns the constraints that keep new tasks of a spec off the available nodes. */
export function constraintsInTheWay(state: ReadonlyState, { placement }: TaskSpec): string[] {
  const available = [...state.rows('node')].filter(
    (node) => node.state === 'ready' && node.spec.availability === 'active',
  );
  return blockingConstraints(placement, available);
}

/** The task's own error is Docker's, which only counts the nodes. */
function nameConstraints(error: string, state: ReadonlyState, spec: TaskSpec): string {
  const blockers = constraintsInTheWay(state, spec).join(' and ');
  return blockers === '' ? error : writeReason('blocked', { error, blockers });
}

/** Names the other services that hold a host port which a task waits for, on nodes that satisfy its constraints. */
export function describePortHolders(state: ReadonlyState, task: TaskObject): string | undefined {
  if (!listObstacles(task.status).includes('hostPort')) return undefined;
  const wanted = hostPortNames(task.ports);
  const findTaken = (ports: TaskObject['ports']) =>
    hostPortNames(ports).find((port) => wanted.includes(port));
  const holders: string[] = [];
  for (const { id, spec, endpoint } of state.rows('service')) {
    if (id === task.serviceId || findTaken(endpoint.ports) === undefined) continue;
    for (const taskId of state.tasksOfService(id)) {
      const other = state.row('task', taskId);
      if (other === undefined || isTerminal(other.status.state)) continue;
      const port = findTaken(other.ports);
      const node = other.nodeId && state.row('node', other.nodeId);
      if (port === undefined || node?.state !== 'ready') continue;
      if (blockingConstraints(task.spec.placement, [node]).length > 0) continue;
      holders.push(`service ${spec.name} (holds ${port} on ${node.description.hostname})`);
      break;
    }
    if (holders.length === HOLDERS_MAX) break;
  }
  return holders.join(' and ') || undefined;
}

const hostPortNames = (ports: TaskObject['ports']): string[] =>
  ports
    .filter(({ publishMode, publishedPort }) => publishMode === 'host' && publishedPort)
    .map(({ publishedPort, protocol }) => `${publishedPort}/${protocol}`);
