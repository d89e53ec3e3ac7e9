import { startTimeOf } from '../base/io/process-stat.ts';
import type { ListedFault } from '../faults/wire/messages.ts';
import { dropUnsyncedWrites } from '../lab/volume-disks.ts';
import { FAULT_END_MARGIN_MS } from './core/recording.ts';
import { type RunState, runFailure } from './run-state.ts';
import type { ScenarioTask } from './tasks.ts';

const POLL_MS = 50;

export interface PowerContext {
  readonly state: RunState;
  /** The mount points of each node's volumes, by node id. Present if a step drops unsynced writes. */
  readonly disks?: ReadonlyMap<string, readonly string[]> | undefined;
}

/**
 * Turns a reboot into a power failure, between the death of the nodes' tasks and their restart.
 *
 * @param running The tasks before the reboot.
 * @throws CliError if that time was too short, because a task may then have seen half-restored data.
 */
export async function cutPower(
  { state, disks }: PowerContext,
  reboot: ListedFault,
  running: readonly ScenarioTask[],
): Promise<void> {
  const endMs = state.now() + reboot.forMs - FAULT_END_MARGIN_MS;
  const checkTime = () => {
    if (state.now() > endMs)
      throw runFailure(
        `'${reboot.text}' ended before its unsynced writes were dropped: raise 'for'`,
      );
  };
  const victims = running.filter(({ nodeId }) => reboot.subjects.includes(nodeId));
  while (victims.some(({ pid }) => pid && startTimeOf(pid) !== undefined)) {
    await state.sleep(POLL_MS);
    checkTime();
  }
  await Promise.all(reboot.subjects.flatMap((id) => disks?.get(id) ?? []).map(dropUnsyncedWrites));
  checkTime();
}
