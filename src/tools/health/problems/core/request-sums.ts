import { addCounts, groupBy } from '../../../../base/collections.js';
import {
  LATENCY_BOUNDS_MS,
  RECENT_REQUESTS_MS,
  type ServiceRequests,
} from '../wire/node-report.js';
import type { RequestOverview } from '../wire/overview.js';
import type { Facts } from './facts.js';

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
