import type { FeatureProblems } from '../../health/problems/core/rule.ts';
import { absentSites, describeFleets, orphanedSites } from './core/site-rules.ts';

export const fleetsProblems: FeatureProblems = {
  rules: { site_absent: absentSites, site_orphaned: orphanedSites },
  overview: describeFleets,
};
