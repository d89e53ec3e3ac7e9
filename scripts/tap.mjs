// Runs test files, each in a process of its own, and summarizes their TAP output.
import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { existsSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { basename, join, relative, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { schedule } from './schedule.mjs';
import { root } from './setup.mjs';
import { ALLOWED_SKIPS, hasSample, kindOf, toJobs } from './suites.mjs';
import { addToTally } from './tally.mjs';
import { readTap } from './tap-output.mjs';
import { recordCost, SAMPLE_SUFFIX } from './test-costs.mjs';
import { reportCoverage, startCoverage } from './test-coverage.mjs';
import { measureCpu } from './test-cpu.mjs';
import { bundlePackages } from './test-loader/packages.mjs';
import { copyArguments, withSourcePaths, writeTree } from './test-loader/tree.mjs';
import {
  haltIfStopping,
  lowerPriority,
  stopChildrenOnSignal,
  supervise,
  TEARDOWN_SECONDS,
} from './test-processes.mjs';
import { printSummary } from './test-summary.mjs';
import { buildTestPath } from './tool-paths.mjs';

const LOADER = new URL('./test-loader/typescript.mjs', import.meta.url).href;
const TIMEOUT_SECONDS = 900;
/** One file of this directory compiles all native code and reruns its test files. */
const SANITIZERS = { directory: 'test/sanitizers/', timeoutSeconds: 1800 };
/** Labs share processors, and may fail by that. More failed labs than these in one run are no accident. */
const REPEATS_MAX = 2;
const LOG_LINES_MAX = 25;
const LINE_LENGTH_MAX = 400;

/**
 * @typedef {object} Options
 * @property {number} [jobs] Files that run at the same time.
 * @property {number} [timeoutSeconds] Of one file; 0: none.
 * @property {Record<string, string>} [env]
 * @property {boolean} [isVerbose] Prints the whole output, not only failures.
 * @property {boolean} [mayRepeatLabs] Runs a failed lab once more, alone.
 * @property {boolean} [isSample] Runs simulations with fewer seeds.
 * @property {boolean} [recordsCosts] Records the cost of each file that ran completely and passed.
 * @property {boolean} [measuresCoverage]
 * @property {readonly string[]} [notes] Lines for the summary.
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
export async function runTests(files, options) {
  stopChildrenOnSignal();
  await bundlePackages();
  const hasCopies = files.some((file) => resolve(root, file).startsWith(join(root, 'test/')));
  const copies = hasCopies ? await writeTree() : new Set();
  const coverageEnv = options.measuresCoverage && startCoverage();
  const PATH = buildTestPath();
  /** @param {string} file @param {Machine} [machine] */
  const run = async (file, machine, isLowPriority = false) => {
    await haltIfStopping();
    const path = resolve(root, file);
    // V8 counts no blocks in code from its cache.
    const loader = copies.has(path)
      ? copyArguments(path, { usesCodeCache: !coverageEnv })
      : [`--import=${LOADER}`, path];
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
    const argv = machine?.wrap(command, env) ?? command;
    const result = await runFile(name, argv, logs, {
      ...options,
      timeoutSeconds,
      isLowPriority,
      env: { PATH, ...env },
    });
    if (options.recordsCosts) recordIfComplete(result, options.isSample);
    return result;
  };
  /** @type {Result[]} */
  const results = [];
  for (const machine of options.machines ?? [undefined])
    await schedule(
      toJobs(files, options),
      options.jobs,
      async (file, isLowPriority) => void results.push(await run(file, machine, isLowPriority)),
    );
  for (const first of options.mayRepeatLabs ? chooseRepeats(results) : []) {
    process.stdout.write(`repeating ${first.name} alone\n`);
    results[results.indexOf(first)] = { ...(await run(first.name)), earlierFailure: first.failure };
  }
  addToTally(results);
  return printSummary(results, [
    ...(options.notes ?? []),
    ...(coverageEnv ? reportCoverage() : []),
  ]);
}

/** @param {readonly Result[]} results */
const chooseRepeats = (results) =>
  results.filter(({ name, failed }) => failed > 0 && kindOf(name) === 'lab').slice(0, REPEATS_MAX);

/** A file that failed or skipped tests would look cheaper than it is. @param {Result} result */
function recordIfComplete({ name, failed, skipped, wallSeconds, cpuSeconds }, isSample = false) {
  const allowed = ALLOWED_SKIPS[name];
  const isComplete = failed === 0 && skipped.every((text) => allowed && text.endsWith(allowed));
  if (isComplete && cpuSeconds !== undefined)
    recordCost(isSample && hasSample(name) ? name + SAMPLE_SUFFIX : name, {
      wallSeconds,
      cpuSeconds,
    });
}

/**
 * @param {string} file
 * @param {string[]} command
 * @param {string} logs The folder into which the file's labs copy their logs.
 * @param {Options & { isLowPriority: boolean }} options
 * @returns {Promise<Result>}
 */
async function runFile(
  file,
  [program = '', ...args],
  logs,
  { timeoutSeconds = TIMEOUT_SECONDS, env, isVerbose, isLowPriority },
) {
  const startMs = performance.now();
  // With extra certificates, Node parses all root certificates at each start. Only tests that run npm need them.
  const {
    NODE_EXTRA_CA_CERTS: certificates = process.env['SHOAL_TEST_NPM_CA'],
    SHOAL_TEST_TALLY: _tally,
    ...inherited
  } = process.env;
  const child = spawn(program, args, {
    cwd: root,
    env: { ...inherited, SHOAL_TEST_NPM_CA: certificates, SHOAL_ACME_DIRECTORY: 'none', ...env },
    stdio: ['ignore', 'pipe', 'inherit'],
    timeout: timeoutSeconds && (timeoutSeconds + TEARDOWN_SECONDS) * 1000,
    detached: isLowPriority,
    killSignal: 'SIGKILL',
  });
  if (isLowPriority) lowerPriority(child);
  const finishMeasuring = measureCpu(child.pid ?? -1);
  const [lines, status] = await Promise.all([linesOf(child.stdout), supervise(child)]);
  const wallMs = Math.round(performance.now() - startMs);
  const { passed, failed, skips, failures, isComplete } = readTap(lines);
  if (failed === 0 && (status !== 0 || !isComplete))
    failures.push(`ended unexpectedly (exit ${status})`, ...lines.slice(-10));
  // tap reports the tests that `--grep` leaves out as skipped.
  const isStrict = process.env['CI'] === 'true' && env?.['TAP_GREP'] === undefined;
  const forbidden = skips.filter(({ reason }) => isStrict && reason !== ALLOWED_SKIPS[file]);
  const failedCount = Math.max(failed, Math.min(failures.length, 1)) + forbidden.length;
  failures.push(...forbidden.map(({ text }) => `a skip is a failure here: ${text}`));
  const [failure] = failures;
  if (failure === undefined) rmSync(logs, { recursive: true, force: true });
  const heading = `${failure ? 'FAIL' : 'ok  '} ${file} # time=${wallMs}ms`;
  const shown = [heading, ...(isVerbose ? lines : failures), ...readLogEnds(logs)];
  process.stdout.write(`${shown.join('\n    ')}\n`);
  return {
    name: file,
    passed,
    failed: failedCount,
    wallSeconds: wallMs / 1000,
    cpuSeconds: finishMeasuring(lines),
    skipped: skips.filter((skip) => !forbidden.includes(skip)).map(({ text }) => text),
    ...(failure && { failure: failure.trim().slice(0, LINE_LENGTH_MAX) }),
  };
}

/** @param {string} folder */
function readLogEnds(folder) {
  return (existsSync(folder) ? readdirSync(folder) : []).flatMap((name) => {
    const lines = readFileSync(join(folder, name), 'utf8').trimEnd().split('\n');
    return [
      `== the end of ${relative(root, join(folder, name))}`,
      ...lines.slice(-LOG_LINES_MAX).map((line) => line.slice(0, LINE_LENGTH_MAX)),
    ];
  });
}

/** @param {NodeJS.ReadableStream} input */
async function linesOf(input) {
  const lines = [];
  for await (const line of createInterface({ input })) lines.push(withSourcePaths(line));
  return lines;
}
