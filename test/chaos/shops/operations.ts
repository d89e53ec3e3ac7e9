/** What the operator does in a step. Each step begins and ends with a working version of every service. */
import { findService, SITES } from './names.js';
import type { Operator } from './operator.js';
import type { Step } from './step.js';

export interface Operation {
  /** Runs before any fault, and returns the part that the faults meet. */
  prepare(operator: Operator, step: Step): Promise<() => Promise<void>>;
}

function listBrokenSites({ service, broken }: Step) {
  const { sites } = findService(service);
  return SITES.filter((site) => sites.includes(site) && [site, 'everywhere'].includes(broken));
}

const OPERATIONS = {
  release: {
    async prepare(operator, step) {
      const next = await operator.prepareVersion(step.service, step.change === 'image');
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
  /** Only the faults happen. */
  idle: { prepare: async () => async () => {} },
} satisfies Record<string, Operation>;

export type OperationName = keyof typeof OPERATIONS;
export const OPERATION_NAMES = Object.keys(OPERATIONS) as OperationName[];
export const findOperation = (name: OperationName): Operation => OPERATIONS[name];
