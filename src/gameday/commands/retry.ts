import type { RunState } from '../run-state.ts';
import type { ScenarioTask } from '../tasks.ts';
import type { CommandRunner, PlacedOutcome } from './runner.ts';
import type { UserCommand } from './spec.ts';

const RETRY_MS = 250;

export interface CommandContext {
  readonly state: RunState;
  readonly runner: Pick<CommandRunner, 'choose' | 'run'>;
}

/** Returns the tasks in which a command can run, one for each name. */
export function listReplicas({ runner }: CommandContext, command: UserCommand): ScenarioTask[] {
  const tasks = new Map<string, ScenarioTask>();
  for (let turn = 0; ; turn++) {
    const task = runner.choose(command, turn);
    if (task === undefined || tasks.has(task.id)) break;
    tasks.set(task.id, task);
  }
  return [...new Map(Array.from(tasks.values(), (task) => [task.name, task])).values()];
}

/**
 * Repeats a command, on each replica in turn, until `isFinal` accepts an outcome or the deadline cancels it. The outcome
 * of a cancelled attempt is never accepted, and is returned only if no attempt completed.
 *
 * @param deadlineMs On the run's clock; may be infinite.
 * @throws The reason of the run's abort.
 */
export async function retryCommand(
  { state, runner }: CommandContext,
  command: UserCommand,
  deadlineMs: number,
  isFinal: (outcome: PlacedOutcome) => boolean,
) {
  const deadline = new AbortController();
  const cancel = () => deadline.abort();
  const leftMs = deadlineMs - state.now();
  using _timer = leftMs > 0 && leftMs < Infinity ? setTimeout(cancel, leftMs) : undefined;
  if (leftMs <= 0) cancel();
  const signal = AbortSignal.any([state.signal, deadline.signal]);
  const isLate = () => deadline.signal.aborted || state.now() > deadlineMs;
  let last: PlacedOutcome | undefined;
  for (let attempts = 1; ; attempts++) {
    const outcome = await runner.run(command, runner.choose(command, attempts - 1), signal);
    state.signal.throwIfAborted();
    if (isLate()) {
      const detail = leftMs > 0 ? 'did not finish in time' : 'was not started';
      return { outcome: last ?? { ...outcome, detail }, attempts, isLate: true };
    }
    if (isFinal(outcome)) return { outcome, attempts, isLate: false };
    last = outcome;
    await state.sleep(Math.min(RETRY_MS, deadlineMs - state.now()));
    if (isLate()) return { outcome, attempts, isLate: true };
  }
}
