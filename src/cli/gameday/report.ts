import { entryOf } from '../../base/collections.js';
import type { FaultNode } from '../../fault/index.js';
import type { Block, Cell, Page } from '../../observe/index.js';
import { formatMeasurement, formatMs, measure } from './assertions.js';
import {
  countedRequests,
  failures,
  latencyMs,
  type Recording,
  type Sample,
  successPercent,
} from './recording.js';
import type { Outcome } from './scenario-run.js';

const POINTS_MAX = 600;
const INTERVAL_MS_MIN = 500;
const ROWS_MAX = 200;

export const hasPassed = ({ stoppedBy, verdicts }: Outcome) =>
  stoppedBy === undefined && verdicts.every(({ passed }) => passed);

const resultCell = (passed: boolean): Cell =>
  passed ? { text: 'passed', tone: 'good' } : { text: 'FAILED', tone: 'bad' };
const formatTime = (ms: number) => `${(ms / 1000).toFixed(1)}s`;

/** Success and latency of the samples that began in each interval. A write stands until the next one. */
function timelineOf(recording: Recording) {
  const endMs = recording.steps.at(-1)?.toMs ?? 0;
  const intervalMs = INTERVAL_MS_MIN * Math.max(1, Math.ceil(endMs / POINTS_MAX / INTERVAL_MS_MIN));
  const seconds = Array.from(
    { length: Math.ceil(endMs / intervalMs) },
    (_, i) => (i * intervalMs) / 1000,
  );
  const series = (samples: readonly Sample[], lastsUntilNext: boolean) => {
    const intervals = seconds.map((): Sample[] => []);
    for (const sample of samples) intervals[Math.floor(sample.atMs / intervalMs)]?.push(sample);
    if (lastsUntilNext)
      for (const [i, one] of intervals.entries())
        if (one.length === 0) one.push(...(intervals[i - 1]?.slice(-1) ?? []));
    return {
      success: intervals.map((one) => successPercent(one) ?? null),
      p50: intervals.map((one) => latencyMs(one, 0.5) ?? null),
      p99: intervals.map((one) => latencyMs(one, 0.99) ?? null),
    };
  };
  return {
    seconds,
    requests: series(countedRequests(recording), false),
    writes: series(recording.writes, true),
  };
}

function plotsOf(recording: Recording): Block[] {
  const { seconds, requests, writes } = timelineOf(recording);
  if (seconds.length === 0) return [];
  const bands = recording.steps
    .flatMap((step) => step.bands)
    .map(({ fromMs, toMs, label }) => ({ from: fromMs / 1000, to: toMs / 1000, label }));
  const plot = { kind: 'plot', xLabel: 'seconds', x: seconds, bands, isWide: true } as const;
  return [
    {
      ...plot,
      title: 'Success rate',
      unit: '%',
      series: [
        { name: 'requests', values: requests.success },
        { name: 'writes', values: writes.success },
      ],
    },
    {
      ...plot,
      title: 'Latency',
      unit: 'ms',
      isLogarithmic: true,
      series: [
        { name: 'requests p50', values: requests.p50 },
        { name: 'writes', values: writes.p99 },
        { name: 'requests p99', values: requests.p99 },
      ],
    },
  ];
}

function failureRows(recording: Recording, nodes: readonly FaultNode[]): string[][] {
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
  for (const { error = '' } of failures(recording.writes))
    add('write', nodes.find(({ isSelf }) => isSelf)?.name ?? '-', error);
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

const SUMMARY = ['requests.success', 'requests.outage', 'requests.p99', 'writes.success', 'healed'];
const summaryOf = (values: Outcome['measurements']) =>
  SUMMARY.map((name) => (values[name] === undefined ? '-' : formatMeasurement(name, values[name])));

function blocksOf(
  { scenario, url, recording, measurements, verdicts, stoppedBy }: Outcome,
  nodes: readonly FaultNode[],
): Block[] {
  const { name, description, load } = scenario;
  return [
    { kind: 'heading', text: name },
    {
      kind: 'text',
      text: `${description} Load: ${load.rate} requests per second to ${url}, with a timeout of ${formatMs(load.timeoutMs)}.`.trim(),
    },
    ...(stoppedBy === undefined
      ? []
      : [{ kind: 'text', tone: 'bad', text: `Stopped: ${stoppedBy}` } as const]),
    ...table(
      ['Assertion', 'Measured', 'Result'],
      verdicts.map(({ assertion, measured, passed }) => [assertion, measured, resultCell(passed)]),
    ),
    ...plotsOf(recording),
    ...table(
      ['Time', 'Step', ...SUMMARY],
      recording.steps.map((step) => [
        formatTime(step.fromMs),
        step.text,
        ...summaryOf(measure(recording, step)),
      ]),
    ),
    ...table(
      ['Time', 'Observed'],
      recording.changes.map(({ atMs, text }) => [formatTime(atMs), text]),
    ),
    ...table(['Failed', 'Node', 'Error', 'Count'], failureRows(recording, nodes)),
    {
      kind: 'facts',
      facts: Object.entries(measurements).map(([metric, value]) => [
        metric,
        formatMeasurement(metric, value),
      ]),
    },
  ];
}

export function reportPage(
  outcomes: readonly Outcome[],
  nodes: readonly FaultNode[],
  subtitle: string,
): Page {
  const rows = outcomes.map((one) => [
    one.scenario.name,
    resultCell(hasPassed(one)),
    ...summaryOf(one.measurements),
  ]);
  return {
    title: 'Game day',
    subtitle,
    blocks: [
      ...table(['Scenario', 'Result', ...SUMMARY], rows),
      ...outcomes.flatMap((one) => blocksOf(one, nodes)),
    ],
  };
}

export function reportJson(outcome: Outcome) {
  const { scenario, recording, ...rest } = outcome;
  const { steps, changes } = recording;
  return {
    name: scenario.name,
    passed: hasPassed(outcome),
    ...rest,
    steps,
    changes,
    timeline: timelineOf(recording),
  };
}
