export type { ProbedService } from './core/task-probes.ts';
export * from './io/floating-addresses.ts';
export { type ProbeSource, TaskProber } from './io/task-prober.ts';
