import type { FeatureProblems } from '../../health/problems/core/rule.ts';
import { ADDRESS_RULES, describeAddresses } from './core/address-rules.ts';

export const floatingProblems: FeatureProblems = {
  rules: ADDRESS_RULES,
  overview(facts) {
    const addresses = describeAddresses(facts);
    return addresses.length > 0 ? { addresses } : {};
  },
};
