/** Runs checks on one side of their step's faults. */

import { holdsTasks } from '../../faults/wire/syntax.ts';
import { isOnFirstSide, type SidedFault } from '../core/exposure.ts';
import type { CheckRecord } from '../core/recording.ts';
import type { ScenarioTask } from '../tasks.ts';
import { runCheck } from './checks.ts';
import { type CommandContext, listReplicas } from './retry.ts';
import { describePlace } from './runner.ts';
import type { CheckSpec } from './spec.ts';

const SEPARATING = ['partition', 'pause', 'kill', 'reboot'];

const separates = ({ fault }: SidedFault) =>
  SEPARATING.includes(fault.effect.kind) || holdsTasks(fault);

/** A delay or loss beside a partition is only background, so it does not define the sides. */
function splitReplicas(context: CommandContext, check: CheckSpec, faults: readonly SidedFault[]) {
  const separating = faults.filter(separates);
  const deciding = separating.length > 0 ? separating : faults;
  const tasks = listReplicas(context, check.command);
  const first = tasks.filter((task) => deciding.some((fault) => isOnFirstSide(fault, task)));
  return { first, other: tasks.filter((task) => !first.includes(task)) };
}

const withTarget = (check: CheckSpec, target: string): CheckSpec => ({
  ...check,
  command: { ...check.command, target },
});

const namesOf = (tasks: readonly ScenarioTask[]) => tasks.map(({ name }) => name).join();

/** Applies `side`. If no replica is there, the target matches no task, and the check fails as not run. */
export function onItsSide(
  context: CommandContext,
  check: CheckSpec,
  faults: readonly SidedFault[],
) {
  const { side, command } = check;
  if (side === undefined) return check;
  const names = namesOf(splitReplicas(context, check, faults)[side]);
  return withTarget(
    check,
    names || `${command.target.replaceAll(',', ' or ')} on the ${side} side`,
  );
}

/**
 * Keeps an isolated replica from ending its own partition. If it has passed a check that any replica may pass, this
 * repeats the check on the others. A failure there is only a warning, because the check may be meant for that replica.
 */
export async function confirmAcrossPartition(
  context: CommandContext,
  check: CheckSpec,
  record: CheckRecord,
  faults: readonly SidedFault[],
  faultEndMs: number,
): Promise<CheckRecord> {
  if (check.side !== undefined || check.replicas === 'all') return record;
  if (check.must === 'fail' || record.verdict !== 'passed') return record;
  const partitions = faults.filter(({ fault }) => fault.effect.kind === 'partition');
  const { first, other } = splitReplicas(context, check, partitions);
  const [minority, rest] = first.length <= other.length ? [first, other] : [other, first];
  if (!minority.some(({ name }) => describePlace(check.command, name) === record.place))
    return record;
  context.state.progress(
    `'${record.name}' passed on the isolated side: repeating it on the others`,
  );
  const repeated = await runCheck(
    context,
    { ...withTarget(check, namesOf(rest)), afterMs: 0 },
    faultEndMs,
  );
  if (repeated.verdict === 'passed') return { ...record, ...repeated };
  context.state.warnings.add(
    `'${record.name}' passed only ${record.place}, which the partition had isolated: add 'side: first' or 'side: other' to say where it must pass`,
  );
  return record;
}
