import { existsSync } from 'node:fs';
import { Worker, type WorkerOptions } from 'node:worker_threads';
import { setV8Flags } from './memory-settings.js';

/**
 * Starts a thread of a node. A bundled `NAME.js` has a CommonJS twin, which spares the thread Node's loader of ES modules
 * (ADR 25).
 */
export function startThread(program: URL, options: WorkerOptions): Worker {
  const twin = new URL(program.href.replace(/\.js$/, '-launcher.cjs'));
  setV8Flags('default');
  return new Worker(existsSync(twin) ? twin : program, options);
}
