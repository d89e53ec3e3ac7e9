import { addCount } from '../../base/collections.ts';
import { parseDurationMs } from '../../base/duration.ts';
import { parseComparison } from '../../cli/comparison.ts';
import { usage } from '../../cli/error.ts';
import type { Anomaly } from '../../lab/api/types.ts';
import { isUntested, listCounted } from './exposure.ts';
import {
  countedRequests,
  FAULT_END_MARGIN_MS,
  failures,
  latencyMs,
  outageMs,
  type RecordedChange,
  type Recording,
  type RequestSample,
  type StepRecord,
  successPercent,
  type Window,
} from './recording.ts';

const REASONS_MAX = 3;

export const formatMs = (ms: number) =>
  ms < 1000 ? `${Number(ms.toPrecision(3))}ms` : `${Number((ms / 1000).toFixed(2))}s`;
/** Rounded down, so that one failure never shows as 100%. */
export const formatShare = (value: number) => `${Math.floor(value * 100 + 1e-6) / 100}%`;

const UNITS = {
  percent: {
    example: '99.9%',
    format: formatShare,
    parse: (text: string) =>
      /^(100|\d?\d(\.\d+)?)%$/.test(text) ? Number.parseFloat(text) : undefined,
  },
  time: { example: '3s', format: formatMs, parse: parseDurationMs },
  count: {
    example: '0',
    format: String,
    parse: (text: string) => (/^\d+$/.test(text) ? Number(text) : undefined),
  },
};

type Metric = readonly [
  name: string,
  unit: keyof typeof UNITS,
  measure: (recording: Recording) => number | undefined,
];

const ofSamples = (name: 'requests' | 'writes'): Metric[] => {
  const of =
    (measure: (samples: readonly RequestSample[]) => number | undefined) =>
    (recording: Recording) =>
      recording[name].length === 0 ? undefined : measure(recording[name]);
  return [
    [`${name}.total`, 'count', (recording) => recording[name].length],
    [`${name}.failed`, 'count', of((samples) => failures(samples).length)],
    [`${name}.success`, 'percent', of(successPercent)],
    [`${name}.outage`, 'time', of(outageMs)],
    [`${name}.p50`, 'time', of((samples) => latencyMs(samples, 0.5))],
    [`${name}.p99`, 'time', of((samples) => latencyMs(samples, 0.99))],
  ];
};

const ofChanges = (name: RecordedChange['kind']): Metric => [
  name,
  'count',
  ({ changes }) => changes.filter(({ kind }) => kind === name).length,
];

const slowestToHeal = (steps: readonly StepRecord[]) =>
  steps
    .filter(({ healedMs }) => healedMs !== undefined)
    .sort((a, b) => Number(b.healedMs) - Number(a.healedMs))[0];

function lostWrites({ audit, changes, writes }: Recording): number | undefined {
  if (audit === undefined) return changes.filter(({ kind }) => kind === 'writes.lost').length;
  const hasAcknowledged = writes.some(({ error }) => error === undefined);
  return audit.inconclusive === undefined && hasAcknowledged ? audit.lost.length : undefined;
}

/** Counts the faults that are not known to have affected anything. Faults of agents have no count. */
function missedFaults(recording: Recording): number | undefined {
  const counts = listCounted(recording).flatMap(({ fault }) => fault.affected?.count ?? []);
  return counts.length === 0 ? undefined : counts.filter((count) => count === 0).length;
}

function untestedFaults(recording: Recording): number | undefined {
  const judged = listCounted(recording).filter(({ operations }) => operations !== undefined);
  if (judged.length === 0) return undefined;
  return judged.filter((one) => isUntested(recording, one)).length;
}

const ofMembers = (name: string, count: (recording: Recording) => number): Metric => [
  name,
  'count',
  (recording) => (recording.members.length === 0 ? undefined : count(recording)),
];

export const ANOMALY_METRICS: Readonly<Record<Anomaly['kind'], string>> = {
  lost: 'writes.lost',
  dirty: 'reads.dirty',
  stale: 'reads.stale',
  reappeared: 'writes.reappeared',
  diverged: 'replicas.diverged',
  duplicated: 'writes.duplicated',
  unexpected: 'reads.unexpected',
  rejected: 'writes.failed.stored',
};

