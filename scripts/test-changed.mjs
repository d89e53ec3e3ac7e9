// Selects the test files that a diff affects, for `npm test -- --changed [REF]`.
import { estimateSeconds, fillBudget } from './schedule.mjs';
import { findFiles, kindOf, testFilesOf, toJobs } from './suites.mjs';
import { GLOBAL_INPUTS, Relevance } from './test-relevance.mjs';

/** Leaves one of the ten minutes for the build. */
const BUDGET_SECONDS = 540;
/** Within the budget, a direct test may cost this many times as much as an indirect one. */
const DIRECT_VALUE = 30;
const NAMES_MAX = 10;

/** @param {readonly string[]} names */
const abbreviate = (names) =>
  names.slice(0, NAMES_MAX).join(', ') +
  (names.length > NAMES_MAX ? ` and ${names.length - NAMES_MAX} more` : '');

/**
 * Changed test files always run. Other affected files run as far as the budget allows.
 *
 * @param {readonly string[]} changes
 * @returns {{ files: string[], omitted: string[], notes: string[] }} The notes describe what the run does not verify.
 */
export function selectChanged(
  changes,
  { budgetSeconds = BUDGET_SECONDS, relevance = new Relevance() } = {},
) {
  const tests = testFilesOf('test');
  const effects = changes.map((path) => ({ path, ...relevance.findAffected(path, tests) }));
  const direct = new Set(effects.flatMap((effect) => effect.direct));
  const affected = new Set([...direct, ...effects.flatMap((effect) => effect.indirect)]);
  const jobs = toJobs([...affected]);
  const files = fillBudget(
    jobs.filter(({ file }) => changes.includes(file)),
    jobs.filter(({ file }) => !changes.includes(file)),
    budgetSeconds,
    ({ file }) => (direct.has(file) ? DIRECT_VALUE : 1),
  ).map(({ file }) => file);
  const omitted = [...affected].filter((file) => !files.includes(file));
  const untested = effects.filter((effect) => effect.direct.length + effect.indirect.length === 0);
  const parts = findFiles('test', '.release.ts');
  const releaseOnly = [
    ...new Set(changes.flatMap((path) => relevance.findAffected(path, parts).direct)),
  ];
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
