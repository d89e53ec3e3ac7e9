/** Network policy: who may open a flow to whom (ADR 49). `base/policy-rules.ts` has the syntax of rules. */

export * from './core/check.js';
export * from './core/identity.js';
export * from './core/policy.js';
export * from './core/reach.js';
