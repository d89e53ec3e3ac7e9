/** A game day's report as a page, for HTML and Markdown, and as JSON. */

import type { FaultNode } from '../faults/core/selectors.ts';
import type { Block, Cell, Page, Table, Tone } from '../health/page/index.ts';
import { anomalyTable } from './anomalies.ts';
import {
  formatMeasurement,
  formatMs,
  type Measurements,
  measureAssertion,
} from './core/assertions.ts';
import { countedRequests, failures, type Recording, type RequestSample } from './core/recording.ts';
import { findSplitBrains } from './core/split-brain.ts';
import {
  CONTROL_PLANE_NOTE,
  describeAudit,
  describeHint,
  describeLimits,
  faultTable,
  formatTime,
  hasPassed,
  listFailures,
  lostWriteTable,
  operationTable,
  REPLAY_TITLE,
  ROWS_MAX,
  type RunEnd,
  resultCell,
  summarizeRun,
} from './findings.ts';
import { chartLanes } from './lanes.ts';
import type { ScenarioOutcome } from './outcome.ts';
import { listLoads, plotBlocks, seriesOf } from './plots.ts';
import {
  describeMissing,
  describeSplitBrain,
  exitTable,
  listUnexplainedExits,
} from './replica-findings.ts';
import { timelineBlocks } from './timeline.ts';

const notices = (tone: Tone, texts: readonly string[]) =>
  texts.slice(0, ROWS_MAX).map((text): Block => ({ kind: 'text', tone, text }));

/** Lists steps, waits and changes by the clock of the plots. */
function eventRows({ steps, changes }: Recording): Cell[][] {
  const events = steps.flatMap(({ text, startMs, bands, waits, healedMs }) => {
    if (healedMs === undefined) return [];
    const endMs = waits[0]?.fromMs ?? Math.max(startMs, ...bands.map(({ toMs }) => toMs));
    const healed: [number, Cell] = [
      endMs + healedMs,
      `tasks and nodes back after ${formatMs(healedMs)}`,
    ];
    return [
      [startMs, { text: `start: ${text}`, tone: 'warning' }],
      [endMs, { text: `end: ${text}`, tone: 'warning' }],
      ...waits.map(({ fromMs, toMs, text }) => [
        fromMs,
        `waited ${formatMs(toMs - fromMs)}: ${text}`,
      ]),
      ...(healedMs === Infinity ? [] : [healed]),
    ] as [number, Cell][];
  });
  return [...events, ...changes.map(({ atMs, text }): [number, Cell] => [atMs, text])]
    .sort(([a], [b]) => a - b)
    .map(([atMs, cell]) => [formatTime(atMs), cell]);
}

function failureRows(
  { recording, writesTo }: ScenarioOutcome,
  nodes: readonly FaultNode[],
): string[][] {
  const names = new Map(nodes.map(({ id, name }) => [id, name]));
  const whereOf = ({ task, node }: RequestSample) => task ?? names.get(node) ?? '-';
  const counted = new Set(failures(countedRequests(recording)));
  const rows = new Map<string, { cells: string[]; count: number }>();
  const add = (...cells: string[]) =>
    rows.getOrInsertComputed(cells.join('\0'), () => ({ cells, count: 0 })).count++;
  for (const sample of failures(recording.requests))
    add(
      counted.has(sample) ? 'request' : 'request to a rebooting node (not counted)',
      whereOf(sample),
      sample.error ?? '',
    );
  for (const { error = '', ...sample } of failures(recording.writes))
    if (writesTo === 'application') add('write', whereOf(sample), error);
    else add('Shoal control-plane write', nodes.find(({ isSelf }) => isSelf)?.name ?? '-', error);
  return [...rows.values()]
    .sort((a, b) => b.count - a.count)
    .map(({ cells, count }) => [...cells, String(count)]);
}

