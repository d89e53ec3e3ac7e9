/** Parses a scenario's steps, and fills in their variables. */
import { attempt } from '../base/attempt.ts';
import { specError } from '../cli/error.ts';
import { planFault } from '../faults/core/plan.ts';
import { type FaultNode, selectFaultNodes } from '../faults/core/selectors.ts';
import type { FaultRequest } from '../faults/wire/messages.ts';
import { parseFault } from '../faults/wire/syntax.ts';
import {
  durationAt,
  fillCommand,
  fillText,
  parseCheck,
  placeholdersIn,
  placeholdersOf,
} from './commands/spec.ts';
import { parseAssertion } from './core/assertions.ts';
import { SAFE } from './core/safe.ts';
import { parseRandom } from './random-spec.ts';
import { at, type StepKeys } from './schema.ts';

/** `--short` uses these durations. */
const SHORT_MS = { fault: 2_000, wait: 200, min: 100 };
/** A fault is validated before commands supply its variables, so one of these stands in: a name or port, or an address. */
const STAND_INS = ['1', '192.0.2.1'];

/** Faults, command, checks and wait run concurrently. `each` repeats the step for its nodes. */
export type ScenarioStep = ReturnType<typeof parseStep>;

/** @param supplied The names of the variables that commands supply. */
export function parseStep(
  step: StepKeys,
  where: string,
  supplied: readonly string[],
  isShort: boolean,
) {
  const {
    fault,
    faults: listed,
    wait,
    run,
    checks,
    until,
    unsynced,
    each,
    expect,
    optional,
    random: _random,
    kinds: _kinds,
    'at-most': _atMost,
    ...flags
  } = step;
  const random = parseRandom(step, where);
  const given = fault === undefined ? listed : [{ fault }, ...listed];
  const faults: FaultRequest[] = given.map((one) => ({ ...flags, ...one }));
  const [flag] = Object.keys({ ...flags, ...(optional && { optional }) });
  if (faults.length === 0 && flag !== undefined && !random)
    throw specError(
      `${where}.${flag}`,
      "needs 'fault' or 'faults' in the same step: add a fault, or remove this key",
    );
  if (faults.length + checks.length === 0 && wait === undefined && run === undefined && !random)
    throw specError(where, "a step needs 'fault', 'faults', 'random', 'checks', 'run' or 'wait'");
  if (until !== undefined && (faults.length === 0 || checks.length === 0))
    throw specError(
      `${where}.until`,
      "needs a fault and 'checks' in the same step, because it ends the fault when the checks are done: add them, or remove 'until'",
    );
  for (const one of faults) at(where, () => validateFault(one, supplied));
  const { fromMs, toMs } = overlapOf(faults);
  if (checks.length > 0 && fromMs >= toMs)
    throw specError(
      `${where}.checks`,
      'checks run while all faults of their step are active, but the faults do not overlap in time: split the step',
    );
  for (const [i, { after = '0' }] of checks.entries())
    if (fromMs + durationAt(`${where}.checks[${i}]`, 'after', after) >= toMs)
      throw specError(
        `${where}.checks[${i}].after`,
        "the fault would be over before this check starts: lower the check's 'after', or raise the fault's 'for'",
      );
  const isRandom = faults.some(({ topology }) => topology?.trim().toLowerCase() === 'random');
  const sided = checks.findIndex(({ side }) => side !== undefined);
  if (sided >= 0 && (faults.length === 0 || isRandom))
    throw specError(
      `${where}.checks[${sided}].side`,
      "needs a fault with fixed sides in the same step: add one without 'topology: random', or remove 'side'",
    );
  if (until !== undefined && isRandom)
    throw specError(
      `${where}.until`,
      "cannot be combined with 'topology: random', because ending early would skip some of its faults: remove 'until', and set 'for' to the total duration, such as 1m",
    );
  if (unsynced !== undefined) checkPowerFailure(faults, until, `${where}.unsynced`);
  const waitMs = durationAt(where, 'wait', wait ?? '0');
  // A power failure needs its time to copy the volumes.
  const factor = isShort && !unsynced ? Math.min(1, SHORT_MS.fault / faultsLengthMs(faults)) : 1;
  return {
    faults: isShort ? faults.map((one) => scaled(one, factor)) : faults,
    run,
    checks: checks
      .map((one, i) => parseCheck(one, `${where}.checks[${i}]`))
      .map((one) => ({ ...one, afterMs: one.afterMs * factor })),
    until,
    unsynced,
    isOptional: optional ?? false,
    waitMs: isShort ? Math.min(waitMs, SHORT_MS.wait) : waitMs,
    each,
    /** `expandRandomSteps` replaces such a step. */
    random,
    expect: parseStepAssertions(expect, `${where}.expect`),
  };
}

