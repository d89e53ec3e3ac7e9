/** Runs a step's checks, and accepts only the results from while its faults were in effect. */

import { holdsTasks, signalsTasks } from '../faults/wire/syntax.ts';
import { perReplica, runCheck } from './commands/checks.ts';
import type { CommandContext } from './commands/retry.ts';
import type { CommandRunner } from './commands/runner.ts';
import { confirmAcrossPartition, onItsSide } from './commands/sides.ts';
import type { CheckSpec } from './commands/spec.ts';
import { formatMs } from './core/assertions.ts';
import type { FaultEffect } from './core/effect.ts';
import { isOnFirstSide } from './core/exposure.ts';
import { type CheckRecord, FAULT_END_MARGIN_MS } from './core/recording.ts';
import { type EffectWatch, POLL_MS } from './effect-watch.ts';
import { overlapOf, type ScenarioStep } from './step-spec.ts';
import { type ScenarioTask, splitTarget } from './tasks.ts';

export interface CheckContext extends CommandContext {
  readonly runner: Pick<CommandRunner, 'choose' | 'run' | 'closeIdleShells'>;
  /** The scenario asserts `safe`. */
  readonly isStrict?: boolean;
}

export interface CheckedStep {
  readonly step: ScenarioStep;
  readonly startMs: number;
  readonly watch: EffectWatch;
  /** The tasks from just before the faults. */
  readonly running: readonly ScenarioTask[];
}

export async function runChecks(context: CheckContext, checked: CheckedStep): Promise<void> {
  const { step, startMs, watch } = checked;
  if (step.checks.length === 0) return;
  const { state } = context;
  const { fromMs, toMs } = overlapOf(step.faults);
  const endMs = startMs + toMs - FAULT_END_MARGIN_MS;
  await state.sleep(startMs + fromMs - state.now());
  await watch.observeFaults();
  const findUnseen = () => watch.faults.find(({ effect }) => effect.fromMs === Infinity);
  while (findUnseen() && !findUnseen()?.effect.end && state.now() < endMs) {
    await state.sleep(Math.min(POLL_MS, endMs - state.now()));
    await watch.observeTasks();
  }
  const unseen = findUnseen()?.effect;
  // These faults also hit the shells that are waiting in a task.
  if (step.faults.some(({ fault }) => /^(?:pause|kill|stop|crash)\s/.test(fault.trim())))
    context.runner.closeIdleShells();

  const recorded = state.recording.checks;
  const done = new Map<number, CheckSpec>();
  const judge = (check: CheckSpec, record: CheckRecord) => {
    if (unseen) return withoutEffect(record, unseen);
    const isOver = (effect: FaultEffect) => effect.isOverAt(record.toMs);
    const over = listRequired(checked, check, context.isStrict).find(isOver);
    const { end } = listRequired(checked, check, true).find(isOver) ?? {};
    if (end && !over && record.verdict === 'passed')
      state.warnings.add(
        `'${record.name}' passed only after ${end.reason}, so it tested a recovery: to test a failover, use 'crash task:${end.replica}'`,
      );
    return over ? withoutEffect(record, over) : record;
  };
  const save = (index: number, record: CheckRecord) => {
    const result = record.verdict === 'passed' ? 'passed' : 'FAILED';
    if (record.verdict !== recorded[index]?.verdict)
      state.progress(`check ${result}: ${record.name} (${record.requirement}; ${record.detail})`);
    recorded[index] = record;
  };
  for (const check of step.checks) {
    const isPointless = () =>
      listRequired(checked, check, context.isStrict).some(({ end }) => end !== undefined);
    const records = await Promise.all(
      perReplica(context, onItsSide(context, check, watch.faults)).map((one) =>
        runCheck(context, one, endMs, isPointless),
      ),
    );
    await watch.observeFaults();
    for (const record of records) {
      done.set(recorded.length, check);
      save(recorded.length, judge(check, { ...record, step: state.recording.steps.length }));
    }
  }
  // This comes last, so that it takes no time from the checks themselves.
  for (const [index, check] of step.until === 'checked' ? done : []) {
    const record = recorded[index] as CheckRecord;
    recorded[index] = await confirmAcrossPartition(context, check, record, watch.faults, endMs);
  }
  // A replica that has just returned may have made the last checks pass.
  if (!watch.faults.some(({ effect }) => effect.followsTasks)) return;
  await state.sleep(Math.min(FAULT_END_MARGIN_MS, endMs - state.now()));
  await watch.observeTasks();
  for (const [index, check] of done) {
    const record = recorded[index] as CheckRecord;
    if (record.verdict === 'passed') save(index, judge(check, record));
  }
}

/**
 * Returns the effects that must last until the check has finished. A check that must succeed on the very replicas that
 * were killed or paused tests their return, so that return does not end it.
 *
 * @param isStrict Otherwise, the same holds for a check anywhere else if no replica is left that could take over.
 */
function listRequired(
  { watch, running }: CheckedStep,
  check: CheckSpec,
  isStrict = false,
): FaultEffect[] {
  const { must, side, command } = check;
  const names = splitTarget(command.target);
  const find = (name: string) =>
    running.filter(({ aliases, services }) => aliases.includes(name) || services.includes(name));
  return watch.faults.flatMap((one) => {
    const { fault, effect } = one;
    if (must !== 'succeed' || !signalsTasks(fault) || holdsTasks(fault) || !effect.end?.replica)
      return effect;
    const hit = running.filter((task) => isOnFirstSide(one, task));
    const isHit = (name: string) =>
      find(name).length > 0 && find(name).every((task) => hit.includes(task));
    // A client often has the image of its server.
    const clients = names.flatMap(find);
    const canTakeOver = (task: ScenarioTask) =>
      !hit.includes(task) &&
      hit.some(
        ({ serviceId, program }) =>
          serviceId === task.serviceId || (program === task.program && !clients.includes(task)),
      );
    const awaitsReturn =
      side === 'first' || names.every(isHit) || (!isStrict && !running.some(canTakeOver));
    return awaitsReturn ? [] : effect;
  });
}

function withoutEffect(record: CheckRecord, { fault, end, planned }: FaultEffect): CheckRecord {
  const outlived = (cause: string, remedy?: string): CheckRecord => ({
    ...record,
    verdict: 'outlived',
    detail: `${cause} (${record.detail})`,
    ...(remedy && { remedy }),
  });
  if (end === undefined)
    return outlived(
      'the tasks were not seen down before the fault ended',
      "raise 'for', and check that their nodes can reach a manager",
    );
  if (end.replica === undefined) return outlived('the fault ended early');
  const isBrief = signalsTasks(fault) && !holdsTasks(fault);
  return outlived(
    `the fault ended after ${formatMs(end.atMs - planned.fromMs)}, when ${end.reason}`,
    isBrief
      ? `to hold it down, use 'crash task:${end.replica}' or 'stop task:${end.replica}'; to check its return, move the check to the next step`
      : "set 'allow-faults' on all nodes, and keep their agents running",
  );
}
