import { AgentClient } from '../cli/client/agent-client.ts';
import { ignoreCliError } from '../cli/error.ts';
import { removeFaults } from '../faults/cli.ts';
import type { RecordedWait } from '../faults/watch/healing.ts';
import type { ListedFault } from '../faults/wire/messages.ts';
import type { CommandContext } from './commands/retry.ts';
import type { CommandRunner } from './commands/runner.ts';
import { runStepCommand } from './commands/step-command.ts';
import { formatMs } from './core/assertions.ts';
import { effectOnApplication } from './core/exposure.ts';
import type { StepRecord, Window } from './core/recording.ts';
import { EffectWatch, listFaultIds } from './effect-watch.ts';
import { listKilled } from './killed-tasks.ts';
import { cutPower, type PowerContext } from './power-failure.ts';
import { messageOf } from './run-state.ts';
import { runChecks } from './step-checks.ts';
import { type FaultContext, type StartedFault, startFaults } from './step-faults.ts';
import { faultsLengthMs, type ScenarioStep } from './step-spec.ts';
import { type ExplainUnreached, type StorageContext, surveyStorage } from './task-storage.ts';
import type { ScenarioTask, TaskFinder } from './tasks.ts';

/** A fault with more flaps is drawn as one band. */
const FLAP_BANDS_MAX = 50;
const COUNTS_TIMEOUT_MS = 10_000;

export interface StepContext extends CommandContext, FaultContext, PowerContext {
  readonly runner: CommandRunner;
  /** The scenario asserts `safe`. */
  readonly isStrict?: boolean;
  readonly tasks: Pick<TaskFinder, 'running' | 'list' | 'peek'>;
  /** Present in a compose scenario. */
  readonly storage?: StorageContext | undefined;
  /** Faults that may still be in effect. */
  readonly faultIds: Set<string>;
  /**
   * @param hit The names of the tasks on the faults' first side.
   * @param killed The tasks whose exits the managers must have learned of.
   * @returns The time at which the swarm had healed. Confirming that may take longer.
   */
  untilHealed(
    waits: RecordedWait[],
    hit: readonly string[],
    killed: readonly ScenarioTask[],
  ): Promise<number>;
  /** Waits for the writes and reads that must still run before a fault ends early. */
  untilExposed(faultsEndMs: number): Promise<void>;
}

/** Runs one step until the swarm has healed, and records it, also if it throws. */
export async function runStep(context: StepContext, step: ScenarioStep): Promise<void> {
  const { client, faultIds, state } = context;
  const { faults, run, waitMs } = step;
  state.signal.throwIfAborted();
  const fromMs = state.now();
  const sources = {
    tasks: () => context.tasks.list().catch(ignoreCliError),
    faultIds: () => listFaultIds(client.socketPath),
  };
  // A later process counts as a restart, so the list must be current.
  if (faults.some(({ fault }) => /\b(?:task|service|stack):/i.test(fault))) await sources.tasks();
  const { running } = context.tasks;
  const reboots = faults.some(({ fault }) => /^\s*reboot\b/i.test(fault));
  const before =
    (reboots ? await context.tasks.peek().catch(ignoreCliError) : undefined) ?? running;
  const explainUnreached = await surveyStorage(context, step, running);
  const started = await startFaults(context, faults);
  const added = started.map(({ fault }) => fault);
  for (const { id } of added) faultIds.add(id);
  for (const warning of added.flatMap(({ warnings = [] }) => warnings)) state.warnings.add(warning);
  const outage = step.unsynced && added.find(({ effect }) => effect.kind === 'reboot');
  const startMs = state.now();
  const watch = new EffectWatch(state, sources, started, running);
  let faultsEndMs = startMs + faultsLengthMs(faults);
  const text = describeStep(step, added);
  const waits: RecordedWait[] = [];
  let healedMs: number | undefined;
  const check = async () => {
    await runChecks(context, { step, startMs, watch, running });
    if (step.until !== 'checked') return;
    await context.untilExposed(faultsEndMs);
    if (state.now() >= faultsEndMs) return;
    faultsEndMs = state.now();
    watch.stop();
    await context.diskFaults?.end();
    await removeFaults(client, [...faultIds]).catch(ignoreCliError);
  };
  state.progress(text);
  void watch.follow();
  try {
    const command = runCommand(context, run, watch, () =>
      added.length > 0 ? faultsEndMs : Infinity,
    );
    const power = outage && cutPower(context, outage, running);
    for (const result of await Promise.allSettled([command, power, check()]))
      if (result.status === 'rejected') throw result.reason;
    if (added.length > 0 || run !== undefined) {
      await state.sleep(faultsEndMs - state.now());
      const endMs = state.now();
      const hit = started.flatMap(({ tasks }) => tasks);
      const begun = watch.faults.filter(({ effect }) => effect.hasBegun(faultsEndMs));
      healedMs = Infinity;
      healedMs = (await context.untilHealed(waits, hit, listKilled(begun, before))) - endMs;
      faultIds.clear();
      state.progress(`tasks and nodes back after ${formatMs(healedMs)}`);
    }
    await state.sleep(startMs + waitMs - state.now());
  } finally {
    watch.stop();
    const { steps, checks } = state.recording;
    const endMs = Math.min(faultsEndMs, state.now());
    await recordFaults(context, step, watch, endMs, outage, explainUnreached);
    const commands = checks.filter((one) => one.kind === 'run' && one.step === steps.length);
    steps.push({
      text,
      fromMs,
      startMs,
      toMs: state.now(),
      bands: [
        ...watch.faults.flatMap(({ fault, effect }) =>
          bandsOf(fault, startMs, effect.window(endMs)),
        ),
        ...commands.map(({ toMs }) => ({ fromMs: startMs, toMs, label: 'run' })),
      ],
      rebooted: added.flatMap(({ effect, subjects }) => (effect.kind === 'reboot' ? subjects : [])),
      waits,
      ...(healedMs !== undefined && { healedMs }),
    });
  }
}

