import type { FeatureProblems } from '../../health/problems/core/rule.ts';
import { NETWORK_ROUTE_RULES } from './core/problem-rules.ts';
import { describeRoutes } from './core/route-health.ts';

export const routesProblems: FeatureProblems = {
  rules: NETWORK_ROUTE_RULES,
  overview(facts) {
    const networkRoutes = describeRoutes(facts);
    return networkRoutes.length > 0 ? { networkRoutes } : {};
  },
};
