import type { FeatureProblems } from '../../tools/health/problems/core/rule.js';
import { POLICY_RULES } from './core/problem-rules.js';

export const policyProblems: FeatureProblems = { rules: POLICY_RULES };
