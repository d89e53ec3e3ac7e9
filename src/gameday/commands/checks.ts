import { formatMs } from '../core/assertions.ts';
import { type CommandOutcome, recordedOutput } from '../core/command-outcome.ts';
import type { CheckRecord } from '../core/recording.ts';
import { type CommandContext, listReplicas, retryCommand } from './retry.ts';
import type { CheckSpec } from './spec.ts';

/** Leaves out the braces of the shell, curl, awk and Go templates. */
const UNKNOWN_VARIABLE = /(?<![$%'{])\{[a-z]\w*\}/i;

/** A timeout counts as failing, because that is how most clients experience a partition. */
function verdictOf(must: CheckSpec['must'], { status }: CommandOutcome): CheckRecord['verdict'] {
  if (status === 'not-started' || status === 'unknown') return 'not-run';
  return (status === 'succeeded') === (must === 'succeed') ? 'passed' : 'failed';
}

/** Returns one check for each running replica if it must hold on all of them. */
export function perReplica(context: CommandContext, check: CheckSpec): CheckSpec[] {
  if (check.replicas === 'any') return [check];
  const tasks = listReplicas(context, check.command);
  if (tasks.length < 2) return [check];
  return tasks.map(({ name: target }) => ({
    ...check,
    name: `${check.name ?? check.command.text} [${target}]`,
    command: { ...check.command, target },
  }));
}

/**
 * @param faultEndMs The check is cancelled at this time, because a later result says nothing about the fault.
 * @param hasFaultEnded Stops the repetition if the fault ends early.
 */
export async function runCheck(
  context: CommandContext,
  { name, command, must, withinMs, afterMs }: CheckSpec,
  faultEndMs: number,
  hasFaultEnded: () => boolean = () => false,
): Promise<CheckRecord> {
  const { state } = context;
  await state.sleep(Math.min(afterMs, faultEndMs - state.now() + 1));
  const [unknown] = UNKNOWN_VARIABLE.exec(command.text) ?? [];
  if (must === 'fail' && unknown)
    state.warnings.add(
      `${unknown} is not a variable, so '${command.text}' may fail for that reason`,
    );
  const fromMs = state.now();
  const limitMs = withinMs > 0 ? fromMs + withinMs : Infinity;
  const { outcome, attempts, isLate } = await retryCommand(
    context,
    command,
    Math.min(limitMs, faultEndMs),
    (one) => withinMs === 0 || verdictOf(must, one) === 'passed' || hasFaultEnded(),
  );
  let verdict = verdictOf(must, outcome);
  if (isLate && outcome.status !== 'not-started')
    verdict = faultEndMs < limitMs ? 'outlived' : 'failed';
  return {
    kind: 'check',
    name: name ?? command.text,
    command: command.text,
    place: outcome.place,
    requirement: `must ${must}${withinMs > 0 ? ` within ${formatMs(withinMs)}` : ''}`,
    verdict,
    detail: verdict === 'outlived' ? `the fault ended first (${outcome.detail})` : outcome.detail,
    attempts,
    exitCode: outcome.exitCode,
    output: recordedOutput(outcome),
    fromMs,
    toMs: state.now(),
  };
}
