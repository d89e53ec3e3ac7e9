// Runs a set of test files: the checks first, then the queue, then the retries of failed labs.
import { randomUUID } from 'node:crypto';
import { basename, join, resolve } from 'node:path';
import { schedule } from './schedule.mjs';
import { root } from './setup.mjs';
import { hasSample, isComplete, kindOf, toJobs } from './suites.mjs';
import { addToTally } from './tally.mjs';
import { recordCost, SAMPLE_SUFFIX } from './test-costs.mjs';
import { reportCoverage, startCoverage } from './test-coverage.mjs';
import { runFile } from './test-file.mjs';
import { bundlePackages } from './test-loader/packages.mjs';
import { copyArguments, writeTree } from './test-loader/tree.mjs';
import { haltIfStopping, stopChildrenOnSignal } from './test-processes.mjs';
import { printSummary } from './test-summary.mjs';
import { buildTestPath } from './tool-paths.mjs';

const TIMEOUT_SECONDS = 900;
/** One file of this directory compiles all native code and reruns its test files. */
const SANITIZERS = { directory: 'test/sanitizers/', timeoutSeconds: 1800 };
/** Labs share the CPUs, which can make one fail. More failed labs than this in one run are no accident. */
const REPEATS_MAX = 2;

/**
 * @typedef {object} Options
 * @property {number} [jobs] Files that run at the same time.
 * @property {number} [timeoutSeconds] Of one file; 0: none.
 * @property {Record<string, string>} [env]
 * @property {boolean} [isVerbose] Prints the whole output, not only failures.
 * @property {boolean} [mayRepeatLabs] Runs a failed lab once more, alone.
 * @property {boolean} [isSample] Runs simulations with fewer seeds.
 * @property {boolean} [isRanked] Starts the files in the given order, instead of longest first.
 * @property {readonly string[]} [checks] These files run first. If one fails, no other runs.
 * @property {import('./test-deadline.mjs').Deadline | undefined} [deadline]
 * @property {readonly string[]} [mandatory] The deadline does not apply to these files, nor to checks and retries.
 * @property {(result: Result) => void} [onResult] Called after each attempt.
 * @property {boolean} [recordsCosts] Records the cost of each file that ran completely and passed.
 * @property {boolean} [measuresCoverage]
 * @property {readonly Machine[]} [machines] Every file runs on each of them, instead of this one.
 *
 * @typedef {object} Machine
 * @property {string} name
 * @property {(command: string[], env: Record<string, string>) => string[]} wrap Returns the command line that runs a command there.
 *
 * @typedef {import('./test-summary.mjs').Result} Result
 */

/**
 * Ends with a summary line, `N passed, N failed`.
 *
 * @param {readonly string[]} files
 * @param {Options} options
 * @returns {Promise<number>} Exit code.
 */
export const runTests = async (files, options) => printSummary(await runFiles(files, options));

/**
 * @param {readonly string[]} files
 * @param {Options} options
 * @returns {Promise<import('./test-summary.mjs').Outcome>}
 */
