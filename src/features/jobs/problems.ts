import type { FeatureProblems } from '../../tools/health/problems/core/rule.js';
import { failedRuns, lateRuns } from './core/run-rules.js';

export const jobsProblems: FeatureProblems = {
  rules: { run_failed: failedRuns, run_late: lateRuns },
};
