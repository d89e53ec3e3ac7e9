/** Turns a recording into verdicts and warnings. */

import { adviseOnMissed, affectedNothing, describeAffected } from '../faults/core/describe.ts';
import { readTerms, type Term } from '../faults/wire/sides.ts';
import { isDiskFault } from '../faults/wire/syntax.ts';
import { warnOfDirtyReads } from './anomalies.ts';
import {
  type Assertion,
  type AssertionVerdict,
  anomalyKindOf,
  evaluateAssertion,
  type Measurements,
  measureUnderFaults,
  parseAssertion,
} from './core/assertions.ts';
import { withLastLine } from './core/command-outcome.ts';
import { isCrash } from './core/exit-causes.ts';
import { explainUntested, listCounted } from './core/exposure.ts';
import { describeExit } from './core/members.ts';
import {
  type CheckRecord,
  type FaultRecord,
  failures,
  type Recording,
  type StepRecord,
  type Window,
} from './core/recording.ts';
import { needsMeasurement } from './core/safe.ts';
import { assertionsOf, type Scenario, testsApplication } from './scenario.ts';
import type { ScenarioStep } from './step-spec.ts';

/** A verdict's reason names this many members. */
const NAMED_MAX = 3;

export interface RunToEvaluate {
  readonly scenario: Scenario;
  /** With `each` expanded, so that they match the recorded steps. */
  readonly steps: readonly ScenarioStep[];
  readonly recording: Recording;
  readonly watchesTasks: boolean;
  readonly isComplete: boolean;
}

export function evaluateRun({
  scenario,
  steps,
  recording,
  watchesTasks,
  isComplete,
}: RunToEvaluate) {
  const verdicts: AssertionVerdict[] = [];
  const warnings: string[] = [];
  /** When things went wrong, for the choice of log lines. */
  const failedAt: Window[] = [];
  // Only an application's results are limited to the time of the faults. Shoal's own cover the whole step.
  const measure = (window: Window, faults: readonly Window[] = []): Measurements => ({
    ...measureUnderFaults(recording, window, testsApplication(scenario) ? faults : []),
    ...(!watchesTasks && { 'tasks.replaced': undefined }),
    ...(scenario.compose && !scenario.writes && { 'writes.lost': undefined }),
  });
  const add = (verdict: AssertionVerdict, windows: readonly Window[]) => {
    verdicts.push(verdict);
    if (!verdict.passed) failedAt.push(...windows);
  };
  const evaluate = (
    assertion: Assertion,
    measured: Measurements,
    records: readonly StepRecord[],
    prefix = '',
  ) => {
    const verdict = evaluateAssertion(assertion, measured, records);
    const reason = !verdict.passed && explainMetric(assertion.metric, measured, recording, records);
    add(
      { ...verdict, assertion: prefix + assertion.text, ...(reason && { reason }) },
      verdict.passed ? [] : stepsToBlame(assertion, recording, records),
    );
  };

  const counted = new Set(listCounted(recording));
  for (const [i, record] of recording.steps.entries()) {
    const expect = steps[i]?.expect ?? [];
    const mustHit =
      scenario.compose &&
      ![...expect, ...scenario.expect].some(({ metric }) => metric === 'faults.missed');
    for (const missed of recording.faults.filter(
      ({ step, fault }) => step === i && fault.affected?.count === 0,
    )) {
      const verdict = verdictOfMissed(missed);
      // A fault that was interrupted has not had its chance.
      if (mustHit && counted.has(missed) && record.healedMs !== undefined) add(verdict, [missed]);
      else warnings.push(`${missed.fault.text}: ${verdict.reason}`);
    }
    for (const [index, check] of recording.checks.entries())
      if (check.kind === 'check' && check.step === i) add(verdictOfCheck(check, index), [check]);
    const faults = recording.faults.filter(({ step }) => step === i);
    for (const assertion of expect)
      evaluate(assertion, measure(record, faults), [record], `${record.text}: `);
  }
  for (const record of recording.faults) {
    const reason = record.fault.affected?.count !== 0 && explainUntested(recording, record);
    if (reason) warnings.push(`${record.fault.text}: ${reason}`);
  }
  warnings.push(...listBypassed(scenario, recording));
  warnings.push(...warnOfDirtyReads(assertionsOf(scenario), recording));
  const measurements = measure({ fromMs: 0, toMs: Infinity });
  for (const assertion of [...implyMembers(scenario, recording), ...scenario.expect]) {
    const { metric } = assertion;
    const value = measurements[metric];
    if (value === undefined && 'isOfSafe' in assertion && !needsMeasurement(metric, recording))
      continue;
    const missed = verdicts.filter(({ kind }) => kind === 'fault').length;
    if (metric === 'faults.untested' && 'isOfSafe' in assertion && missed > 0 && value === missed)
      continue;
    if (isComplete || isFinding(metric, recording))
      evaluate(assertion, measurements, recording.steps);
  }
  return { measurements, verdicts, warnings, failedAt };
}

