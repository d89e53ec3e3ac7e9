// Runs one test file from a modified copy of the sources.
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { root } from '../setup.mjs';
import { readTap } from '../tap-output.mjs';
import { measureCpu } from '../test-cpu.mjs';
import { copyArguments } from '../test-loader/tree.mjs';
import { cancelOnAbort, haltIfStopping, supervise } from '../test-processes.mjs';
import { buildTestPath } from '../tool-paths.mjs';

/** A test in an endless loop cannot handle SIGTERM, so it gets less time to clean up than a lab. */
export const TEARDOWN_SECONDS = 5;

/** The latest run of each file. @type {Map<string, Promise<unknown>>} */
const latestRuns = new Map();

/**
 * @typedef {object} Options
 * @property {string} tree
 * @property {{ cpuSeconds: number, wallSeconds: number }} limits
 * @property {string[]} [nodeFlags]
 * @property {Record<string, string>} [env]
 *
 * @typedef {object} Run
 * @property {'passed' | 'failed' | 'timeout'} outcome
 * @property {string} failure
 * @property {number} cpuSeconds
 * @property {number} wallSeconds
 */

/**
 * Runs a file with the seeds of `npm test`, until its first failure. Two runs of one file would share its temporary
 * directory, so they take turns.
 *
 * @param {string} file
 * @param {Options} options
 * @returns {Promise<Run>}
 */
export function runTest(file, options) {
  const run = (latestRuns.get(file) ?? Promise.resolve()).then(() => start(file, options));
  latestRuns.set(file, run);
  return run;
}

/** @param {string} file @param {Options} options @returns {Promise<Run>} */
async function start(file, { tree, limits, nodeFlags = [], env }) {
  await haltIfStopping();
  const startMs = performance.now();
  const { NODE_EXTRA_CA_CERTS: _certificates, ...inherited } = process.env;
  const node = [process.execPath, ...nodeFlags, ...copyArguments(join(root, file), { tree })];
  // A limit on CPU time ends an endless loop early, and a busy machine does not trigger it.
  const script = `ulimit -c 0; ulimit -t ${Math.ceil(limits.cpuSeconds)}; exec "$@"`;
  const child = spawn('sh', ['-c', script, 'sh', ...node], {
    cwd: root,
    env: {
      ...inherited,
      PATH: buildTestPath(),
      SHOAL_ACME_DIRECTORY: 'none',
      SHOAL_TEST_SEEDS: 'sample',
      TAP_BAIL: '1',
      TAP_TIMEOUT: '0',
      ...env,
    },
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  cancelOnAbort(child, AbortSignal.timeout(Math.ceil(limits.wallSeconds * 1000)), TEARDOWN_SECONDS);
  const finishMeasuring = measureCpu(child.pid ?? -1);
  /** @type {string[]} */
  const lines = [];
  createInterface({ input: child.stdout }).on('line', (line) => lines.push(line));
  const status = await supervise(child);
  const wallSeconds = (performance.now() - startMs) / 1000;
  const { failures, isComplete } = readTap(lines);
  const isTimeout = child.killed || status === 'SIGKILL' || status === 'SIGXCPU';
  return {
    outcome: isTimeout ? 'timeout' : status === 0 && isComplete ? 'passed' : 'failed',
    failure: failures[0]?.trim() ?? `exit ${status}`,
    cpuSeconds: finishMeasuring(lines) ?? wallSeconds,
    wallSeconds,
  };
}
