import type { FeatureProblems } from '../../tools/health/problems/core/rule.js';
import {
  auditedFlows,
  deniedFlows,
  ineffectivePolicies,
  unenforcedPolicies,
} from './core/problem-rules.js';

export const policyProblems: FeatureProblems = {
  rules: {
    policy_unenforced: unenforcedPolicies,
    policy_ineffective: ineffectivePolicies,
    policy_audit: auditedFlows,
    policy_denied: deniedFlows,
  },
};
