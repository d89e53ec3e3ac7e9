/** The rules of network policy, and the flows that they apply to. Diagnostics and faults use them too (ADR 49). */

export * from './check.ts';
export * from './edges.ts';
export * from './flows.ts';
export * from './identity.ts';
export * from './policy.ts';
