import type { FeatureProblems } from '../../tools/health/problems/core/rule.js';
import { NETWORK_ROUTE_RULES } from './core/problem-rules.js';
import { describeRoutes } from './core/route-health.js';

export const routesProblems: FeatureProblems = {
  rules: NETWORK_ROUTE_RULES,
  overview(facts) {
    const networkRoutes = describeRoutes(facts);
    return networkRoutes.length > 0 ? { networkRoutes } : {};
  },
};