function table(
  title: string | undefined,
  header: readonly string[],
  rows: readonly (readonly Cell[])[],
): Block[] {
  if (rows.length === 0) return [];
  const more: Block[] =
    rows.length > ROWS_MAX
      ? [{ kind: 'text', text: `${rows.length - ROWS_MAX} more rows are not shown.` }]
      : [];
  return [
    { kind: 'table', ...(title && { title }), header, rows: rows.slice(0, ROWS_MAX) },
    ...more,
  ];
}

/** Maps the headings of a table to metrics. */
type Columns = Readonly<Record<string, string>>;

/** The share of an application's successful writes is left out: it rises when a second primary accepts them. */
function summaryColumns(outcome: ScenarioOutcome): Columns {
  const ofLoads = listLoads(outcome).flatMap(({ kind, name }) => {
    if (kind === 'writes' && outcome.writesTo === 'application') return [];
    return [
      [`Successful ${name}`, `${kind}.success`],
      ...(kind === 'requests'
        ? [
            ['Longest outage', 'requests.outage'],
            ['Latency, p99', 'requests.p99'],
          ]
        : []),
    ];
  });
  // The metric knows nothing of the application's own state, such as a second primary.
  return { ...Object.fromEntries(ofLoads), 'Tasks and nodes back after': 'healed' };
}

const LOAD = {
  Sent: 'total',
  Failed: 'failed',
  Successful: 'success',
  'Longest outage': 'outage',
  'Latency, median': 'p50',
  'Latency, p99': 'p99',
};

const swarmColumns = ({ writesTo }: ScenarioOutcome): Columns => ({
  ...(writesTo === 'control-plane' && { 'Lost Shoal control-plane writes': 'writes.lost' }),
  'Replaced tasks': 'tasks.replaced',
  'Nodes that went down': 'nodes.down',
  'Swarm leader changes': 'leader.changes',
});

function cellOf(metric: string, values: Measurements): string {
  return values[metric] === undefined ? '–' : formatMeasurement(metric, values[metric]);
}

const cellsOf = (columns: Columns, values: Measurements, prefix = '') =>
  Object.values(columns).map((name) => cellOf(prefix + name, values));

function describeLoad({ scenario, url, requestsTo, writesTo }: ScenarioOutcome): string {
  const { load } = scenario;
  const what = {
    url: `requests per second to ${url}`,
    'built-in': `requests per second to Shoal's own test service at ${url}`,
    command: 'commands per second',
    none: undefined,
  }[requestsTo];
  return [
    what && `Load: ${load.rate} ${what}, with a timeout of ${formatMs(load.timeoutMs)}.`,
    writesTo === 'control-plane' && CONTROL_PLANE_NOTE,
  ]
    .filter(Boolean)
    .join(' ');
}

const paragraphs = (...texts: readonly string[]) =>
  texts.filter(Boolean).map((text): Block => ({ kind: 'text', text }));

/** @param verdict The report's first line, which is not repeated. */
function leadBlocks(
  outcome: ScenarioOutcome,
  nodes: readonly FaultNode[],
  verdict: string,
): Block[] {
  const { scenario, recording } = outcome;
  const lanes = chartLanes(outcome, nodes);
  return [
    { kind: 'heading', text: scenario.name },
    ...paragraphs(scenario.description),
    ...(lanes ? [lanes] : []),
    ...notices('bad', [
      ...describeSplitBrain(recording),
      ...listFailures(outcome).filter((text) => !verdict.includes(`${scenario.name}: ${text}`)),
    ]),
    ...notices('warning', [
      ...describeHint(outcome),
      ...describeMissing(recording),
      ...listUnexplainedExits(recording).map(({ text }) => text),
    ]),
    ...paragraphs(describeLoad(outcome), ...describeAudit(recording)),
  ];
}

function findingBlocks(outcome: ScenarioOutcome): Block[] {
  const { recording, verdicts, warnings } = outcome;
  return [
    ...notices('warning', [...warnings, ...describeLimits(recording)]),
    ...table(
      'Assertions and checks',
      ['Assertion', 'Measured', 'Result'],
      verdicts.map(({ assertion, measured, passed }) => [assertion, measured, resultCell(passed)]),
    ),
    ...tablesOf(recording, exitTable, anomalyTable),
  ];
}

