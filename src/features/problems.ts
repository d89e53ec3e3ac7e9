import { withFeatureRules } from '../health/problems/core/problem-rules.ts';
import type { FeatureProblems } from '../health/problems/core/rule.ts';
import { alertsProblems } from './alerts/problems.ts';
import { backupProblems } from './backup/problems.ts';
import { exposureProblems } from './exposure/problems.ts';
import { fleetsProblems } from './fleets/problems.ts';
import { floatingProblems } from './floating/problems.ts';
import { httpsProblems } from './https/problems.ts';
import { jobsProblems } from './jobs/problems.ts';
import { policyProblems } from './policy/problems.ts';
import { routesProblems } from './routes/problems.ts';
import { volumesProblems } from './volumes/problems.ts';

/** The features with rules of their own. The rules run in the order of their codes, not of this list. */
const FEATURE_PROBLEMS: readonly FeatureProblems[] = [
  httpsProblems,
  volumesProblems,
  alertsProblems,
  backupProblems,
  jobsProblems,
  floatingProblems,
  policyProblems,
  routesProblems,
  exposureProblems,
  fleetsProblems,
];

export const { findProblems, buildOverview } = withFeatureRules(FEATURE_PROBLEMS);
