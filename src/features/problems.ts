import type { FeatureProblems } from '../tools/health/problems/core/rule.js';
import { alertsProblems } from './alerts/problems.js';
import { backupProblems } from './backup/problems.js';
import { exposureProblems } from './exposure/problems.js';
import { fleetsProblems } from './fleets/problems.js';
import { floatingProblems } from './floating/problems.js';
import { httpsProblems } from './https/problems.js';
import { jobsProblems } from './jobs/problems.js';
import { policyProblems } from './policy/problems.js';
import { routesProblems } from './routes/problems.js';
import { volumesProblems } from './volumes/problems.js';

/** The features with rules of their own. The rules run in the order of their codes, not of this list. */
export const FEATURE_PROBLEMS: readonly FeatureProblems[] = [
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
