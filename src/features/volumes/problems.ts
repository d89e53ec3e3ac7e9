import type { FeatureProblems } from '../../health/problems/core/rule.ts';
import { colocatedMembers } from './core/cluster-rules.ts';
import { killedTasks } from './core/kill-rules.ts';
import { leftVolumes, unnamedVolumes, waitingReplicas } from './core/volume-rules.ts';

export const volumesProblems: FeatureProblems = {
  rules: {
    volume_waiting: waitingReplicas,
    volume_left: leftVolumes,
    volume_unnamed: unnamedVolumes,
    task_killed: killedTasks,
    cluster_colocated: colocatedMembers,
  },
};
