import type { FeatureProblems } from '../../health/problems/core/rule.ts';
import { failedRuns, lateRuns } from './core/run-rules.ts';

export const jobsProblems: FeatureProblems = {
  rules: { run_failed: failedRuns, run_late: lateRuns },
};
