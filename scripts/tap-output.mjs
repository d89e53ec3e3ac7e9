// Reads the TAP output of one test file.

const POINT = /^ *(not )?ok \d+( - )?/;
const SKIP = / # (SKIP|TODO)\b ?/i;

/**
 * Counts the tests of the top level; deeper levels are assertions and subtests. A skip counts at every level.
 *
 * @param {readonly string[]} lines
 */
export function readTap(lines) {
  const tests = lines.filter((line) => /^(not )?ok \d/.test(line));
  const ran = tests.filter((line) => !SKIP.test(line));
  const passed = ran.filter((line) => line.startsWith('ok')).length;
  const plan = lines.find((line) => /^1\.\.\d/.test(line));
  const skips = lines
    .filter((line) => (POINT.test(line) && SKIP.test(line)) || /^1\.\.0\b/.test(line))
    .map((line) => ({
      text: line.replace(POINT, '').replace(/^1\.\.0/, 'the whole file'),
      reason: line.split(SKIP)[2] ?? '',
    }));
  const failures = [];
  let isInFailure = false;
  for (const line of lines) {
    if (POINT.test(line)) isInFailure = /^ *not/.test(line) && !SKIP.test(line);
    if (isInFailure) failures.push(line);
    // The diagnostics of a failure are a YAML block that ends with `...`.
    if (/^ *\.\.\.$/.test(line)) isInFailure = false;
  }
  return {
    passed,
    failed: ran.length - passed,
    skips,
    failures,
    isComplete: plan?.split(' ')[0] === `1..${tests.length}`,
  };
}
