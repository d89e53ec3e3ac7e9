/** Runs the tasks that managers assign to this node, through the runtimes in `host` and `engine`. */
export { chooseRuntime } from './core/choose-runtime.js';
export * from './core/overdue-tracker.js';
export * from './core/probes.js';
export * from './core/readiness.js';
export * from './core/readiness-texts.js';
export type {
  KnownTask,
  LogRange,
  LogRecord,
  PreparedTask,
  Runtime,
  RuntimeDescription,
  RuntimeEvent,
  RuntimeTask,
} from './core/runtime.js';
export { RuntimeError, rejected } from './core/runtime-error.js';
export { type ChecksReady, TaskChecks } from './core/task-checks.js';
export type { DataCheck, EndpointState, PublishedTask } from './core/task-input.js';
export * from './engine/index.js';
export { CGROUP_PARENT, findOomEvents, openHostRuntime, readCgroupLayout } from './host/index.js';
export { gracePeriodMs, stopForShutdown } from './io/shutdown.js';
export { type ReadinessWatch, type TaskNetworks, TaskWorker, WORKER_CONFIG } from './io/worker.js';
