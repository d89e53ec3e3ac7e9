// Results for other scripts: a run appends them as JSON to the file that SHOAL_TEST_TALLY names.
import { appendFileSync, existsSync, readFileSync } from 'node:fs';

/** @typedef {import('./test-summary.mjs').Result} Result */

/** @returns {Result[]} */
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
