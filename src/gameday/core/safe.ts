/** The assertion `safe`, which stands for everything that no correct application does. */
import { type Assertion, parseAssertion } from './assertions.ts';
import type { Recording } from './recording.ts';

export const SAFE = 'safe';

export type Expectation = Assertion & { readonly isOfSafe?: true };

/** What a scenario can observe. */
export interface Evidence {
  readonly testsApplication: boolean;
  readonly writes?: {
    readonly hasRepeatedReads: boolean;
    readonly readsReplicas: boolean;
    /** The scenario says which failures are rejections. Any other may be a client's own timeout. */
    readonly knowsRejections: boolean;
  };
}

/**
 * Stale reads and values that reappear are left out, because an asynchronous replica shows both.
 *
 * @param own The scenario's other assertions. Each replaces the limit of its metric.
 */
export function expandSafe(
  { testsApplication, writes }: Evidence,
  own: readonly Assertion[],
): Expectation[] {
  const applies = {
    'writes.lost': writes !== undefined || !testsApplication,
    'reads.dirty': writes?.hasRepeatedReads,
    'writes.failed.stored': writes?.knowsRejections,
    'writes.duplicated': writes !== undefined,
    'reads.unexpected': writes !== undefined,
    'members.missing': true,
    'exits.unexplained': true,
    'replicas.diverged': writes?.hasRepeatedReads && writes.readsReplicas,
    'faults.untested': testsApplication,
    'faults.missed': !testsApplication,
  };
  return Object.entries(applies)
    .filter(([name, isApplicable]) => isApplicable && !own.some(({ metric }) => metric === name))
    .map(([name]) => ({ ...parseAssertion(`${name} == 0`), isOfSafe: true }));
}

/**
 * Whether a part of `safe` fails if its metric was not measured. The others had nothing to measure, as in a run without
 * faults or with one readable replica, or would repeat why `writes.lost` failed.
 */
export function needsMeasurement(metric: string, { audit }: Recording): boolean {
  if (metric === 'writes.lost') return true;
  if (audit === undefined || audit.inconclusive !== undefined) return false;
  return metric === 'reads.dirty' || (metric === 'replicas.diverged' && !!audit.unreadable);
}