const listUnexplained = ({ exits }: Recording) => exits.filter(({ cause }) => cause === undefined);

/** These count even if the run stopped early. */
function isFinding(metric: string, recording: Recording): boolean {
  if (metric === 'writes.lost') return Boolean(recording.audit?.lost.length);
  if (metric === 'exits.unexplained') return listUnexplained(recording).length > 0;
  return metric === 'members.missing' && recording.members.some(({ missing }) => missing);
}

/**
 * A member that has died by itself fails a scenario that sets no limit. One that the scenario has killed, and that its
 * restart policy leaves down, does not: that is how a scenario removes a member for good. Nor does a helper that the
 * scenario never touches, such as a script that seeds data.
 */
function implyMembers({ expect }: Scenario, recording: Recording): Assertion[] {
  const crashed = new Set(
    recording.exits.filter((exit) => isCrash(recording, exit)).map(({ task }) => task),
  );
  const hasDied = recording.members.some(({ name, missing }) => missing && crashed.has(name));
  return hasDied && !expect.some(({ metric }) => metric === 'members.missing')
    ? [parseAssertion('members.missing == 0')]
    : [];
}

/** Isolating a service does not close its published port, which users of HTTP load may not expect. */
function listBypassed({ load }: Scenario, { faults, requests }: Recording): string[] {
  if (load.command !== undefined || requests.length === 0) return [];
  const isLoaded = ({ kind, value }: Term) => {
    const [name = ''] = value.split('.');
    return kind === 'port' || name === load.service || name.endsWith(`_${load.service}`);
  };
  const texts = faults.flatMap(({ fault: { between, text } }) => {
    const [named = [], others] = between?.sides ?? [];
    return others?.length === 0 && readTerms(named).some(isLoaded) ? text : [];
  });
  return Array.from(
    new Set(texts),
    (text) =>
      `${text}: the load's requests arrive through a published port, which this fault does not affect; to cut them too, run the load as a command in a client task`,
  );
}

function verdictOfCheck(
  { step = 0, name, requirement, verdict, detail, place, output, remedy }: CheckRecord,
  check: number,
): AssertionVerdict {
  const advice =
    verdict === 'outlived'
      ? `; ${remedy ?? "if it needs more time, raise 'for' and do not use --short"}`
      : '';
  return {
    kind: 'check',
    check,
    assertion: `step ${step + 1}: ${name} (${requirement})`,
    measured: detail,
    passed: verdict === 'passed',
    ...(verdict !== 'passed' && { reason: `${place}: ${withLastLine(detail, output)}${advice}` }),
  };
}

const verdictOfMissed = ({ step, fault, unreachedStorage }: FaultRecord): AssertionVerdict => ({
  kind: 'fault',
  assertion: `step ${step + 1}: ${fault.text} takes effect`,
  measured: describeAffected(fault),
  passed: false,
  reason: affectedNothing(fault)
    ? `the fault affected nothing: ${(isDiskFault(fault) && unreachedStorage) || adviseOnMissed(fault)}`
    : 'the fault may have affected nothing, because a node did not report its count',
});

