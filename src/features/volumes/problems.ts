import type { FeatureProblems } from '../../tools/health/problems/core/rule.js';
import { waitingReplicas, unpinnedVolumes } from './core/volume-rules.js';

export const volumesProblems: FeatureProblems = {
  rules: { volume_waiting: waitingReplicas, volume_unpinned: unpinnedVolumes,  },
};
