/** The one list of problems, and the overview of a swarm (ADR 47). `health/problems/node` gathers the facts. */

export * from '../../model/problem-codes.ts';
export { GrowthWatch } from './core/counter-watch.ts';
export { disambiguateNodeNames } from './core/duplicate-names.ts';
export type * from './core/facts.ts';
export { foldFleetRepeats } from './core/fleet-repeats.ts';
export * from './core/host-limits.ts';
export { listUnreachedServices, reportOutcomes } from './core/outcome-report.ts';
export * from './core/overview.ts';
export type { FirstSeen } from './core/problems.ts';
export { REQUEST_COLUMNS } from './core/requests.ts';
export * from './core/site-states.ts';
export * from './core/words.ts';
export * from './wire/node-report.ts';
export type * from './wire/overview.ts';
