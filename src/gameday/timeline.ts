/** The report's timeline: faults, the user's commands, anomalies and task logs on one time axis. */
import { type Block, type GanttRow, textOf } from '../health/page/index.ts';
import { describeResult, groupAnomalies } from './anomalies.ts';
import type {
  CheckRecord,
  FaultRecord,
  Recording,
  TaskLog,
  Window,
  WriteAudit,
} from './core/recording.ts';
import {
  affectedCell,
  checkLines,
  groupLostWrites,
  logLines,
  lostWriteLines,
  ROWS_MAX,
} from './findings.ts';
import type { ScenarioOutcome } from './outcome.ts';
import { listUnexplainedExits } from './replica-findings.ts';

/** A fault with more flaps is drawn as one span. */
const FLAPS_MAX = 50;
const PASSED_OUTPUT_LINES_MAX = 20;

const CHECK_RESULTS: Readonly<Record<CheckRecord['verdict'], string>> = {
  passed: 'passed',
  failed: 'FAILED',
  'not-run': 'NOT RUN',
  outlived: 'OUTLIVED ITS FAULT',
};

/** Anything before the start of the load is drawn at 0. */
export const spanOf = ({ fromMs, toMs }: Window) => ({
  from: Math.max(0, fromMs) / 1000,
  to: Math.max(0, toMs) / 1000,
});
const instantOf = ({ atMs }: { atMs: number }) => spanOf({ fromMs: atMs, toMs: atMs });

/** The periods in which a fault was in effect, in seconds. */
export function faultSpans({ fault: { flapMs }, fromMs, toMs }: FaultRecord) {
  const flaps = flapMs === undefined ? 0 : Math.ceil((toMs - fromMs) / flapMs / 2);
  if (flapMs === undefined || flaps < 1 || flaps > FLAPS_MAX) return [spanOf({ fromMs, toMs })];
  return Array.from({ length: flaps }, (_, i) => fromMs + 2 * i * flapMs).map((onMs) =>
    spanOf({ fromMs: onMs, toMs: Math.min(onMs + flapMs, toMs) }),
  );
}

function faultRow(record: FaultRecord, index: number): GanttRow {
  const { fault } = record;
  const cell = affectedCell(record);
  const text = (record.application ?? fault.affected) ? `affected ${textOf(cell)}` : '';
  return {
    tag: `fault ${index + 1}`,
    label: fault.text,
    result: { text, tone: typeof cell === 'string' ? undefined : cell.tone },
    tone: 'warning',
    spans: faultSpans(record),
    lines: [],
  };
}

/** A final read that ran is not a test that passed: its result is what it found. */
function finalReadRow(
  check: CheckRecord,
  { lost, acknowledged, inconclusive }: WriteAudit,
): GanttRow {
  const found = lost.length > 0 ? `lacks ${lost.length} of` : 'has all';
  return {
    ...checkRow(check),
    label: `${check.name} ${check.place}`,
    result:
      inconclusive === undefined
        ? {
            text: `${found} ${acknowledged} acknowledged writes`,
            tone: lost.length > 0 ? 'bad' : 'good',
          }
        : { text: 'inconclusive', tone: 'warning' },
    tone: 'muted',
  };
}

function checkRow(check: CheckRecord): GanttRow {
  const { kind, name, verdict, requirement } = check;
  const tone = verdict === 'passed' ? 'good' : 'bad';
  return {
    tag: kind,
    label: name.trim().replaceAll('\n', ' '),
    result: { text: `${CHECK_RESULTS[verdict]} (${requirement})`, tone },
    tone,
    spans: [spanOf(check)],
    lines: checkLines(check, verdict === 'passed' ? PASSED_OUTPUT_LINES_MAX : ROWS_MAX),
  };
}

