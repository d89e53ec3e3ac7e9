// Passes results to the script that started a run, through the file that SHOAL_TEST_TALLY names. Each is appended as
// soon as it is known, so that the failures of a run survive its cancellation.
import { appendFileSync, existsSync, readFileSync } from 'node:fs';

/** @typedef {import('./test-summary.mjs').Result} Result */
/** @typedef {{ result: Result } | { retry: string }} Item */

/**
 * @returns {{ items: Item[], results: Result[], failures: string[], retries: string[] }} `results` has the last attempt
 * of each file.
 */
export function readTally(file = process.env['SHOAL_TEST_TALLY']) {
  const text = file && existsSync(file) ? readFileSync(file, 'utf8') : '';
  /** @type {Item[]} */
  const items = text.split('\n').flatMap((line) => (line === '' ? [] : [JSON.parse(line)]));
  const attempts = items.flatMap((item) => ('result' in item ? [item.result] : []));
  const results = [...new Map(attempts.map((result) => [result.name, result])).values()];
  const retries = items.flatMap((item) => ('retry' in item ? [item.retry] : []));
  return {
    items,
    results,
    failures: results.flatMap(({ name, failure }) => (failure ? [`${name}: ${failure}`] : [])),
    retries: [...new Set(retries)],
  };
}

/** @param {readonly Item[]} items */
export function addToTally(items) {
  const file = process.env['SHOAL_TEST_TALLY'];
  if (file) appendFileSync(file, items.map((item) => `${JSON.stringify(item)}\n`).join(''));
}
