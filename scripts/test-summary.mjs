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
 * @typedef {object} Outcome The outcome of a run.
 * @property {Result[]} results Of the files that ran to their end, or failed before they were cancelled.
 * @property {string[]} deferred The files that the deadline cancelled or kept from starting.
 * @property {string[]} notes Lines for the summary.
 * @property {Result[]} [earlier] Results of the preceding run, which count here except for their durations.
 * @property {number} [passedEarlier] The number of tests in files that had a valid pass, and did not run.
 */

/**
 * Ends with the line `N passed, N failed`.
 *
 * @param {Outcome} outcome
 * @returns {number} The exit code.
 */
export function printSummary({ results: own, deferred, notes, earlier = [], passedEarlier = 0 }) {
  const results = [...earlier, ...own];
  const passed = results.reduce((sum, result) => sum + result.passed, passedEarlier);
  const failed = results.reduce((sum, result) => sum + result.failed, 0);
  const skips = results.flatMap(({ name, skipped }) =>
    skipped.map((test) => `skipped: ${name}: ${test}`),
  );
  const repeats = results.flatMap(({ name, earlierFailure }) =>
    earlierFailure ? [`repeated: ${name}: ${earlierFailure}`] : [],
  );
  const lines = [
    ...describeDurations(own),
    ...deferred.map((file) => `deferred: ${file}`),
    ...(deferred.length > 0 ? [`files deferred by the deadline: ${deferred.length}`] : []),
    ...notes,
    ...skips,
    ...results.flatMap(({ name, failure }) => (failure ? `failed: ${name}: ${failure}` : [])),
    ...repeats.filter((line) => !notes.includes(line)),
    `${passed} passed, ${failed} failed${skips.length > 0 ? `, ${skips.length} skipped` : ''}`,
  ];
  process.stdout.write(`${lines.join('\n')}\n`);
  return failed === 0 && passed > 0 ? 0 : 1;
}
