import type { PolicyUpdate } from '../dataplane/overlay/index.js';
import type { AppliedChange } from './rows.js';

/** Returns `undefined` if no identity or policy has changed. @param changes At most one of each row. */
export function readPolicyUpdate(changes: readonly AppliedChange[]): PolicyUpdate | undefined {
  const identities = changes.filter((change) => change.table === 'identities');
  const policies = changes.filter((change) => change.table === 'policies');
  if (identities.length + policies.length === 0) return undefined;
  return {
    identitiesRemoved: identities.flatMap(({ row, before }) => (row ? [] : (before ?? []))),
    policiesRemoved: policies.flatMap(({ row, before }) => (row ? [] : (before ?? []))),
    identitiesSet: identities.flatMap(({ row }) => row ?? []),
    policiesSet: policies.flatMap(({ row }) => row ?? []),
  };
}
