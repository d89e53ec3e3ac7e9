import { readLabel } from '../../../model/labels.ts';
import type { Labels } from '../../../model/swarm-model.ts';
import { type BalanceConfig, DEFAULT_BALANCE } from './config.ts';

export function balanceOfLabels(labels: Labels): BalanceConfig {
  const method = readLabel('shoal.balance', labels);
  const hasAffinity = readLabel('shoal.affinity', labels) !== 'none';
  const isOff = readLabel('shoal.outlier', labels) === 'off';
  // If each task has its own clients, response times may differ because of their requests.
  const slowFactor = hasAffinity || method === 'sh' ? 0 : DEFAULT_BALANCE.outlier.slowFactor;
  return {
    method,
    weights: readLabel('shoal.balance.weights', labels) ?? DEFAULT_BALANCE.weights,
    affinityMs: hasAffinity ? readLabel('shoal.affinity.lifetime', labels) : 0,
    preferLocal: readLabel('shoal.locality', labels) === 'prefer-local',
    overflowAt: readLabel('shoal.locality.overflow', labels),
    slowStartMs: readLabel('shoal.slow-start', labels),
    outlier: {
      failures: isOff ? 0 : readLabel('shoal.outlier.failures', labels),
      ejectionMs: readLabel('shoal.outlier.ejection', labels),
      ceiling: readLabel('shoal.outlier.ceiling', labels),
      slowFactor: isOff ? 0 : (readLabel('shoal.outlier.slow', labels) ?? slowFactor),
    },
  };
}
