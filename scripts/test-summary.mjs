// The last lines of a run.

const SLOWEST_COUNT = 10;

/**
 * @typedef {object} Result The outcome of one test file.
 * @property {string} name
 * @property {number} passed
 * @property {number} failed
 * @property {string[]} skipped
 * @property {number} wallSeconds
 * @property {number | undefined} cpuSeconds
 * @property {string} [failure] The first failure, in one line.
 * @property {string | undefined} [earlierFailure] The same of the first attempt, if the file was repeated.
 */

/** @param {readonly Result[]} results */
function describeDurations(results) {
  if (results.length <= SLOWEST_COUNT) return [];
  const cpuTotal = results.reduce((sum, { cpuSeconds = 0 }) => sum + cpuSeconds, 0);
  return [
    ...results
      .toSorted((a, b) => b.wallSeconds - a.wallSeconds)
      .slice(0, SLOWEST_COUNT)
      .map(
        ({ name, wallSeconds, cpuSeconds }) =>
          `slowest: ${name}: ${wallSeconds.toFixed(0)} s, CPU ${cpuSeconds?.toFixed(0) ?? '?'} s`,
      ),
    `${results.length} files took ${process.uptime().toFixed(0)} s, CPU ${cpuTotal.toFixed(0)} s`,
  ];
}

/**
 * Ends with the line `N passed, N failed`.
 *
 * @param {readonly Result[]} results
 * @param {readonly string[]} notes
 * @returns {number} The exit code.
 */
export function printSummary(results, notes = []) {
  const passed = results.reduce((sum, result) => sum + result.passed, 0);
  const failed = results.reduce((sum, result) => sum + result.failed, 0);
  const skips = results.flatMap(({ name, skipped }) =>
    skipped.map((test) => `skipped: ${name}: ${test}`),
  );
  const lines = [
    ...describeDurations(results),
    ...notes,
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
