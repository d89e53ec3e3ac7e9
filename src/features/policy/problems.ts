import type { FeatureProblems } from '../../health/problems/core/rule.ts';
import { POLICY_RULES } from './core/problem-rules.ts';

export const policyProblems: FeatureProblems = { rules: POLICY_RULES };
