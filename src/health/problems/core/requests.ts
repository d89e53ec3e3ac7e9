import { addCounts, groupBy } from '../../../base/collections.ts';
import {
  LATENCY_BOUNDS_MS,
  RECENT_REQUESTS_MS,
  type ServiceRequests,
} from '../wire/node-report.ts';
import type { RequestOverview } from '../wire/overview.ts';
import type { Facts } from './facts.ts';

/** Returns the recent requests through all proxies, by the name of their service. */
export function sumRequests({ nodes }: Pick<Facts, 'nodes'>): Map<string, RequestOverview> {
  const all = nodes.flatMap(({ report }) => report?.requests ?? []);
  const sums = new Map<string, RequestOverview>();
  for (const [service, parts] of groupBy(all, (one) => one.service)) {
    const { counts, denied, stalled, latency } = parts.reduce(addRequests);
    const perSecond = (1000 * sum(Object.values(counts))) / RECENT_REQUESTS_MS;
    const quantiles = sum(latency) > 0 && {
      p50Ms: estimateQuantileMs(latency, 0.5),
      p99Ms: estimateQuantileMs(latency, 0.99),
    };
    sums.set(service, { counts, denied, stalled, perSecond, ...quantiles });
  }
  return sums;
}

const sum = (counts: readonly number[]) => counts.reduce((a, b) => a + b, 0);

const addRequests = (a: ServiceRequests, b: ServiceRequests): ServiceRequests => ({
  service: a.service,
  counts: addCounts(a.counts, b.counts),
  denied: a.denied + b.denied,
  stalled: a.stalled + b.stalled,
  latency: a.latency.map((count, index) => count + (b.latency[index] ?? 0)),
});

/** Interpolates within a bucket, as Prometheus's `histogram_quantile` does. The last bucket gives its lower bound. */
function estimateQuantileMs(latency: readonly number[], share: number): number {
  let rank = share * sum(latency);
  let lowerMs = 0;
  for (const [index, upperMs] of LATENCY_BOUNDS_MS.entries()) {
    const count = latency[index] ?? 0;
    if (rank <= count) return lowerMs + ((upperMs - lowerMs) * rank) / count;
    rank -= count;
    lowerMs = upperMs;
  }
  return lowerMs;
}

interface RequestColumn {
  readonly title: string;
  cell(requests: RequestOverview): { readonly text: string; readonly tone?: 'bad' };
}

/** A request that has stalled is not in the counts yet, and is shown as one without an answer. */
function shareColumn(title: string, key: keyof RequestOverview['counts']): RequestColumn {
  const cell = ({ counts, stalled }: RequestOverview) => {
    const count = counts[key] + (key === 'unanswered' ? stalled : 0);
    const percent = (100 * count) / Object.values(counts).reduce((a, b) => a + b, stalled);
    if (count === 0) return { text: '0' };
    const text = percent < 1 ? '<1%' : `${Math.round(percent)}%`;
    return key === '5xx' || key === 'unanswered' ? ({ text, tone: 'bad' } as const) : { text };
  };
  return { title, cell };
}

const round = (value: number) => value.toFixed(value > 0 && value < 9.95 ? 1 : 0);

function formatLatency(ms: number | undefined): string {
  if (ms === undefined) return '-';
  return ms < 999.5 ? `${round(ms)}ms` : `${round(ms / 1000)}s`;
}

/** `shoal top` and the page show a service's requests in these columns. */
export const REQUEST_COLUMNS: readonly RequestColumn[] = [
  { title: 'Req/s', cell: ({ perSecond }) => ({ text: round(perSecond) }) },
  ...(['2xx', '3xx', '4xx', '5xx'] as const).map((key) => shareColumn(key, key)),
  shareColumn('No answer', 'unanswered'),
  { title: 'p50', cell: ({ p50Ms }) => ({ text: formatLatency(p50Ms) }) },
  { title: 'p99', cell: ({ p99Ms }) => ({ text: formatLatency(p99Ms) }) },
];
