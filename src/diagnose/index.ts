/** Messages and conclusions of `shoal doctor`, `shoal trace` and `shoal capture`. `agent/diagnose` gathers the facts. */
export * from './core/host-rules.js';
export { type Examined, type PairFinding, pairFindings } from './core/pair-rules.js';
export { explainTrace, type TraceStep, type Witness } from './core/trace.js';
export * from './wire/capture.js';
export * from './wire/doctor.js';
export * from './wire/trace.js';
