// Decides from the tasks and ports of a service whether it can move.

import type { NodeJson, ServiceSpecJson, TaskJson } from '../../../cli/client/docker-json.ts';
import { isActiveTask } from './inventory.ts';

/** A task in one of these states has had a node, its image and its mounts. */
const PREPARED_STATES = ['starting', 'running', 'complete', 'failed'];
const RUNNING_STATES = ['running', 'complete'];

export const slotOf = ({ Slot, NodeID }: TaskJson) => Slot ?? NodeID;

/** `undefined` for a global service. */
export const replicasOf = (mode: ServiceSpecJson['Mode']) =>
  'Global' in mode ? undefined : (mode.Replicated?.Replicas ?? 1);

/**
 * @param tasks Those of the present spec.
 * @param earlier Ids of tasks that had ended before the check: their cause may be gone.
 * @param mustRun False if it is enough that the tasks could be started.
 * @returns `refusal` says why it is of no use to wait.
 */
export function evaluateTasks(
  spec: ServiceSpecJson,
  tasks: readonly TaskJson[],
  earlier: ReadonlySet<string>,
  mustRun: boolean,
): { readonly isReady: boolean; readonly refusal?: string } {
  const bad = tasks.find(
    ({ ID, Status: { State, Err } }) =>
      (State === 'pending' && Err) ||
      (!earlier.has(ID) && (State === 'rejected' || (mustRun && State === 'failed'))),
  );
  if (bad !== undefined)
    return { isReady: false, refusal: bad.Status.Err ?? `task ${bad.ID} failed` };
  const states = mustRun ? RUNNING_STATES : PREPARED_STATES;
  const good = new Set(tasks.filter(({ Status }) => states.includes(Status.State)).map(slotOf));
  const wanted = tasks.filter(({ DesiredState }) => ['ready', 'running'].includes(DesiredState));
  return {
    isReady:
      good.size >= (replicasOf(spec.Mode) ?? 1) && wanted.every((one) => good.has(slotOf(one))),
  };
}

/** The tasks of a rehearsal end at once, so the scheduler may have given one place to several in turn. */
export function whyCrowded(
  { TaskTemplate, EndpointSpec }: ServiceSpecJson,
  tasks: readonly TaskJson[],
): string | undefined {
  const hasHostPort = EndpointSpec?.Ports?.some(({ PublishedPort }) => PublishedPort);
  const perNodeMax = hasHostPort ? 1 : TaskTemplate.Placement?.MaxReplicas || tasks.length;
  const nodes = new Set(tasks.map(({ NodeID }) => NodeID)).size;
  return tasks.length > nodes * perNodeMax
    ? `too few suitable nodes for ${tasks.length} tasks, of which a node takes ${perNodeMax}`
    : undefined;
}

/** Why a published port is not open on a node. */
export interface PortFault {
  readonly message: string;
  /** The program that has the port, or empty if it is unknown. */
  readonly holder?: string;
}

/** Whether a port that is not open on a node will be free once Docker has given it up. */
export function isHeldByDocker(fault: PortFault, isDockerNode: boolean): boolean {
  const { holder } = fault;
  return holder === 'dockerd' || holder === 'docker-proxy' || (isDockerNode && holder === '');
}

/** Docker takes the tasks of a node that is down for running for a day, and so they may be. */
export function whyUnstoppable(
  tasks: readonly TaskJson[],
  nodes: readonly NodeJson[],
): string | undefined {
  const used = new Set(tasks.filter(isActiveTask).map(({ NodeID }) => NodeID));
  const dead = nodes.find((node) => node.Status.State !== 'ready' && used.has(node.ID));
  return (
    dead &&
    `Docker cannot stop its task on node ${dead.Description.Hostname}, which is ${dead.Status.State}: bring the node back, or switch it off and run 'docker node rm --force ${dead.ID}' in Docker`
  );
}