/** Returns the kind of anomaly that a metric measures, if any. */
export function anomalyKindOf(metric: string): Anomaly['kind'] | undefined {
  if (metric === 'reads.staleness') return 'stale';
  return (Object.keys(ANOMALY_METRICS) as Anomaly['kind'][]).find(
    (kind) => ANOMALY_METRICS[kind] === metric,
  );
}

/** Returns nothing unless there were reads that could have shown such an anomaly. */
function listAnomalies({ audit, history, steps }: Recording, wanted: Anomaly['kind']) {
  const needsEarlyRead = wanted === 'stale' || wanted === 'reappeared' || wanted === 'dirty';
  const beforeMs = needsEarlyRead ? (steps.at(-1)?.toMs ?? 0) : Infinity;
  const hasRead = history.some(
    ({ kind, outcome, startMs }) => kind === 'read' && outcome === 'ok' && startMs < beforeMs,
  );
  const canCompare = audit?.finalPlaces?.length !== 1 && audit?.unreadable === undefined;
  if (!hasRead || (wanted === 'diverged' && !canCompare)) return undefined;
  if (wanted === 'rejected') return audit?.rejected;
  return audit?.anomalies?.filter(({ kind }) => kind === wanted);
}

const ofAnomalies = (kind: Anomaly['kind']): Metric => [
  ANOMALY_METRICS[kind],
  'count',
  (recording) => listAnomalies(recording, kind)?.length,
];

const longestStalenessMs = (recording: Recording) =>
  listAnomalies(recording, 'stale')?.reduce(
    (max, { stalenessMs = 0 }) => Math.max(max, stalenessMs),
    0,
  );

const METRICS: readonly Metric[] = [
  ['healed', 'time', ({ steps }) => slowestToHeal(steps)?.healedMs],
  ...ofSamples('requests'),
  ...ofSamples('writes'),
  ['writes.lost', 'count', lostWrites],
  ['writes.acknowledged', 'count', ({ writes }) => writes.length - failures(writes).length],
  ...(['reappeared', 'duplicated', 'diverged', 'unexpected', 'stale'] as const).map(ofAnomalies),
  ['reads.staleness', 'time', longestStalenessMs],
  ...(['dirty', 'rejected'] as const).map(ofAnomalies),
  ofMembers('members.missing', ({ members }) => members.filter(({ missing }) => missing).length),
  ofMembers('exits.unexplained', ({ exits }) => exits.filter(({ cause }) => !cause).length),
  ['faults.missed', 'count', missedFaults],
  ['faults.untested', 'count', untestedFaults],
  ...(['tasks.replaced', 'nodes.down', 'leader.changes'] as const).map(ofChanges),
];

export type Assertion = ReturnType<typeof parseAssertion>;

/** Maps a name to a percentage, milliseconds or a count. A value is absent if there was nothing to measure. */
export type Measurements = Readonly<Record<string, number | undefined>>;

export interface AssertionVerdict {
  readonly assertion: string;
  readonly measured: string;
  readonly passed: boolean;
  readonly reason?: string;
  /** Absent for an assertion about a metric. */
  readonly kind?: 'check' | 'fault';
  /** For the verdict of a check, its index in the recording's `checks`. */
  readonly check?: number;
}

const unitOf = (metric: string) => METRICS.find(([name]) => name === metric)?.[1];

/** @throws CliError */
export function parseAssertion(text: string) {
  const comparison = parseComparison(text);
  if (comparison === undefined)
    throw usage(
      `'${text}' is not an assertion: write for example 'safe', 'requests.success >= 99.9%' or 'healed within 3s'`,
    );
  const { name: metric, quantity } = comparison;
  const unit = unitOf(metric);
  if (unit === undefined)
    throw usage(`unknown metric '${metric}': use ${METRICS.map(([name]) => name).join(', ')}`);
  const limit = UNITS[unit].parse(quantity.replace(/ (?=\D)/, ''));
  if (limit === undefined)
    throw usage(`${metric} needs a value such as ${UNITS[unit].example}, not '${quantity}'`);
  return { text, metric, limit };
}

