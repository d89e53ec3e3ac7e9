/** Network policy: who may open a flow to whom (ADR 49). `model/policy-rules.ts` has the syntax of rules. */

export * from './core/check.js';
export * from './core/flaws.js';
export * from './core/flow-history.js';
export * from './core/flow-totals.js';
export * from './core/flows.js';
export * from './core/identity.js';
export * from './core/policy.js';
export * from './core/suggest.js';
export * from './wire/flows.js';
