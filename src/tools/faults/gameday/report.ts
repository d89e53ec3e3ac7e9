/** A game day's report as a page, for HTML and Markdown, and as JSON. */

import { entryOf } from '../../../base/collections.js';
import type { Block, Cell, Page, Tone } from '../../page/index.js';
import {
  formatMeasurement,
  formatMs,
  type Measurements,
  measureAssertion,
} from '../core/assertions.js';
import { countedRequests, failures, type Recording } from '../core/recording.js';
import type { FaultNode } from '../core/selectors.js';
import { anomalyTable } from './anomalies.js';
import {
  CONTROL_PLANE_NOTE,
  describeAudit,
  describeLimits,
  faultTable,
  formatTime,
  hasPassed,
  listFailures,
  lostWriteTable,
  operationTable,
  ROWS_MAX,
  type RunEnd,
  resultCell,
  summarizeRun,
} from './findings.js';
import type { ScenarioOutcome } from './outcome.js';
import { listLoads, plotBlocks, seriesOf } from './plots.js';
import { timelineBlocks } from './timeline.js';

const notices = (tone: Tone, texts: readonly string[]) =>
  texts.slice(0, ROWS_MAX).map((text): Block => ({ kind: 'text', tone, text }));

/** Lists steps, waits and changes by the clock of the plots. */
function eventRows({ steps, changes }: Recording): Cell[][] {
  const events = steps.flatMap(({ text, startMs, bands, waits, healedMs }) => {
    if (healedMs === undefined) return [];
    const endMs = waits[0]?.fromMs ?? Math.max(startMs, ...bands.map(({ toMs }) => toMs));
    const healed: [number, Cell] = [
      endMs + healedMs,
      { text: `healed after ${formatMs(healedMs)}`, tone: 'good' },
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
  const counted = new Set(failures(countedRequests(recording)));
  const rows = new Map<string, { cells: string[]; count: number }>();
  const add = (...cells: string[]) =>
    entryOf(rows, cells.join('\0'), () => ({ cells, count: 0 })).count++;
  for (const sample of failures(recording.requests))
    add(
      counted.has(sample) ? 'request' : 'request to a rebooting node (not counted)',
      names.get(sample.node) ?? '-',
      sample.error ?? '',
    );
  for (const { node, error = '' } of failures(recording.writes))
    if (writesTo === 'application') add('write', names.get(node) ?? '-', error);
    else add('Shoal control-plane write', nodes.find(({ isSelf }) => isSelf)?.name ?? '-', error);
  return [...rows.values()]
    .sort((a, b) => b.count - a.count)
    .map(({ cells, count }) => [...cells, String(count)]);
}

function table(header: readonly string[], rows: readonly (readonly Cell[])[]): Block[] {
  if (rows.length === 0) return [];
  const more: Block[] =
    rows.length > ROWS_MAX
      ? [{ kind: 'text', text: `${rows.length - ROWS_MAX} more rows are not shown.` }]
      : [];
  return [{ kind: 'table', header, rows: rows.slice(0, ROWS_MAX) }, ...more];
}

/** Maps the headings of a table to metrics. */
type Columns = Readonly<Record<string, string>>;

function summaryColumns(outcome: ScenarioOutcome): Columns {
  const ofLoads = listLoads(outcome).flatMap(({ kind, name }) => [
    [`Successful ${name}`, `${kind}.success`],
    ...(kind === 'requests'
      ? [
          ['Longest outage', 'requests.outage'],
          ['Latency, p99', 'requests.p99'],
        ]
      : []),
  ]);
  return { ...Object.fromEntries(ofLoads), 'Healed after': 'healed' };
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

function describeScenario({ scenario, url, requestsTo, writesTo }: ScenarioOutcome): string {
  const { description, load } = scenario;
  const what = {
    url: `requests per second to ${url}`,
    'built-in': `requests per second to Shoal's own test service at ${url}`,
    command: 'commands per second',
    none: undefined,
  }[requestsTo];
  return [
    description,
    what && `Load: ${load.rate} ${what}, with a timeout of ${formatMs(load.timeoutMs)}.`,
    writesTo === 'control-plane' && CONTROL_PLANE_NOTE,
  ]
    .filter(Boolean)
    .join(' ');
}

function findingBlocks(outcome: ScenarioOutcome): Block[] {
  const { recording, verdicts, warnings } = outcome;
  return [
    ...notices('warning', [...warnings, ...describeLimits(recording)]),
    ...table(
      ['Assertion', 'Measured', 'Result'],
      verdicts.map(({ assertion, measured, passed }) => [assertion, measured, resultCell(passed)]),
    ),
    ...describeAudit(recording).map((text): Block => ({ kind: 'text', text })),
    ...[lostWriteTable, anomalyTable, faultTable, operationTable]
      .map((of) => of(recording))
      .flatMap(({ header, rows }) => table(header, rows)),
  ];
}

function measurementBlocks(outcome: ScenarioOutcome, nodes: readonly FaultNode[]): Block[] {
  const { recording, measurements } = outcome;
  if (recording.steps.length === 0) return [];
  const summary = summaryColumns(outcome);
  const swarm = swarmColumns(outcome);
  return [
    ...table(['Time', 'Event'], eventRows(recording)),
    ...table(
      ['Start', 'Step', ...Object.keys(summary)],
      recording.steps.map((step) => [
        formatTime(step.startMs),
        step.text,
        ...cellsOf(summary, measureAssertion(recording, step)),
      ]),
    ),
    ...table(
      ['Load', ...Object.keys(LOAD)],
      listLoads(outcome).map(({ kind, name }) => [
        name,
        ...cellsOf(LOAD, measurements, `${kind}.`),
      ]),
    ),
    ...table(['Failed', 'Node', 'Error', 'Count'], failureRows(outcome, nodes)),
    ...table(Object.keys(swarm), [cellsOf(swarm, measurements)]),
  ];
}

function overviewTable(outcomes: readonly ScenarioOutcome[], { notRun = [] }: RunEnd): Block[] {
  const headings = [...new Set(outcomes.flatMap((one) => Object.keys(summaryColumns(one))))];
  const rows = outcomes.map((one) => [
    one.scenario.name,
    resultCell(hasPassed(one)),
    ...headings.map((heading) => cellOf(summaryColumns(one)[heading] ?? '', one.measurements)),
  ]);
  const skipped = notRun.map((name) => [name, 'not run', ...headings.map(() => '–')]);
  return table(['Scenario', 'Result', ...headings], [...rows, ...skipped]);
}

export function reportPage(
  outcomes: readonly ScenarioOutcome[],
  nodes: readonly FaultNode[],
  subtitle: string,
  end: RunEnd = {},
): Page {
  const { passed, text } = summarizeRun(outcomes, end);
  const sections = outcomes.flatMap((outcome): Block[] => [
    { kind: 'heading', text: outcome.scenario.name },
    { kind: 'text', text: describeScenario(outcome) },
    ...notices('bad', listFailures(outcome)),
    ...findingBlocks(outcome),
    ...plotBlocks(outcome),
    ...timelineBlocks(outcome),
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
  const { steps, changes, faults, checks, variables, audit } = recording;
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
    timeline: seriesOf(recording),
  };
}