function checkPowerFailure(
  faults: readonly FaultRequest[],
  until: StepKeys['until'],
  where: string,
) {
  const [reboot, second] = faults.filter(({ fault }) => /^reboot\s/.test(fault.trim()));
  if (!reboot || second || reboot.after || reboot.flap || until)
    throw specError(
      where,
      "needs one 'reboot' in the same step, without 'after', 'flap' or 'until': write for example 'fault: reboot node2,node3'",
    );
}

/** Goes by the text, which may still have variables. Without tasks, `disk-slow` is a fault of agents. */
export const requestsDiskFault = ({ fault }: FaultRequest): boolean =>
  /^disk-\w+\s(?:.*[\s,"])?(?:task|service|stack):/is.test(fault.trim());

/** Skips `safe`, whose meaning depends on the rest of the scenario. */
export const parseAssertions = (texts: readonly string[], where: string) =>
  texts.flatMap((one, i) => (one === SAFE ? [] : at(`${where}[${i}]`, () => parseAssertion(one))));

function parseStepAssertions(texts: readonly string[], where: string) {
  const parsed = parseAssertions(texts, where);
  const ofRun = [...texts, ...parsed.map(({ metric }) => metric)].find(
    (one) => one === SAFE || one === 'members.missing',
  );
  if (ofRun === undefined) return parsed;
  throw specError(where, `${ofRun} is about the whole run: move it to the scenario's own 'expect'`);
}

function validateFault(request: FaultRequest, supplied: readonly string[]): void {
  const isValidWith = (value: string) => {
    const fault = fillText(request.fault, new Map(supplied.map((name) => [name, value])));
    return attempt(() => parseFault({ ...request, fault }));
  };
  if (!STAND_INS.some(isValidWith)) parseFault(request);
}

/** Ignores the fault's text, which may still have variables. */
const timingOf = ({ after, for: length, flap }: FaultRequest) =>
  parseFault({ fault: 'partition @all', after, for: length, flap });

export const faultsLengthMs = (faults: readonly FaultRequest[]) =>
  Math.max(0, ...faults.map(timingOf).map(({ afterMs, forMs }) => afterMs + forMs));

/** The time from the step's start in which all of its faults have begun and none has ended. Endless without faults. */
export function overlapOf(faults: readonly FaultRequest[]) {
  const timings = faults.map(timingOf);
  return {
    fromMs: Math.max(0, ...timings.map(({ afterMs }) => afterMs)),
    toMs: Math.min(...timings.map(({ afterMs, forMs }) => afterMs + forMs)),
  };
}

function scaled(request: FaultRequest, factor: number): FaultRequest {
  const { afterMs, forMs, flapMs } = timingOf(request);
  const scale = (ms: number) => `${ms && Math.max(SHORT_MS.min, Math.round(ms * factor))}ms`;
  return {
    ...request,
    after: scale(afterMs),
    for: scale(forMs),
    ...(flapMs && { flap: scale(flapMs) }),
  };
}

export const placeholdersOfStep = ({ faults, run = '', checks }: ScenarioStep) => [
  ...placeholdersIn(run, ...faults.map(({ fault }) => fault)),
  ...checks.flatMap(({ command }) => placeholdersOf(command)),
];

export function fillStep(step: ScenarioStep, values: ReadonlyMap<string, string>): ScenarioStep {
  return {
    ...step,
    faults: step.faults.map((one) => ({ ...one, fault: fillText(one.fault, values) })),
    run: step.run && fillText(step.run, values),
    checks: step.checks.map((one) => ({ ...one, command: fillCommand(one.command, values) })),
  };
}

/** The variable takes an id, because a host name may mean something to the shell. */
export const withNode = (step: ScenarioStep, name: 'node' | 'holder', id: string) =>
  fillStep(step, new Map([[name, id]]));

interface Expandable {
  readonly name: string;
  readonly steps: readonly ScenarioStep[];
  readonly load: { readonly via: string };
  readonly supplied: ReadonlyMap<string, unknown>;
}

/** The steps, with those that have `each` repeated. @throws CliError if the swarm lacks a node that they name. */
export function expandSteps(
  { name, steps, load, supplied }: Expandable,
  nodes: readonly FaultNode[],
): ScenarioStep[] {
  at(`${name}: load.via`, () => selectFaultNodes(load.via, nodes));
  return steps.flatMap((step, i) =>
    at(`${name}: step ${i + 1}`, () => {
      const repeated =
        step.each === undefined
          ? [step]
          : selectFaultNodes(step.each, nodes).map(({ id }) => withNode(step, 'node', id));
      // The holder is not known before the step begins, so any node stands in for it.
      const faults = repeated
        .flatMap((one) => withNode(one, 'holder', nodes[0]?.id ?? '').faults)
        .filter(({ fault }) => !placeholdersIn(fault).some((one) => supplied.has(one)));
      // Services are looked up when their fault starts, because an earlier step may create them.
      for (const parsed of faults.map((one) => parseFault(one)))
        if (!parsed.between) planFault(parsed, nodes, { id: '', by: '' });
      return repeated;
    }),
  );
}