function describeStep(
  { faults, run, checks, until, waitMs }: ScenarioStep,
  added: readonly ListedFault[],
): string {
  // Only a random schedule adds more faults than the step has. The table of faults lists its phases.
  const shown = added.slice(0, faults.length);
  const actions = [
    ...shown.map(({ text, forMs }) => `${text} for ${until ? 'up to ' : ''}${formatMs(forMs)}`),
    ...(added.length > shown.length ? [`and ${added.length - shown.length} more`] : []),
    ...(run === undefined ? [] : [`run ${run.trim()}`]),
  ];
  return actions.join('; ') || (checks.length > 0 ? 'checks' : `wait ${formatMs(waitMs)}`);
}

/** Unlike a check, `run` is an action that later steps may depend on, so its failure stops the scenario. */
async function runCommand(
  { state, client }: StepContext,
  run: string | undefined,
  watch: EffectWatch,
  faultsEndMs: () => number,
) {
  if (run === undefined) return;
  const fromMs = state.now();
  const { exitCode, output } = await runStepCommand(run, client.socketPath, state.signal);
  const toMs = state.now();
  const command = run.trim();
  const lateMs = toMs - Math.min(faultsEndMs(), watch.endMs);
  const remedy = watch.faults.some(({ effect }) => effect.end?.replica)
    ? "hold the task down with 'stop' or 'crash'"
    : "raise 'for', or use 'checks'";
  const timing = lateMs > 0 ? 'outlived' : 'passed';
  state.recording.checks.push({
    kind: 'run',
    step: state.recording.steps.length,
    name: command,
    command,
    place: 'on this host',
    requirement: 'must succeed',
    verdict: exitCode === 0 ? timing : 'failed',
    detail: `exit code ${exitCode}`,
    attempts: 1,
    exitCode,
    output,
    fromMs,
    toMs,
  });
  if (exitCode !== 0) state.abort(`'${command}' ended with exit code ${exitCode}`);
  else if (lateMs > 0)
    state.warnings.add(
      `'${command}' ended ${formatMs(lateMs)} after its fault, so it did not succeed during the fault: ${remedy}`,
    );
}

/** Omits faults that were due only after the step had ended them. */
async function recordFaults(
  { client, state, defaults, diskFaults }: StepContext,
  { isOptional }: ScenarioStep,
  { faults }: EffectWatch<StartedFault>,
  endMs: number,
  powerFailure: ListedFault | undefined,
  explainUnreached: ExplainUnreached,
) {
  if (faults.length === 0) return;
  const listed = await new AgentClient(client.socketPath, COUNTS_TIMEOUT_MS)
    .call('GET', '/shoal/v1/faults?ended=1')
    .catch(
      (error) => void state.warnings.add(`the faults' counts are unknown: ${messageOf(error)}`),
    );
  const ofDisks = await diskFaults?.end().catch((error) => state.abort(messageOf(error)));
  const known = [listed?.faults, listed?.ended, ofDisks].flatMap((some) => some ?? []);
  for (const { fault, tasks, firstSide, effect } of faults) {
    if (effect.planned.fromMs > endMs) continue;
    const affected =
      known.find(({ id }) => id === fault.id)?.affected ??
      (fault.affected && { ...fault.affected, isPartial: true });
    const ended: ListedFault = {
      ...fault,
      state: 'ended',
      leftMs: 0,
      ...(affected && { affected }),
    };
    state.recording.faults.push({
      step: state.recording.steps.length,
      fault: ended,
      tasks,
      firstSide,
      ...(fault === powerFailure && { isPowerFailure: true }),
      ...(isOptional && { isOptional }),
      ...explainUnreached(fault, tasks),
      ...(defaults && { application: effectOnApplication(ended, tasks.length) }),
      ...effect.window(endMs),
      ...(effect.end && {
        endedEarly: effect.end.reason,
        plannedToMs: Math.min(effect.planned.toMs, endMs),
      }),
    });
  }
}

function bandsOf(
  { text, afterMs, forMs, flapMs = forMs }: ListedFault,
  startMs: number,
  { fromMs, toMs }: Window,
): StepRecord['bands'] {
  const onMs = forMs / flapMs > 2 * FLAP_BANDS_MAX ? forMs : flapMs;
  return Array.from({ length: Math.ceil(forMs / onMs / 2) }, (_, i) => ({
    fromMs: Math.max(fromMs, startMs + afterMs + 2 * i * onMs),
    toMs: Math.min(toMs, startMs + afterMs + Math.min((2 * i + 1) * onMs, forMs)),
    label: i === 0 ? text : '',
  })).filter((band) => band.fromMs < band.toMs);
}
