import type { FeatureProblems } from '../../tools/health/problems/core/rule.js';
import { unpinnedVolumes, waitingReplicas } from './core/volume-rules.js';

export const volumesProblems: FeatureProblems = {
  rules: { volume_waiting: waitingReplicas, volume_unpinned: unpinnedVolumes },
};
