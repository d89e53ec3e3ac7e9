// Runs test files, each in a process of its own, and summarizes their TAP output.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, statSync } from 'node:fs';
import { join, relative, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { schedule } from './schedule.mjs';
import { root } from './setup.mjs';
import { bundlePackages } from './test-loader/packages.mjs';
import { withSourcePaths, writeTree } from './test-loader/tree.mjs';

const LOADER = new URL('./test-loader/typescript.mjs', import.meta.url).href;
const RUN_COPY = join(root, 'scripts/test-loader/run-copy.mjs');
const TIMEOUT_SECONDS = 420;
/** After its timeout, a file has this long to remove what it created. */
const TEARDOWN_SECONDS = 60;

/**
 * @typedef {object} Options
 * @property {number} [jobs] Files that run at the same time.
 * @property {number} [timeoutSeconds] Of one file; 0: none.
 * @property {Record<string, string>} [env]
 * @property {boolean} [isVerbose] Prints the whole output, not only failures.
 * @property {readonly Machine[]} [machines] Every file runs on each of them, instead of this one.
 *
 * @typedef {object} Machine
 * @property {string} name
 * @property {(command: string[], env: Record<string, string>) => string[]} wrap Returns the command line that runs a command there.
 *
 * @typedef {{ passed: number, failed: number, skipped: string[] }} Counts
 */

/** @param {string} path A file or folder. */
export function testFilesOf(path) {
  const full = resolve(root, path);
  if (!statSync(full).isDirectory()) return [relative(root, full)];
  return readdirSync(full, { encoding: 'utf8', recursive: true })
    .filter((name) => name.endsWith('.test.ts'))
    .map((name) => relative(root, join(full, name)))
    .sort();
}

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
  const copies = await writeTree();
  const { COMPILER_FLAGS } = await import(
    new URL('../dist/src/base/io/memory-settings.js', import.meta.url).href
  );
  /** @type {Counts} */
  const counts = { passed: 0, failed: 0, skipped: [] };
  for (const machine of options.machines ?? [undefined])
    await schedule(files, options.jobs, (file) => {
      const path = resolve(root, file);
      const copy = copies.get(path);
      const loader = copy === undefined ? [`--import=${LOADER}`] : [RUN_COPY, copy];
      const command = [process.execPath, ...COMPILER_FLAGS, ...loader, path];
      const env = {
        TAP_TIMEOUT: String(options.timeoutSeconds ?? TIMEOUT_SECONDS),
        ...options.env,
      };
      const name = machine === undefined ? file : `${file} on ${machine.name}`;
      return runFile(name, machine?.wrap(command, env) ?? command, { ...options, env }, counts);
    });
  const { passed, failed, skipped } = counts;
  for (const line of skipped) process.stdout.write(`skipped: ${line}\n`);
  const skips = skipped.length > 0 ? `, ${skipped.length} skipped` : '';
  process.stdout.write(`${passed} passed, ${failed} failed${skips}\n`);
  return failed === 0 && passed > 0 ? 0 : 1;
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
 * @param {Options} options
 * @param {Counts} counts
 */
async function runFile(
  file,
  [program = '', ...args],
  { timeoutSeconds = TIMEOUT_SECONDS, env, isVerbose },
  counts,
) {
  const startMs = performance.now();
  // With extra certificates, Node parses all root certificates at each start. Tests reach no public server.
  const { NODE_EXTRA_CA_CERTS: _certificates, ...inherited } = process.env;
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
  const { passed, failed, skipped, failures, isComplete } = summarize(lines);
  if (failed === 0 && (code !== 0 || !isComplete))
    failures.push(...lines.slice(-10), `ended unexpectedly (exit ${code ?? signal})`);
  counts.passed += passed;
  counts.failed += Math.max(failed, Math.min(failures.length, 1));
  counts.skipped.push(...skipped.map((name) => `${file}: ${name}`));
  const result = `${failures.length > 0 ? 'FAIL' : 'ok  '} ${file} # time=${Math.round(performance.now() - startMs)}ms`;
  process.stdout.write(`${[result, ...(isVerbose ? lines : failures)].join('\n    ')}\n`);
}

/** @param {NodeJS.ReadableStream} input */
async function linesOf(input) {
  const lines = [];
  for await (const line of createInterface({ input })) lines.push(withSourcePaths(line));
  return lines;
}

/**
 * Counts the tests of the top level; deeper levels are assertions and subtests.
 *
 * @param {readonly string[]} lines TAP output of a file.
 */
function summarize(lines) {
  const isSkip = (/** @type {string} */ line) => / # (SKIP|TODO)/i.test(line);
  const tests = lines.filter((line) => /^(not )?ok \d/.test(line));
  const ran = tests.filter((line) => !isSkip(line));
  const passed = ran.filter((line) => line.startsWith('ok')).length;
  const plan = lines.find((line) => /^1\.\.\d/.test(line));
  const skipped = tests.length === 0 && plan !== undefined ? [plan] : tests.filter(isSkip);
  const failures = [];
  let isInFailure = false;
  for (const line of lines) {
    if (/^ *(not )?ok \d/.test(line)) isInFailure = /^ *not/.test(line) && !isSkip(line);
    if (isInFailure) failures.push(line);
    // The diagnostics of a failure are a YAML block that ends with `...`.
    if (/^ *\.\.\.$/.test(line)) isInFailure = false;
  }
  return {
    passed,
    failed: ran.length - passed,
    skipped: skipped.map((line) => line.replace(/^(ok \d+ -|1\.\.0) /, '')),
    failures,
    isComplete: plan?.split(' ')[0] === `1..${tests.length}`,
  };
}
