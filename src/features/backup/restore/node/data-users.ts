/** Finds out from this node's task worker and engine whether anything still uses the data that a restore replaces. */

import { setTimeout as delay } from 'node:timers/promises';
import type { AgentParts } from '../../../../agent/swarm/node-feature.ts';
import { graceOf } from '../../../../model/lasting-data.ts';
import { isTerminal, slotName } from '../../../../model/service-model.ts';
import type { TaskId } from '../../../../model/swarm-model.ts';
import { listMounted, type ReplacedData, STOP_MS_MAX, usesData } from '../core/data-users.ts';
import type { Workspace } from './workspace.ts';

const POLL_MS = 200;

type Node = AgentParts['node'];

const findStatus = (node: Node, taskId: string) =>
  node.active?.tasks?.worker.status(taskId as TaskId);

/** The tasks of Docker's own swarm, or of an earlier installation, have the same label, but no manager stops them. */
export const isOwnTask = (node: Node, taskId: string) => findStatus(node, taskId) !== undefined;

/** Returns the sources of this node's tasks that lead into the data. */
export const findAliases = (node: Node, workspace: Workspace) =>
  workspace.selectAffected(new Set(node.requireActive().assignments.tasks.flatMap(listMounted)));

/** Call it when the fence is raised: a task that is assigned later cannot start. Returns the function that waits. */
export function watchUsers(node: Node, job: ReplacedData, workspace: Workspace) {
  const tasks = node.requireActive().assignments.tasks.filter((task) => usesData(task, job));
  const graceMs = Math.max(0, ...tasks.map((task) => graceOf(task).graceMs));
  const findUser = async () => {
    const task = tasks.find(({ id }) => {
      const status = findStatus(node, id);
      return status !== undefined && !isTerminal(status.state) && status.data?.wait === undefined;
    });
    if (task !== undefined) return `task ${slotName(task)}`;
    const [container] = await workspace.checkReplaceable((id) => isOwnTask(node, id));
    return container && `container ${container}`;
  };
  return async (signal: AbortSignal): Promise<void> => {
    const endMs = performance.now() + STOP_MS_MAX + graceMs;
    for (let user = await findUser(); user !== undefined; user = await findUser()) {
      if (performance.now() > endMs) throw new Error(`${user} did not stop: see 'shoal status'`);
      await delay(POLL_MS, undefined, { signal });
    }
  };
}
