/** What a game day found, in the wording that all report formats share. */
import { stripVTControlCharacters } from 'node:util';
import { affectedNothing, describeAffected, describePaths } from '../faults/core/describe.ts';
import type { Cell, Table } from '../health/page/index.ts';
import { countOf, describePhase, describeReads, groupAnomalies } from './anomalies.ts';
import { type AssertionVerdict, anomalyKindOf } from './core/assertions.ts';
import { touchedOnlyShoal, wasIdle } from './core/exposure.ts';
import type {
  AcknowledgedWrite,
  CheckRecord,
  FaultRecord,
  OperationCounts,
  Recording,
  TaskLog,
} from './core/recording.ts';
import type { ScenarioOutcome } from './outcome.ts';

export const ROWS_MAX = 200;
const LINE_CHARS_MAX = 500;
const VALUES_MAX = 5;

/** What kept a run from completing, apart from the scenarios' own `stoppedBy`. */
export interface RunEnd {
  /** Names of the requested scenarios that have no outcome. */
  readonly notRun?: readonly string[];
  readonly abortedBy?: string | undefined;
}

export const REPLAY_TITLE = 'This scenario repeats the random steps';

export const CONTROL_PLANE_NOTE =
  "The writes went to Shoal's own control plane, not to your application.";

const REBOOT_NOTE =
  "A reboot keeps the page cache, so unsynced writes survive it. For a power failure, add 'unsynced: drop' to its step in a compose scenario.";
const POWER_FAILURE_NOTE =
  'A power failure drops the unsynced writes of named volumes, but not those of bind mounts.';

export const formatTime = (ms: number) => `${(ms / 1000).toFixed(1)}s`;

export const hasPassed = ({ stoppedBy, verdicts }: ScenarioOutcome) =>
  stoppedBy === undefined && verdicts.every(({ passed }) => passed);

export const resultCell = (passed: boolean): Cell =>
  passed ? { text: 'passed', tone: 'good' } : { text: 'FAILED', tone: 'bad' };

export const describeFailure = ({ assertion, measured, reason }: AssertionVerdict) =>
  `'${assertion}' failed: ${reason ?? `the result was ${measured}`}`;

/** Empty if the scenario passed. */
export const listFailures = ({ stoppedBy, verdicts }: ScenarioOutcome): string[] => [
  ...(stoppedBy === undefined ? [] : [stoppedBy]),
  ...verdicts.filter(({ passed }) => !passed).map(describeFailure),
];

/** Returns why the run is incomplete, unless a scenario's `stoppedBy` already says so. */
export function describeAbort(
  outcomes: readonly ScenarioOutcome[],
  { abortedBy, notRun = [] }: RunEnd,
): string | undefined {
  const stops = outcomes.flatMap(({ stoppedBy }) => stoppedBy ?? []);
  if (abortedBy !== undefined) return stops.includes(abortedBy) ? undefined : abortedBy;
  if (outcomes.length === 0) return 'no scenario ran';
  return notRun.length > 0 && stops.length === 0 ? 'not all scenarios ran' : undefined;
}

export function listRunFailures(outcomes: readonly ScenarioOutcome[], end: RunEnd): string[] {
  const abort = describeAbort(outcomes, end);
  return [
    ...outcomes.flatMap((one) => listFailures(one).map((text) => `${one.scenario.name}: ${text}`)),
    ...(abort === undefined ? [] : [abort]),
  ];
}

/** Keeps both ends, because an error that quotes a command's output has its cause last. */
function shorten(text: string): string {
  const line = text.replaceAll('\n', ' ');
  return line.length > LINE_CHARS_MAX
    ? `${line.slice(0, 100)} … ${line.slice(100 - LINE_CHARS_MAX)}`
    : line;
}

const listUnasserted = ({ scenario, recording }: ScenarioOutcome) =>
  groupAnomalies(recording)
    .filter(({ kind }) => !scenario.expect.some(({ metric }) => anomalyKindOf(metric) === kind))
    .map(({ title }) => title);

