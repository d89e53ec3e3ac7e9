/** What the operator does in a step. Each step begins and ends with a working version of every service. */
import { backUp } from './backups.ts';
import { findService, SITES, type Store } from './names.ts';
import type { OperationContext } from './operator.ts';
import type { Step } from './step.ts';

export interface Operation {
  /** Runs before any fault, and returns the part that the faults meet. */
  prepare(context: OperationContext, step: Step): Promise<() => Promise<void>>;
}

function listBrokenSites({ service, broken }: Step) {
  const { sites } = findService(service);
  return SITES.filter((site) => sites.includes(site) && [site, 'everywhere'].includes(broken));
}

const OPERATIONS = {
  release: {
    async prepare({ operator }, step) {
      const next = await operator.prepareVersion(step.service, step.change);
      const deployment = {
        ...next,
        brokenAt: listBrokenSites(step),
        crashesLate: step.crash === 'late',
        action: step.action,
        canary: step.canary === 'none' ? undefined : step.canary,
      };
      return () => operator.deploy(deployment);
    },
  },
  restore: { prepare: (context, { service }) => backUp(context, service as Store) },
  /** Only the faults happen. */
  idle: { prepare: async () => async () => {} },
} satisfies Record<string, Operation>;

export type OperationName = keyof typeof OPERATIONS;
export const OPERATION_NAMES = Object.keys(OPERATIONS) as OperationName[];
export const findOperation = (name: OperationName): Operation => OPERATIONS[name];
