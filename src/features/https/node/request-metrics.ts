import type { Metrics } from '../../../base/io/metrics.ts';
import { declareMetrics } from '../../../health/metrics/node/declare.ts';
import { LATENCY_BOUNDS_MS } from '../../../health/problems/wire/node-report.ts';
import type { ProxyRequests } from './proxy-requests.ts';

/** Only nodes with a task of the proxy have samples. */
export function addRequestMetrics(metrics: Metrics, own: () => ProxyRequests | undefined): void {
  const { counter, gauge } = declareMetrics(metrics, own);
  counter(
    'shoal_http_requests_total{service,class}',
    "Requests through this node's HTTP proxy, by the class of their status. A request is unanswered if its client gave up.",
    ({ counters }) =>
      [...counters].flatMap(([service, { total }]) =>
        Object.entries(total.counts).map((count) => [service, ...count] as const),
      ),
  );
  gauge(
    'shoal_http_stalled_requests{service}',
    "Requests in this node's HTTP proxy that have waited 10 s for a service that answers nothing.",
    ({ counters, stalls }) =>
      Array.from(counters.keys(), (service) => [service, stalls.get(service) ?? 0]),
  );
  metrics.add({
    name: 'shoal_http_request_duration_seconds',
    help: "Time from a request to the end of its answer in this node's HTTP proxy, without WebSockets.",
    kind: 'histogram',
    labelNames: ['service'],
    read: () =>
      [...(own()?.counters ?? [])].map(([service, { total }]) => ({
        labels: { service },
        buckets: total.latency.map(
          (count, at) => [(LATENCY_BOUNDS_MS[at] ?? Infinity) / 1000, count] as const,
        ),
        value: total.latencySumMs / 1000,
      })),
  });
}