/** The line that every report begins with. */
export function summarizeRun(outcomes: readonly ScenarioOutcome[], end: RunEnd) {
  const [first, ...others] = listRunFailures(outcomes, end);
  if (first !== undefined) {
    const more = others.length > 0 ? ` (and ${countOf(others.length, 'more failure')})` : '';
    return { passed: false, text: `FAILED: ${shorten(first)}${more}` };
  }
  const assertions = outcomes.flatMap(({ verdicts }) => verdicts).length;
  const faults = outcomes.flatMap(({ recording }) => recording.faults);
  const missed = faults.filter(({ fault }) => affectedNothing(fault)).length;
  const onlyShoal = faults.filter(touchedOnlyShoal).length;
  const offData = faults.filter(({ unreachedStorage }) => unreachedStorage).length;
  const idle = outcomes.flatMap(({ recording }) =>
    recording.faults.filter((fault) => wasIdle(recording, fault)),
  ).length;
  const unreadable = outcomes.flatMap(({ recording }) => recording.audit?.unreadable ?? []);
  const unasserted = outcomes.flatMap(listUnasserted);
  const crashes = outcomes
    .flatMap(({ recording }) => recording.exits)
    .filter(({ cause }) => cause === undefined).length;
  const missing = outcomes
    .flatMap(({ recording }) => recording.members)
    .flatMap(({ name, missing }) => (missing === undefined ? [] : name));
  const held = assertions > 0 ? `${countOf(assertions, 'assertion')} held` : 'nothing was asserted';
  const unreached = outcomes.flatMap(({ scenario, requestsTo }) =>
    requestsTo === 'none' ? (scenario.load.service ?? []) : [],
  );
  const caveats = [
    ...Array.from(new Set(unreached), (name) => `NO REQUEST WENT TO service ${name}`),
    ...(missed > 0 ? [`${countOf(missed, 'fault')} affected nothing`] : []),
    ...(onlyShoal > 0 ? [`${countOf(onlyShoal, 'fault')} DID NOT TOUCH THE APPLICATION`] : []),
    ...(offData > 0 ? [`${countOf(offData, 'fault')} DID NOT REACH THE DATA`] : []),
    ...(idle > 0 ? [`${countOf(idle, 'fault')} HAD NO LOAD`] : []),
    ...(missing.length > 0 ? [`${missing.join(', ')} DID NOT RETURN`] : []),
    ...(crashes > 0 ? [`${countOf(crashes, 'task exit')} HAD NO KNOWN CAUSE`] : []),
    ...(unreadable.length > 0 ? [`no final read succeeded ${unreadable.join(', ')}`] : []),
    ...(unasserted.length > 0 ? [`no assertion covers ${unasserted.join(', ')}`] : []),
  ];
  const caveat = caveats.length > 0 ? `, but ${caveats.join(', and ')}` : '';
  return {
    passed: true,
    text: `PASSED: ${held} under ${countOf(faults.length, 'fault')}${caveat}`,
  };
}

export function affectedCell(record: FaultRecord): Cell {
  const { fault, application } = record;
  if (affectedNothing(fault)) return { text: 'NOTHING', tone: 'bad' };
  if (touchedOnlyShoal(record)) return { text: 'ONLY SHOAL', tone: 'bad' };
  return describeAffected(application ? { affected: application } : fault);
}

/** The other parts of a report refer to faults by the numbers in this table. */
export const faultTable = ({ faults }: Recording): Table => ({
  kind: 'table',
  title: 'Faults',
  header: ['#', 'From', 'To', 'Fault', 'Paths', 'Affected'],
  rows: faults.map((record, i) => {
    const { fault, fromMs, toMs } = record;
    const text = record.isPowerFailure ? `${fault.text} (power failure)` : fault.text;
    return [
      String(i + 1),
      formatTime(fromMs),
      formatTime(toMs),
      fault.seed === undefined ? text : `${text}, seed ${fault.seed}`,
      describePaths(fault),
      affectedCell(record),
    ];
  }),
});

const describeCounts = (counts: OperationCounts) =>
  Object.entries(counts)
    .flatMap(([noun, count]) => (count > 0 ? countOf(count, noun) : []))
    .join(', ') || 'none';

export const operationTable = ({ faults }: Recording): Table => ({
  kind: 'table',
  title: 'Operations during each fault',
  header: ['During', 'On its first side', 'Elsewhere'],
  rows: faults.flatMap(({ operations }, i) =>
    operations
      ? [[`fault ${i + 1}`, describeCounts(operations.first), describeCounts(operations.other)]]
      : [],
  ),
});

/** Explains the faults that were shorter than their step asked for. */
export const describeEarlyEnds = ({ faults }: Recording): string[] =>
  faults.flatMap(({ endedEarly, toMs, plannedToMs = toMs }, i) =>
    endedEarly === undefined
      ? []
      : `Fault ${i + 1} ended at ${formatTime(toMs)} instead of ${formatTime(plannedToMs)}: ${endedEarly}.`,
  );

/** A doubt about the lost writes, unless a failed assertion already has it. */
export function describeHint({ recording: { audit }, verdicts }: ScenarioOutcome): string[] {
  const hint = audit?.hint;
  if (hint === undefined || verdicts.some(({ reason }) => reason?.includes(hint))) return [];
  return [`The writes may not be lost: ${hint}`];
}

