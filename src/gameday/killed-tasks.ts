/**
 * The managers list a killed task as running until its node reports the exit. After a reboot, that happens some time
 * after the node has reconnected. Until then the swarm only appears to be healthy.
 */

import { signalsTasks } from '../faults/wire/syntax.ts';
import { isOnFirstSide, type SidedFault } from './core/exposure.ts';
import { messageOf } from './run-state.ts';
import type { ScenarioTask, TaskFinder } from './tasks.ts';

/** A fault with warnings has missed some nodes. `stop` and `crash` are applied by the agent, which reports them itself. */
const killsTasks = ({ fault }: SidedFault): boolean =>
  fault.effect.kind === 'reboot' ||
  (fault.effect.kind === 'kill' && signalsTasks(fault) && fault.warnings === undefined);

/** @param before The tasks from just before the faults. */
export function listKilled(
  faults: readonly SidedFault[],
  before: readonly ScenarioTask[],
): ScenarioTask[] {
  const killing = faults.filter(killsTasks);
  return before.filter(
    (task) => task.isRunning && task.pid && killing.some((one) => isOnFirstSide(one, task)),
  );
}

/**
 * A task can start again under its ID, so its process identifies it.
 *
 * @returns A description of a killed task that is still listed as running, if there is one.
 */
export async function findUnreportedExit(
  tasks: Pick<TaskFinder, 'peek'>,
  killed: readonly ScenarioTask[],
): Promise<string | undefined> {
  if (killed.length === 0) return undefined;
  const describe = (listed: readonly ScenarioTask[]) => {
    const stale = listed.find(
      ({ id, pid, isRunning }) =>
        isRunning && killed.some((one) => one.id === id && one.pid === pid),
    );
    return stale && `${stale.node} has not reported the exit of ${stale.name}`;
  };
  return tasks.peek().then(describe, messageOf);
}