function listFirst(texts: readonly string[]): string {
  const rest = texts.length - NAMED_MAX;
  return [...texts.slice(0, NAMED_MAX), ...(rest > 0 ? [`and ${rest} more`] : [])].join('; ');
}

function explainExits(recording: Recording, steps: readonly StepRecord[]): string {
  const { fromMs = 0, toMs = Infinity } = steps === recording.steps ? {} : (steps[0] ?? {});
  const untilMs = toMs === recording.steps.at(-1)?.toMs ? Infinity : toMs;
  const exits = listUnexplained(recording).filter(({ atMs }) => atMs >= fromMs && atMs < untilMs);
  const texts = exits.map((exit) =>
    withLastLine(`${exit.task} ended (${describeExit(exit)})`, exit.log?.join('\n') ?? ''),
  );
  return listFirst([...new Set(texts)]);
}

function explainMetric(
  metric: string,
  measured: Measurements,
  recording: Recording,
  steps: readonly StepRecord[],
) {
  const isOfMembers = metric === 'members.missing' || metric === 'exits.unexplained';
  if (isOfMembers && recording.members.length === 0)
    return "no service is watched: name one in 'load.service', or in the 'in' of a command";
  if (metric === 'exits.unexplained') return explainExits(recording, steps);
  if (metric === 'members.missing')
    return listFirst(
      recording.members.flatMap(({ name, missing }) => (missing ? `${name} ${missing}` : [])),
    );
  if (metric === 'faults.untested')
    return listFirst(
      listCounted(recording).flatMap((record) => {
        if (!steps.some((step) => step === recording.steps[record.step])) return [];
        const reason =
          record.fault.affected?.count === 0
            ? verdictOfMissed(record).reason
            : explainUntested(recording, record);
        return reason === undefined ? [] : `${record.fault.text}: ${reason}`;
      }),
    );
  const kind = anomalyKindOf(metric);
  if (kind === 'lost') return explainAudit(recording);
  if (kind === undefined || measured[metric] !== undefined) return undefined;
  const { inconclusive, unreadable } = recording.audit ?? {};
  if (inconclusive !== undefined) return inconclusive;
  if (kind !== 'diverged')
    return "no read succeeded during the steps that it covers: make them longer, or raise the read's 'rate'";
  if (unreadable === undefined) return 'only one replica could be read';
  const advice = recording.members.some(({ missing }) => missing)
    ? ''
    : ": if recovery takes longer, raise the read's 'within'";
  return `no final read succeeded ${unreadable.join(', ')}${advice}`;
}

function explainAudit({ audit, history }: Recording): string | undefined {
  if (audit === undefined || audit.lost.length === 0) return audit?.inconclusive;
  const hasPrinted = history.some((one) => one.kind === 'read' && one.changes.length > 0);
  const isBlank = audit.lost.length === audit.acknowledged && !hasPrinted;
  const hint = audit.hint ?? (isBlank ? 'check that it prints the stored values' : undefined);
  const advice = hint === undefined ? '' : `: ${hint}`;
  return `the final read lacks ${audit.lost.length} of ${audit.acknowledged} acknowledged writes${advice}`;
}

/** The steps in which the events behind a metric happened, or else all of them. */
function stepsToBlame({ metric }: Assertion, recording: Recording, steps: readonly StepRecord[]) {
  let events: readonly { atMs: number }[] = recording.changes.filter(({ kind }) => kind === metric);
  if (metric === 'writes.lost') events = recording.audit?.lost ?? events;
  else if (metric === 'members.missing' || metric === 'exits.unexplained')
    events = listUnexplained(recording);
  else if (anomalyKindOf(metric))
    events = recording.audit?.anomalies?.filter(({ kind }) => kind === anomalyKindOf(metric)) ?? [];
  else if (metric.startsWith('writes.')) events = failures(recording.writes);
  else if (metric.startsWith('requests.')) events = failures(recording.requests);
  const blamed = steps.filter(({ fromMs, toMs }) =>
    events.some(({ atMs }) => atMs >= fromMs && atMs < toMs),
  );
  return blamed.length > 0 ? blamed : steps;
}
