/** Marks a copy of files that may be of no use, so that it does not displace the last good backup. */
import type { Doubt } from '../../../model/backup/state.ts';
import { readLabel } from '../../../model/labels.ts';
import { isTerminal, type TaskObject } from '../../../model/service-model.ts';
import type { PinnedState, ReplicaPlan } from './replicas.ts';

/** A program that runs for longer can use its data, whatever stops it then. */
const CRASH_MS_MAX = 60_000;
const CRASHES_MIN = 2;
const RECOVERY_MS_MIN = 5_000;

/** The replica's last tasks have failed soon after their start, and no task has clearly outlived them. */
function keepsCrashing(tasks: readonly TaskObject[], nowMs: number): boolean {
  const measure = ({ runningAtMs, endedAtMs = nowMs }: TaskObject) =>
    endedAtMs - (runningAtMs ?? endedAtMs);
  // A rejected task has not seen the data.
  const last = tasks
    .filter(({ status: { state } }) => isTerminal(state) && state !== 'rejected')
    .sort((a, b) => b.createdAtMs - a.createdAtMs)
    .slice(0, CRASHES_MIN);
  const crashes = last.filter(
    (one) => one.status.state === 'failed' && measure(one) <= CRASH_MS_MAX,
  );
  const recoveryMs = Math.max(RECOVERY_MS_MIN, ...crashes.map((one) => 2 * measure(one)));
  return (
    crashes.length === CRASHES_MIN &&
    !tasks.some((one) => one.status.state === 'running' && measure(one) > recoveryMs)
  );
}

/** A dump that succeeds proves that its server works, so it is never in doubt. */
export function findDoubt(
  state: Pick<PinnedState, 'services' | 'tasksOfService'>,
  { replica, nodeId, dump }: ReplicaPlan,
  nowMs: number,
): Doubt | undefined {
  const service = state.services().find(({ spec }) => spec.name === replica.service);
  if (service === undefined || dump !== undefined) return undefined;
  const { labels, mode } = service.spec;
  const tasks = state
    .tasksOfService(service.id)
    .filter((task) => task.slot === replica.slot && task.nodeId === nodeId);
  if (!mode.kind.endsWith('job') && keepsCrashing(tasks, nowMs)) return 'crashing';
  return readLabel('shoal.backup.dump', labels) === undefined ? undefined : 'undumped';
}

export const DOUBT_TEXTS: Record<Doubt, string> = {
  crashing: 'was taken while the program kept crashing',
  undumped: 'has files instead of a dump, because the replica was not running',
};

export function listDoubtWarnings(doubt: Doubt | undefined): string[] {
  if (doubt === undefined) return [];
  const effect = doubt === 'crashing' ? 'is kept, and a restore prefers it' : 'is kept too';
  return [`the last backup ${DOUBT_TEXTS[doubt]}: any earlier good one ${effect}`];
}
