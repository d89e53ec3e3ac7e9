import type { FeatureProblems } from '../../tools/health/problems/core/rule.js';
import {
  conflictingAddresses,
  describeAddresses,
  loneHolders,
  splitAddresses,
  unheldAddresses,
  unservedAddresses,
} from './core/address-rules.js';

export const floatingProblems: FeatureProblems = {
  rules: {
    address_conflict: conflictingAddresses,
    address_unheld: unheldAddresses,
    address_unserved: unservedAddresses,
    address_split: splitAddresses,
    address_no_standby: loneHolders,
  },
  overview(facts) {
    const addresses = describeAddresses(facts);
    return addresses.length > 0 ? { addresses } : {};
  },
};
