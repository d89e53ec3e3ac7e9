// Records the results of test files in the journal, and reports how far `npm test -- --all` has got.
import { isComplete } from './suites.mjs';

/** @typedef {import('./test-journal.mjs').Journal} Journal */

/** @param {Journal} journal @param {import('./test-summary.mjs').Result} result Of a run with all cases and seeds. */
export function recordResult(journal, result) {
  const { name, passed, failed, failure, wallSeconds } = result;
  journal.record(name, {
    outcome: failed > 0 ? 'failed' : isComplete(result) ? 'passed' : 'skipped',
    seconds: wallSeconds,
    passed,
    failure,
  });
}

/**
 * @param {Journal} journal
 * @param {readonly string[]} files
 * @returns {{ todo: string[], passed: number, retries: string[], lines: string[] }} `todo` has the files without a valid
 * pass, `passed` counts the tests of the others, and `lines` is the report.
 */
export function readFileProgress(journal, files) {
  const rows = files.map((file) => ({ file, ...journal.readProgress(file) }));
  const todo = rows.filter(({ pass }) => pass === undefined);
  const retries = rows
    .filter(({ isCurrent }) => isCurrent)
    .flatMap(({ file, retries }) => retries.map((text) => `${file}: ${text}`));
  return {
    todo: todo.map(({ file }) => file),
    passed: rows.reduce((sum, { pass }) => sum + (pass?.passed ?? 0), 0),
    retries,
    lines: [
      ...todo.map(({ file, state }) => `no valid pass: ${file}: ${state}`),
      ...retries.map((text) => `repeated: ${text}`),
      `${files.length - todo.length} of ${files.length} files have a valid pass`,
    ],
  };
}
