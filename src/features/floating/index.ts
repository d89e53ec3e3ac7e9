export type { ProbedService } from './core/task-probes.js';
export * from './io/floating-addresses.js';
export { type ProbeSource, TaskProber } from './io/task-prober.js';
