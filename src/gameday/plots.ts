/** Success and latency of the load over time. */
import type { Block } from '../health/page/index.ts';
import {
  countedRequests,
  latencyMs,
  type Recording,
  type RequestSample,
  successPercent,
} from './core/recording.ts';
import type { ScenarioOutcome } from './outcome.ts';
import { faultSpans, spanOf } from './timeline.ts';

const POINTS_MAX = 600;
const INTERVAL_MS_MIN = 500;

/** Returns the loads that ran. Their names tell Shoal's own traffic from the application's. */
export function listLoads({ requestsTo, writesTo }: ScenarioOutcome) {
  const requests = requestsTo === 'built-in' ? "requests to Shoal's test service" : 'requests';
  const writes = writesTo === 'control-plane' ? 'Shoal control-plane writes' : 'writes';
  return [
    ...(requestsTo === 'none' ? [] : [{ kind: 'requests', name: requests } as const]),
    ...(writesTo === 'none' ? [] : [{ kind: 'writes', name: writes } as const]),
  ];
}

/** Success and latency of the samples that began in each interval. A write stands until the next one. */
export function seriesOf(recording: Recording) {
  const endMs = recording.steps.at(-1)?.toMs ?? 0;
  const intervalMs = INTERVAL_MS_MIN * Math.max(1, Math.ceil(endMs / POINTS_MAX / INTERVAL_MS_MIN));
  const seconds = Array.from(
    { length: Math.ceil(endMs / intervalMs) },
    (_, i) => (i * intervalMs) / 1000,
  );
  const series = (samples: readonly RequestSample[], lastsUntilNext: boolean) => {
    const intervals = seconds.map((): RequestSample[] => []);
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

/**
 * Requests and writes have separate plots, because two lines at 100 % would hide each other. The application's writes
 * get no plot of their success: replicas reject writes by design, so the share would rise during a split brain.
 */
export function plotBlocks(outcome: ScenarioOutcome): Block[] {
  const { recording } = outcome;
  const { seconds, ...series } = seriesOf(recording);
  if (seconds.length < 2) return [];
  const bands = [
    ...recording.faults.flatMap((fault, index) =>
      faultSpans(fault).map((span, i) => ({ ...span, label: i === 0 ? String(index + 1) : '' })),
    ),
    ...recording.checks
      .filter(({ kind }) => kind === 'run')
      .map((run) => ({ ...spanOf(run), label: 'run' })),
  ];
  // A point stands in the middle of its interval: at the start, an effect would be drawn before its fault.
  const x = seconds.map((start) => start + Number(seconds[1]) / 2);
  const plot = (title: string, unit: string, lines: Record<string, (number | null)[]>): Block => ({
    kind: 'plot',
    title,
    unit,
    xLabel: 'seconds',
    x,
    bands,
    ...(unit === '%' ? { yMax: 100 } : { isLogarithmic: true }),
    series: Object.entries(lines).map(([name, values]) => ({ name, values })),
  });
  return listLoads(outcome).flatMap(({ kind, name }) => [
    ...(kind === 'writes' && outcome.writesTo === 'application'
      ? []
      : [plot(`Successful ${name}`, '%', { [kind]: series[kind].success })]),
    plot(`Latency of ${name}`, 'ms', { median: series[kind].p50, p99: series[kind].p99 }),
  ]);
}
