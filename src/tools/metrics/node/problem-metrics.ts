import type { Metrics } from '../../../base/io/metrics.js';
import type { ProblemList } from '../../health/problems/index.js';

/** The labels name no object, so the number of series is bounded by the table of codes. */
export function addProblemMetrics(metrics: Metrics, list: () => ProblemList | undefined): void {
  metrics.add({
    name: 'shoal_problems',
    help: "Problems by code and severity: the swarm's on a manager, otherwise those that this node knows.",
    kind: 'gauge',
    labelNames: ['scope', 'code', 'severity'],
    read() {
      const { problems = [], scope = 'node' } = list() ?? {};
      const samples = new Map<string, { labels: Record<string, string>; value: number }>();
      for (const { code, severity } of problems) {
        const key = `${code} ${severity}`;
        const value = (samples.get(key)?.value ?? 0) + 1;
        samples.set(key, { labels: { scope, code, severity }, value });
      }
      return samples.values();
    },
  });
  metrics.add({
    name: 'shoal_problems_unanswered_nodes',
    help: 'Nodes that did not answer, so that their own problems are missing from shoal_problems.',
    kind: 'gauge',
    labelNames: ['scope'],
    read() {
      const { scope, unanswered = [] } = list() ?? {};
      return scope === undefined ? [] : [{ labels: { scope }, value: unanswered.length }];
    },
  });
}
