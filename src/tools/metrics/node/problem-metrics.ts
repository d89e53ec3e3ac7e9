import { groupBy } from '../../../base/collections.js';
import type { Metrics } from '../../../base/io/metrics.js';
import type { ProblemList } from '../../health/problems/index.js';
import { declareMetrics } from './declare.js';

/** The labels name no object, so the number of series is bounded by the table of codes. */
export function addProblemMetrics(metrics: Metrics, list: () => ProblemList | undefined): void {
  const { gauge } = declareMetrics(metrics, list);
  gauge(
    'shoal_problems{scope,code,severity}',
    "Problems by code and severity: the swarm's on a manager, otherwise those that this node knows.",
    ({ problems, scope }) => {
      const groups = groupBy(problems, ({ code, severity }) => `${code} ${severity}`);
      return [...groups.values()].map((same) => [
        scope,
        same[0].code,
        same[0].severity,
        same.length,
      ]);
    },
  );
  gauge(
    'shoal_problems_unanswered_nodes{scope}',
    'Nodes that did not answer, so that their own problems are missing from shoal_problems.',
    ({ scope, unanswered = [] }) => [[scope, unanswered.length]],
  );
}