const exitRows = (recording: Recording): GanttRow[] =>
  listUnexplainedExits(recording).map(({ task, all, log }) => ({
    tag: 'exit',
    label: task,
    result: { text: 'no fault caused it', tone: 'bad' },
    tone: 'bad',
    spans: all.slice(0, ROWS_MAX).map(instantOf),
    lines: log,
  }));

function lostWriteRows(recording: Recording): GanttRow[] {
  const count = recording.audit?.lost.length ?? 0;
  if (count === 0) return [];
  return [
    {
      tag: 'writes',
      label: 'acknowledged, but missing from the final read',
      result: { text: `${count} LOST`, tone: 'bad' },
      // Keeps the long list of values collapsed.
      tone: 'muted',
      spans: groupLostWrites(recording).map(spanOf),
      lines: lostWriteLines(recording),
    },
  ];
}

/** For each kind of anomaly, a row with its cases, and below it the operations that prove one of them. */
function anomalyRows(recording: Recording): GanttRow[][] {
  const lost = lostWriteRows(recording);
  const groups = groupAnomalies(recording).map(({ kind, all, title, metric, example }) => {
    const proof = example.evidence.map(
      (operation): GanttRow => ({
        tag: 'proof',
        label: `${operation.kind} ${operation.place}`,
        result: describeResult(example, operation),
        tone: operation.hasValue ? 'muted' : 'bad',
        spans: [spanOf({ fromMs: operation.startMs, toMs: operation.endMs })],
        lines: [],
      }),
    );
    const stride = Math.ceil(all.length / ROWS_MAX);
    const cases: GanttRow = {
      tag: 'anomaly',
      label: metric,
      result: { text: title, tone: 'bad' },
      tone: 'bad',
      spans: all.filter((_, i) => i % stride === 0).map(instantOf),
      lines: [],
    };
    // The list of lost writes is long, and would push their proof away from the fault.
    return [cases, ...proof, ...(kind === 'lost' ? lost : [])];
  });
  return groups.length > 0 ? groups : [lost];
}

const logRow = (log: TaskLog): GanttRow => ({
  tag: 'log',
  label: `${log.task} on ${log.node}`,
  result: log.state,
  tone: 'muted',
  spans: log.lines.map(instantOf),
  lines: logLines(log),
});

export function timelineBlocks({ recording, logs }: ScenarioOutcome): Block[] {
  const variables = recording.variables.map(
    (variable): GanttRow => ({
      tag: 'variable',
      label: variable.name,
      result: variable.task ?? variable.value,
      tone: 'muted',
      spans: [instantOf(variable)],
      lines: variable.task === undefined ? [] : [`{${variable.name}} = ${variable.value}`],
    }),
  );
  const anomalies = anomalyRows(recording);
  const others = [
    ...variables,
    ...recording.faults.map(faultRow),
    ...recording.checks.map((check) =>
      check.kind === 'read' && check.verdict === 'passed' && recording.audit
        ? finalReadRow(check, recording.audit)
        : checkRow(check),
    ),
    ...exitRows(recording),
  ];
  const events = [...others.map((row) => [row]), ...anomalies]
    .sort(([a], [b]) => (a?.spans[0]?.from ?? 0) - (b?.spans[0]?.from ?? 0))
    .flat();
  // Failures have their own limit, so that a long run cannot push them out.
  const failures = new Set([
    ...others.filter(({ tone }) => tone === 'bad').slice(0, ROWS_MAX),
    ...anomalies.flat(),
  ]);
  const shown = events.filter((row, i) => i < ROWS_MAX || failures.has(row));
  const rows = [...shown, ...logs.map(logRow)];
  if (rows.length === 0) return [];
  const end = rows
    .flatMap(({ spans }) => spans)
    .reduce((max, { to }) => Math.max(max, to), (recording.steps.at(-1)?.toMs ?? 0) / 1000);
  const title =
    shown.length < events.length
      ? `Timeline (${shown.length} of ${events.length} events)`
      : 'Timeline';
  return [{ kind: 'gantt', title, unit: 'seconds', end: Math.max(end, 1), rows }];
}