export async function runFiles(files, options) {
  stopChildrenOnSignal();
  const { deadline, checks = [], mandatory = [], isRanked } = options;
  const attempt = await prepareAttempts(files, options);
  /** @type {Result[]} */
  const results = [];
  /** The positions in `results` of the files to retry. @type {number[]} */
  const repeats = [];
  /** @param {string} file */
  const deadlineFor = (file) =>
    checks.includes(file) || mandatory.includes(file) ? undefined : deadline;
  /** @param {readonly string[]} some */
  const runQueue = async (some) => {
    const jobs = toJobs(some, options);
    for (const machine of options.machines ?? [undefined]) {
      /** @type {(file: string, isLowPriority: boolean) => Promise<void>} */
      const run = async (file, isLowPriority) => {
        const result = await attempt(file, machine, isLowPriority, deadlineFor(file)?.signal);
        if (result === undefined) return;
        const isFailedLab = result.failed > 0 && kindOf(file) === 'lab';
        if (options.mayRepeatLabs && isFailedLab && repeats.length < REPEATS_MAX) {
          repeats.push(results.length);
          deadline?.reserve(jobs.find((job) => job.file === file)?.wallSeconds ?? 0);
        }
        results.push(result);
      };
      await schedule(jobs, options.jobs, run, {
        isRanked,
        mayStart: (job) => deadlineFor(job.file)?.hasRoomFor(job.wallSeconds) ?? true,
      });
    }
  };

  await runQueue(files.filter((file) => checks.includes(file)));
  const rest = files.filter((file) => !checks.includes(file));
  if (rest.length > 0 && results.some(({ failed }) => failed > 0))
    return {
      results,
      deferred: [],
      notes: [`files not run, because a check failed: ${rest.length}`],
    };
  await runQueue(rest);
  for (const position of repeats) {
    const first = /** @type {Result} */ (results[position]);
    process.stdout.write(`repeating ${first.name} alone\n`);
    addToTally([{ retry: `${first.name}: ${first.failure}` }]);
    const second = /** @type {Result} */ (await attempt(first.name));
    results[position] = { ...second, earlierFailure: first.failure };
  }
  return {
    results,
    deferred: deadline ? rest.filter((file) => !results.some(({ name }) => name === file)) : [],
    notes: options.measuresCoverage ? reportCoverage() : [],
  };
}

/**
 * Writes the JavaScript that tests load, and returns the function that runs a file once.
 *
 * @param {readonly string[]} files
 * @param {Options} options
 */
async function prepareAttempts(files, options) {
  await bundlePackages();
  const hasCopies = files.some((file) => resolve(root, file).startsWith(join(root, 'test/')));
  const copies = hasCopies ? await writeTree() : new Set();
  const coverageEnv = options.measuresCoverage && startCoverage();
  const PATH = buildTestPath();
  /** @type {(file: string, machine?: Machine, isLowPriority?: boolean, signal?: AbortSignal) => Promise<Result | undefined>} */
  return async (file, machine, isLowPriority = false, signal = undefined) => {
    await haltIfStopping();
    const path = resolve(root, file);
    // V8 counts no blocks in code from its cache.
    const loader = copies.has(path) ? copyArguments(path, { usesCodeCache: !coverageEnv }) : [path];
    const command = [process.execPath, ...loader];
    const logs = join(
      root,
      '.shoal/failed',
      `${basename(file, '.test.ts')}-${randomUUID().slice(0, 8)}`,
    );
    const timeoutSeconds =
      options.timeoutSeconds ??
      (file.startsWith(SANITIZERS.directory) ? SANITIZERS.timeoutSeconds : TIMEOUT_SECONDS);
    const env = {
      TAP_TIMEOUT: String(timeoutSeconds),
      SHOAL_TEST_LOGS: logs,
      SHOAL_TEST_SEEDS: options.isSample ? 'sample' : 'all',
      // Agents run from the bundle, so counting would only slow a lab down.
      ...(kindOf(file) !== 'lab' && coverageEnv),
      ...options.env,
    };
    const name = machine === undefined ? file : `${file} on ${machine.name}`;
    const result = await runFile(name, machine?.wrap(command, env) ?? command, {
      logs,
      timeoutSeconds,
      env: { PATH, ...env },
      isVerbose: options.isVerbose,
      isLowPriority,
      signal,
    });
    if (result === undefined) return undefined;
    addToTally([{ result }]);
    if (options.recordsCosts) recordIfComplete(result, options.isSample);
    options.onResult?.(result);
    return result;
  };
}

/** A file that failed or skipped tests would look cheaper than it is. @param {Result} result */
function recordIfComplete(result, isSample = false) {
  const { name, wallSeconds, cpuSeconds } = result;
  if (isComplete(result) && cpuSeconds !== undefined)
    recordCost(isSample && hasSample(name) ? name + SAMPLE_SUFFIX : name, {
      wallSeconds,
      cpuSeconds,
    });
}