const tablesOf = (recording: Recording, ...kinds: ((recording: Recording) => Table)[]) =>
  kinds.map((of) => of(recording)).flatMap(({ title, header, rows }) => table(title, header, rows));

const replayBlocks = ({ replay }: ScenarioOutcome): Block[] =>
  replay === undefined
    ? []
    : [{ kind: 'log', title: REPLAY_TITLE, unit: '', lines: replay.trimEnd().split('\n') }];

function measurementBlocks(outcome: ScenarioOutcome, nodes: readonly FaultNode[]): Block[] {
  const { recording, measurements } = outcome;
  if (recording.steps.length === 0) return [];
  const summary = summaryColumns(outcome);
  const swarm = swarmColumns(outcome);
  return [
    ...table('Events', ['Time', 'Event'], eventRows(recording)),
    ...table(
      'Steps',
      ['Start', 'Step', ...Object.keys(summary)],
      recording.steps.map((step) => [
        formatTime(step.startMs),
        step.text,
        ...cellsOf(summary, measureAssertion(recording, step)),
      ]),
    ),
    ...table(
      outcome.writesTo === 'application'
        ? 'Load, in which a write that a standby rejects counts as failed'
        : 'Load',
      ['Load', ...Object.keys(LOAD)],
      listLoads(outcome).map(({ kind, name }) => [
        name,
        ...cellsOf(LOAD, measurements, `${kind}.`),
      ]),
    ),
    ...table(
      'Errors that the load got',
      ['Failed', 'Where', 'Error', 'Count'],
      failureRows(outcome, nodes),
    ),
    ...table('The swarm', Object.keys(swarm), [cellsOf(swarm, measurements)]),
  ];
}

function overviewTable(outcomes: readonly ScenarioOutcome[], { notRun = [] }: RunEnd): Block[] {
  if (outcomes.length + notRun.length < 2) return [];
  const headings = [...new Set(outcomes.flatMap((one) => Object.keys(summaryColumns(one))))];
  const rows = outcomes.map((one) => [
    one.scenario.name,
    resultCell(hasPassed(one)),
    ...headings.map((heading) => cellOf(summaryColumns(one)[heading] ?? '', one.measurements)),
  ]);
  const skipped = notRun.map((name) => [name, 'not run', ...headings.map(() => '–')]);
  return table(undefined, ['Scenario', 'Result', ...headings], [...rows, ...skipped]);
}

export function reportPage(
  outcomes: readonly ScenarioOutcome[],
  nodes: readonly FaultNode[],
  subtitle: string,
  end: RunEnd = {},
): Page {
  const { passed, text } = summarizeRun(outcomes, end);
  const sections = outcomes.flatMap((outcome): Block[] => [
    ...leadBlocks(outcome, nodes, text),
    ...findingBlocks(outcome),
    ...replayBlocks(outcome),
    ...timelineBlocks(outcome),
    ...plotBlocks(outcome),
    ...tablesOf(outcome.recording, faultTable, operationTable, lostWriteTable),
    ...measurementBlocks(outcome, nodes),
  ]);
  return {
    title: 'Game day',
    subtitle,
    blocks: [
      ...notices(passed ? 'good' : 'bad', [text]),
      ...overviewTable(outcomes, end),
      ...sections,
    ],
  };
}

export function reportJson(outcome: ScenarioOutcome) {
  const { scenario, recording, ...rest } = outcome;
  const { steps, changes, faults, checks, variables, audit, members, exits } = recording;
  return {
    name: scenario.name,
    passed: hasPassed(outcome),
    ...rest,
    steps,
    changes,
    faults,
    checks,
    variables,
    audit,
    members,
    exits,
    splitBrains: findSplitBrains(recording),
    timeline: seriesOf(recording),
  };
}
