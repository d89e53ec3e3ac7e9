// The last lines of a run. Commands with the same SHOAL_TEST_TALLY form one run: each appends its results to that file,
// and `node scripts/tally.mjs` prints their sum.
import { appendFileSync, existsSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

/**
 * @typedef {object} Result The outcome of one test file.
 * @property {string} name
 * @property {number} passed
 * @property {number} failed
 * @property {string[]} skipped
 * @property {string} [failure] The first failure, in one line.
 * @property {string | undefined} [earlierFailure] The same of the first attempt, if the file was repeated.
 */

/** @returns {Result[]} The results of the run's earlier commands. */
export function readTally() {
  const file = process.env['SHOAL_TEST_TALLY'];
  if (!file || !existsSync(file)) return [];
  return readFileSync(file, 'utf8')
    .split('\n')
    .flatMap((line) => (line === '' ? [] : JSON.parse(line)));
}

/** @param {readonly Result[]} results */
export function addToTally(results) {
  const file = process.env['SHOAL_TEST_TALLY'];
  if (file) appendFileSync(file, `${JSON.stringify(results)}\n`);
}

/**
 * Ends with the line `N passed, N failed`.
 *
 * @param {readonly Result[]} results
 * @returns {number} The exit code.
 */
export function printSummary(results) {
  const passed = results.reduce((sum, result) => sum + result.passed, 0);
  const failed = results.reduce((sum, result) => sum + result.failed, 0);
  const skips = results.flatMap(({ name, skipped }) =>
    skipped.map((test) => `skipped: ${name}: ${test}`),
  );
  const lines = [
    ...skips,
    ...results.flatMap(({ name, failure }) => (failure ? `failed: ${name}: ${failure}` : [])),
    ...results.flatMap(({ name, earlierFailure }) =>
      earlierFailure ? `repeated: ${name}: ${earlierFailure}` : [],
    ),
    `${passed} passed, ${failed} failed${skips.length > 0 ? `, ${skips.length} skipped` : ''}`,
  ];
  process.stdout.write(`${lines.join('\n')}\n`);
  return failed === 0 && passed > 0 ? 0 : 1;
}

if (process.argv[1] === fileURLToPath(import.meta.url))
  process.exitCode = printSummary(readTally());
