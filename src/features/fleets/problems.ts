import type { FeatureProblems } from '../../tools/health/problems/core/rule.js';
import { absentSites, describeFleets, orphanedSites } from './core/site-rules.js';

export const fleetsProblems: FeatureProblems = {
  rules: { site_absent: absentSites, site_orphaned: orphanedSites },
  overview: describeFleets,
};
