// Runs test files, each in a process of its own, and summarizes their TAP output.
import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { basename, join, relative, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { schedule } from './schedule.mjs';
import { root } from './setup.mjs';
import { ALLOWED_SKIPS, kindOf } from './suites.mjs';
import { addToTally, printSummary, readTally } from './tally.mjs';
import { readTap } from './tap-output.mjs';
import { bundlePackages } from './test-loader/packages.mjs';
import { withSourcePaths, writeTree } from './test-loader/tree.mjs';
import { buildTestPath } from './tool-paths.mjs';

const LOADER = new URL('./test-loader/typescript.mjs', import.meta.url).href;
const RUN_COPY = join(root, 'scripts/test-loader/run-copy.mjs');
const TIMEOUT_SECONDS = 900;
/** After its timeout, a file has this long to remove what it created. */
const TEARDOWN_SECONDS = 60;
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
 * @property {readonly Machine[]} [machines] Every file runs on each of them, instead of this one.
 *
 * @typedef {object} Machine
 * @property {string} name
 * @property {(command: string[], env: Record<string, string>) => string[]} wrap Returns the command line that runs a command there.
 *
 * @typedef {import('./tally.mjs').Result} Result
 */

/**
 * Ends with a summary line, `N passed, N failed`.
 *
 * @param {readonly string[]} files
 * @param {Options} options
 * @returns {Promise<number>} Exit code.
 */
export async function runTests(files, options) {
  stopFilesAtSignals();
  await bundlePackages();
  const hasCopies = files.some((file) => resolve(root, file).startsWith(join(root, 'test/')));
  const copies = hasCopies ? await writeTree() : new Map();
  const { COMPILER_FLAGS } = await import(
    new URL('../dist/src/base/io/memory-settings.js', import.meta.url).href
  );
  const PATH = buildTestPath();
  /** @param {string} file @param {Machine} [machine] */
  const run = (file, machine) => {
    const path = resolve(root, file);
    const copy = copies.get(path);
    const loader = copy === undefined ? [`--import=${LOADER}`] : [RUN_COPY, copy];
    const command = [process.execPath, ...COMPILER_FLAGS, ...loader, path];
    const logs = join(
      root,
      '.shoal/failed',
      `${basename(file, '.test.ts')}-${randomUUID().slice(0, 8)}`,
    );
    const env = {
      TAP_TIMEOUT: String(options.timeoutSeconds ?? TIMEOUT_SECONDS),
      SHOAL_TEST_LOGS: logs,
      ...options.env,
    };
    const name = machine === undefined ? file : `${file} on ${machine.name}`;
    const argv = machine?.wrap(command, env) ?? command;
    return runFile(name, argv, logs, { ...options, env: { PATH, ...env } });
  };
  /** @type {Result[]} */
  const results = [];
  for (const machine of options.machines ?? [undefined])
    await schedule(
      files,
      options.jobs,
      async (file) => void results.push(await run(file, machine)),
    );
  for (const first of options.mayRepeatLabs ? chooseRepeats(results) : []) {
    process.stdout.write(`repeating ${first.name} alone\n`);
    results[results.indexOf(first)] = { ...(await run(first.name)), earlierFailure: first.failure };
  }
  addToTally(results);
  return printSummary(results);
}

/** @param {readonly Result[]} results */
function chooseRepeats(results) {
  const spent = readTally().filter(({ earlierFailure }) => earlierFailure).length;
  const labs = results.filter(({ name, failed }) => failed > 0 && kindOf(name) === 'lab');
  return labs.slice(0, Math.max(0, REPEATS_MAX - spent));
}

/** @type {Set<import('node:child_process').ChildProcess>} */
const running = new Set();

/** A signal to the runner alone would leave its files running, and with them labs and guests. */
function stopFilesAtSignals() {
  for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP'])
    process.once(signal, () => {
      for (const child of running) child.kill();
      process.exit(1);
    });
}

/**
 * @param {string} file
 * @param {string[]} command
 * @param {string} logs The folder into which the file's labs copy their logs.
 * @param {Options} options
 * @returns {Promise<Result>}
 */
async function runFile(
  file,
  [program = '', ...args],
  logs,
  { timeoutSeconds = TIMEOUT_SECONDS, env, isVerbose },
) {
  const startMs = performance.now();
  // With extra certificates, Node parses all root certificates at each start. Tests reach no public server.
  const {
    NODE_EXTRA_CA_CERTS: _certificates,
    SHOAL_TEST_TALLY: _tally,
    ...inherited
  } = process.env;
  const child = spawn(program, args, {
    cwd: root,
    env: { ...inherited, SHOAL_ACME_DIRECTORY: 'none', ...env },
    stdio: ['ignore', 'pipe', 'inherit'],
    timeout: timeoutSeconds && (timeoutSeconds + TEARDOWN_SECONDS) * 1000,
    killSignal: 'SIGKILL',
  });
  running.add(child);
  const [lines, [code, signal]] = await Promise.all([linesOf(child.stdout), once(child, 'close')]);
  running.delete(child);
  const { passed, failed, skips, failures, isComplete } = readTap(lines);
  if (failed === 0 && (code !== 0 || !isComplete))
    failures.push(`ended unexpectedly (exit ${code ?? signal})`, ...lines.slice(-10));
  // tap reports the tests that `--grep` leaves out as skipped.
  const isStrict = process.env['CI'] === 'true' && env?.['TAP_GREP'] === undefined;
  const forbidden = skips.filter(({ reason }) => isStrict && reason !== ALLOWED_SKIPS[file]);
  const failedCount = Math.max(failed, Math.min(failures.length, 1)) + forbidden.length;
  failures.push(...forbidden.map(({ text }) => `a skip is a failure here: ${text}`));
  const [failure] = failures;
  if (failure === undefined) rmSync(logs, { recursive: true, force: true });
  const heading = `${failure ? 'FAIL' : 'ok  '} ${file} # time=${Math.round(performance.now() - startMs)}ms`;
  const shown = [heading, ...(isVerbose ? lines : failures), ...readLogEnds(logs)];
  process.stdout.write(`${shown.join('\n    ')}\n`);
  return {
    name: file,
    passed,
    failed: failedCount,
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
