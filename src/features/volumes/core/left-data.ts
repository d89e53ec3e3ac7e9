/** Finds the data that the replicas of a service have left on other nodes before it was pinned. */
import { readMark } from '../../../model/data-identity.ts';
import { chooseVolumeRuntime, isVolumeName, listWrites, toMounting } from '../../../model/pins.ts';
import { isTerminal, type TaskObject } from '../../../model/service-model.ts';
import { isWanted } from '../../../model/task-predicates.ts';
import type { SwarmVolumes } from '../../../model/volumes.ts';
import { isUnlisted } from './data-copies.ts';

export interface LeftData {
  readonly slot: number;
  readonly volume: string;
  readonly nodeId: string;
}

const listVolumes = (task: TaskObject) =>
  listWrites(toMounting(task), task.slot).filter(isVolumeName);
const keyOf = (nodeId: string | undefined, volume: string) => `${nodeId} ${volume}`;

/**
 * A node's list of volumes is the evidence. For a node that has sent none, an earlier task of the replica counts instead,
 * because a node that is down is the most common reason for a move.
 *
 * @param tasks All tasks of one service.
 */
export function findLeftData(tasks: readonly TaskObject[], all?: SwarmVolumes): LeftData[] {
  const current = tasks.filter(
    (task) => isWanted(task) && task.nodeId !== undefined && !isTerminal(task.status.state),
  );
  // A copy that a replica uses, or that a pin holds, has not been left.
  const taken = new Set([
    ...current.flatMap((task) => listVolumes(task).map((name) => keyOf(task.nodeId, name))),
    ...(all?.pins ?? []).flatMap(({ nodeId, data }) => data.map((name) => keyOf(nodeId, name))),
  ]);
  const nodes = new Map(all?.nodes.map((node) => [node.id, node]));
  const left: LeftData[] = [];
  const add = (one: LeftData) => {
    const key = keyOf(one.nodeId, one.volume);
    if (!taken.has(key)) left.push(one);
    taken.add(key);
  };
  const slots = new Set(current.map(({ slot }) => slot));
  const mounted = new Map(
    current.flatMap((task) => listVolumes(task).map((name) => [name, task] as const)).reverse(),
  );
  /** Returns `undefined` if that is unknown. */
  const hasData = (nodeId: string, name: string, task: TaskObject) => {
    const node = nodes.get(nodeId);
    const runtime = chooseVolumeRuntime(toMounting(task));
    if (all !== undefined && node === undefined) return false;
    if (node === undefined || isUnlisted(node, runtime)) return undefined;
    const copy = node.volumes.find((one) => one.name === name && one.runtime === runtime);
    // A copy with a mark has been a pinned replica's, and was left on purpose.
    return copy !== undefined && !copy.isEmpty && !readMark(copy) && copy.users.length === 0;
  };
  // The history knows which replica has written a copy. The latest comes first.
  const ran = tasks.filter(
    ({ slot, runningAtMs, claims }) => slots.has(slot) && runningAtMs !== undefined && !claims,
  );
  for (const task of ran.sort((a, b) => (b.runningAtMs ?? 0) - (a.runningAtMs ?? 0))) {
    const { slot, nodeId = '' } = task;
    for (const volume of listVolumes(task))
      if (mounted.has(volume) && hasData(nodeId, volume, task) !== false)
        add({ slot, volume, nodeId });
  }
  for (const [volume, task] of mounted)
    for (const nodeId of nodes.keys())
      if (hasData(nodeId, volume, task)) add({ slot: task.slot, volume, nodeId });
  return left;
}

const NAMED_MAX = 8;

/** @param nameOf Returns a node's name. */
export function describeLeftData(left: readonly LeftData[], nameOf: (nodeId: string) => string) {
  const named = left
    .slice(0, NAMED_MAX)
    .map(({ volume, nodeId }) => `volume ${volume} on ${nameOf(nodeId)}`);
  const more = left.length > NAMED_MAX ? `, and ${left.length - NAMED_MAX} more` : '';
  return `earlier data is in ${named.join(', ')}${more}`;
}

export const adviseOnReturn = (service: string, slot: number, node: string) =>
  `to return to it, run 'shoal service scale ${service}=0' and 'shoal volume pin ${service}.${slot} ${node}', and scale the service up again`;
