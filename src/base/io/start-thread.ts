import { Worker, type WorkerOptions } from 'node:worker_threads';
import { setV8Flags } from './memory-settings.ts';
import { builtProgram } from './package-root.ts';

/** Starts a thread of a node. Its launcher is CommonJS, which spares the thread Node's loader of ES modules (ADR 25). */
export function startThread(name: string, options: WorkerOptions): Worker {
  setV8Flags('default');
  return new Worker(builtProgram(`${name}-launcher.cjs`), options);
}