export function measureAssertion(
  recording: Recording,
  { fromMs, toMs }: Window = { fromMs: 0, toMs: Infinity },
): Measurements {
  const isInside = ({ atMs }: { atMs: number }) => atMs >= fromMs && atMs < toMs;
  const { audit } = recording;
  // What the last step has caused may show only in the final reads.
  const untilMs = toMs === recording.steps.at(-1)?.toMs ? Infinity : toMs;
  const anomalies = audit?.anomalies && {
    anomalies: audit.anomalies.filter(({ atMs }) => atMs >= fromMs && atMs < untilMs),
    rejected: audit.rejected?.filter(isInside) ?? [],
  };
  const inside = {
    ...recording,
    ...(audit && { audit: { ...audit, ...anomalies, lost: audit.lost.filter(isInside) } }),
    history: recording.history.filter(({ startMs }) => isInside({ atMs: startMs })),
    faults: recording.faults.filter((fault) => isInside({ atMs: fault.fromMs })),
    requests: countedRequests(recording).filter(isInside),
    writes: recording.writes.filter(isInside),
    changes: recording.changes.filter(isInside),
    exits: recording.exits.filter(({ atMs }) => atMs >= fromMs && atMs < untilMs),
    steps: recording.steps.filter((step) => isInside({ atMs: step.fromMs })),
  };
  return Object.fromEntries(METRICS.map(([name, , of]) => [name, of(inside)]));
}

/**
 * Measures a step, but ignores the successes from before and after its faults. They would dilute an outage, and let
 * `writes.acknowledged > 0` pass for an application that was down throughout.
 */
export function measureUnderFaults(
  recording: Recording,
  step: Window,
  faults: readonly Window[],
): Measurements {
  const whole = measureAssertion(recording, step);
  if (faults.length === 0) return whole;
  const fromMs = Math.min(...faults.map((fault) => fault.fromMs));
  const toMs = Math.max(...faults.map((fault) => fault.toMs)) - FAULT_END_MARGIN_MS;
  const counts = ({ atMs, tookMs, error }: RequestSample) =>
    error !== undefined || (atMs + tookMs >= fromMs && atMs < toMs);
  const [requests, writes] = [recording.requests.filter(counts), recording.writes.filter(counts)];
  const inside = writes.filter(({ atMs, tookMs }) => atMs >= fromMs && atMs + tookMs <= toMs);
  return {
    ...measureAssertion({ ...recording, requests, writes }, step),
    'writes.acknowledged': inside.length - failures(inside).length,
    'writes.lost': whole['writes.lost'],
  };
}

export function formatMeasurement(metric: string, value: number | undefined): string {
  if (value === undefined) return 'not measured';
  return value === Infinity ? 'never' : UNITS[unitOf(metric) ?? 'count'].format(value);
}

/** Names the reasons for which a step waited longest. */
function describeWaits({ text, waits }: StepRecord): string {
  const totals = new Map<string, number>();
  for (const wait of waits) addCount(totals, wait.text, wait.toMs - wait.fromMs);
  const longest = [...totals].sort(([, a], [, b]) => b - a).slice(0, REASONS_MAX);
  const reasons = longest.map(([reason, ms]) => `${formatMs(ms)}: ${reason}`);
  return `after '${text}' it waited ${reasons.join('; and ')}`;
}

/**
 * An assertion about something that was not measured fails. A failed one about `healed` has a `reason`: what the
 * slowest step waited for.
 *
 * @param steps The measurements were taken during these steps.
 */
export function evaluateAssertion(
  { text, metric, limit }: Assertion,
  measurements: Measurements,
  steps: readonly StepRecord[],
): AssertionVerdict {
  const value = measurements[metric];
  const passed = value !== undefined && parseComparison(text)?.compare(value, limit) === true;
  const slowest = metric === 'healed' && !passed ? slowestToHeal(steps) : undefined;
  return {
    assertion: text,
    measured: formatMeasurement(metric, value),
    passed,
    ...(slowest !== undefined && slowest.waits.length > 0 && { reason: describeWaits(slowest) }),
  };
}
