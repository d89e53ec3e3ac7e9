/** Network policy: who may open a flow to whom (ADR 49). `model/policy-rules.ts` has the syntax of rules. */

export * from './core/check.ts';
export * from './core/flaws.ts';
export * from './core/flow-history.ts';
export * from './core/flow-totals.ts';
export * from './core/flows.ts';
export * from './core/identity.ts';
export * from './core/policy.ts';
export * from './core/suggest.ts';
export * from './wire/flows.ts';
