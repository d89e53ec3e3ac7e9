/** Network policy: who may open a flow to whom (ADR 49). `model/policy-rules.ts` has the syntax of rules. */

export * from '../../model/policy/index.ts';
export * from './core/flaws.ts';
export * from './core/flow-history.ts';
export * from './core/flow-totals.ts';
export * from './core/suggest.ts';
