import type { FeatureProblems } from '../../tools/health/problems/core/rule.js';
import { ADDRESS_RULES, describeAddresses } from './core/address-rules.js';

export const floatingProblems: FeatureProblems = {
  rules: ADDRESS_RULES,
  overview(facts) {
    const addresses = describeAddresses(facts);
    return addresses.length > 0 ? { addresses } : {};
  },
};
