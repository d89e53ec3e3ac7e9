import type { FeatureProblems } from '../../health/problems/core/rule.ts';
import { unpinnedVolumes, waitingReplicas } from './core/volume-rules.ts';

export const volumesProblems: FeatureProblems = {
  rules: { volume_waiting: waitingReplicas, volume_unpinned: unpinnedVolumes },
};