/** Says what a reader could wrongly conclude from an application's faults. */
export function describeLimits({ faults }: Recording): string[] {
  const reboots = faults.filter(
    ({ fault, operations }) => operations && fault.effect.kind === 'reboot',
  );
  return [
    ...(reboots.some(({ isPowerFailure }) => !isPowerFailure) ? [REBOOT_NOTE] : []),
    ...(reboots.some(({ hasBindMount }) => hasBindMount) ? [POWER_FAILURE_NOTE] : []),
  ];
}

export function describeWrites({ audit, writes }: Recording): string[] {
  if (audit === undefined) return [];
  const { acknowledged, failed, indeterminate, recovered, lost, inconclusive } = audit;
  const loss =
    inconclusive === undefined ? `${lost.length} of them lost` : `not verified (${inconclusive})`;
  const applied = recovered > 0 ? `, of which ${recovered} took effect` : '';
  const skipped = writes.filter(({ isSkipped }) => isSkipped).length;
  const unsent = skipped > 0 ? `; ${skipped} not sent while a failing write was running` : '';
  return [
    `Writes: ${acknowledged} acknowledged, ${loss}; ${failed} failed and ${indeterminate} indeterminate${applied}${unsent}.`,
  ];
}

export const describeAudit = (recording: Recording): string[] =>
  recording.audit ? [...describeWrites(recording), ...describeReads(recording)] : [];

const acknowledgedAtMs = ({ atMs, tookMs }: AcknowledgedWrite) => atMs + tookMs;

/** Groups the lost writes by their client and by the faults that were active. */
export function groupLostWrites(recording: Recording) {
  const groups = new Map<
    string,
    { place: string; phase: string; fromMs: number; toMs: number; values: number[] }
  >();
  for (const write of recording.audit?.lost ?? []) {
    const { place, value } = write;
    const atMs = acknowledgedAtMs(write);
    const phase = describePhase(recording, atMs);
    const create = () => ({ place, phase, fromMs: atMs, toMs: atMs, values: [] });
    const group = groups.getOrInsertComputed(`${place}\0${phase}`, create);
    group.toMs = atMs;
    group.values.push(value);
  }
  return [...groups.values()];
}

export const lostWriteTable = (recording: Recording): Table => ({
  kind: 'table',
  title: 'Acknowledged writes that the final read lacks',
  header: ['Lost writes', 'From', 'To', 'Acknowledged', 'Values'],
  rows: groupLostWrites(recording).map(({ place, phase, fromMs, toMs, values }) => [
    { text: String(values.length), tone: 'bad' },
    formatTime(fromMs),
    formatTime(toMs),
    `${place}, ${phase}`,
    (values.length > VALUES_MAX
      ? [...values.slice(0, VALUES_MAX - 2), '…', values.at(-1)]
      : values
    ).join(' '),
  ]),
});

export function lostWriteLines({ audit }: Recording): string[] {
  const lost = audit?.lost ?? [];
  const lines = lost
    .slice(0, ROWS_MAX)
    .map((one) => `${formatTime(acknowledgedAtMs(one))}  value ${one.value}, written ${one.place}`);
  return lost.length > ROWS_MAX ? [...lines, `(--json lists all ${lost.length})`] : lines;
}

/** Drops colours, and limits the length. Each format still escapes the remaining control characters. */
export function cleanLine(line: string): string {
  const text = stripVTControlCharacters(line.slice(0, LINE_CHARS_MAX)).replaceAll('\t', '    ');
  return text.trimEnd() + (line.length > LINE_CHARS_MAX ? '…' : '');
}

const omission = (count: number) => (count > 0 ? [`(${countOf(count, 'line')} omitted)`] : []);

/** The command, the end of its output, and its result. */
export function checkLines(check: CheckRecord, linesMax = ROWS_MAX): string[] {
  const { command, place, requirement, detail, attempts, output, fromMs, toMs } = check;
  const lines = output.trim() === '' ? [] : output.trimEnd().split('\n');
  const retries = attempts > 1 ? `, ${attempts} attempts` : '';
  return [
    `# ${formatTime(fromMs)} to ${formatTime(toMs)} ${place}, ${requirement}${retries}`,
    ...`$ ${command.trim()}`.split('\n', ROWS_MAX),
    ...omission(lines.length - linesMax),
    ...lines.slice(-linesMax),
    `# ${detail}`,
  ].map(cleanLine);
}

export const logLines = ({ lines, omitted }: TaskLog): string[] => [
  ...lines.map(({ atMs, text }) => `${formatTime(atMs).padStart(7)}  ${cleanLine(text)}`),
  ...omission(omitted),
];
