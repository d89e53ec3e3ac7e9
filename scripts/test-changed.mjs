// Selects the test files that a diff affects, for `npm test -- --changed [REF]`.
import { estimateSeconds, fillBudget } from './schedule.mjs';
import { findFiles, kindOf, testFilesOf, toJobs } from './suites.mjs';
import { GLOBAL_INPUTS, TestIndex } from './test-affected.mjs';

/** Leaves one of the ten minutes for the build. */
const BUDGET_SECONDS = 540;
/** The share of the budget that remains for the other files, however long the required ones take. */
const OPTIONAL_SHARE_MIN = 0.25;
const NAMES_MAX = 10;

/** @param {readonly string[]} names */
const abbreviate = (names) =>
  names.slice(0, NAMES_MAX).join(', ') +
  (names.length > NAMES_MAX ? ` and ${names.length - NAMES_MAX} more` : '');

/**
 * Changed test files and the labs that cover a change always run. Other affected files fill the budget, cheapest first.
 *
 * @param {readonly string[]} changes
 * @returns {{ files: string[], omitted: string[], notes: string[] }} The notes describe what the run does not verify.
 */
export function selectChanged(
  changes,
  { budgetSeconds = BUDGET_SECONDS, index = new TestIndex() } = {},
) {
  const tests = testFilesOf('test');
  const effects = changes.map((path) => ({ path, found: index.findAffected(path, tests) }));
  const affected = new Set(effects.flatMap(({ found }) => found));
  const covering = changes.flatMap((path) => index.findCovering(path, tests));
  const jobs = toJobs([...affected]);
  const required = jobs.filter(({ file }) => changes.includes(file) || covering.includes(file));
  const files = fillBudget(
    required,
    jobs.filter((job) => !required.includes(job)),
    Math.max(budgetSeconds, estimateSeconds(required) + budgetSeconds * OPTIONAL_SHARE_MIN),
  ).map(({ file }) => file);
  const omitted = [...affected].filter((file) => !files.includes(file));
  const untested = effects.filter(({ found }) => found.length === 0);
  const parts = findFiles('test', '.release.ts');
  const releaseOnly = [...new Set(changes.flatMap((path) => index.findAffected(path, parts)))];
  const globals = changes.filter((path) => GLOBAL_INPUTS.test(path));
  const otherLabs = tests.filter((file) => kindOf(file) === 'lab' && !affected.has(file));
  const notes = [];
  if (omitted.length > 0)
    notes.push(
      `left out: affected files that exceed the time budget (add --all for ${Math.ceil(estimateSeconds(jobs) / 60)} minutes in total): ${abbreviate(omitted)}`,
    );
  if (otherLabs.length > 0 && changes.some((path) => /^src\/(?!.*\.md$)/.test(path)))
    notes.push(`left out: ${otherLabs.length} labs of other areas, which npm test -- --all runs`);
  if (globals.length > 0)
    notes.push(`left out: most tests, although all depend on ${abbreviate(globals)}`);
  if (releaseOnly.length > 0)
    notes.push(`left out: parts of test:release: ${abbreviate(releaseOnly)}`);
  if (untested.length > 0)
    notes.push(`no known test for: ${abbreviate(untested.map(({ path }) => path))}`);
  return { files, omitted, notes };
}
