// Selects the test files that a diff affects, for `npm test -- --changed [REF]`.
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { ImportGraph } from './import-graph.mjs';
import { estimateSeconds, fillBudget } from './schedule.mjs';
import { root } from './setup.mjs';
import { findFiles, kindOf, testFilesOf, toJobs } from './suites.mjs';
import { GLOBAL_INPUTS, RELEVANCE } from './test-relevance.mjs';

/** Leaves one of the ten minutes for the build. */
const BUDGET_SECONDS = 540;
/** Within the budget, a direct test may cost this many times as much as an indirect one. */
const DIRECT_VALUE = 30;
const NAMES_MAX = 10;

/**
 * Returns the paths that differ between the working tree and the commit at which HEAD forked from `ref`, including
 * untracked files and both names of a renamed file. A range `A..B` compares those commits instead.
 *
 * @param {string} ref
 */
export function listChanges(ref, checkout = root) {
  const git = (/** @type {string[]} */ ...args) => {
    const { status, stdout, stderr, error } = spawnSync('git', args, {
      cwd: checkout,
      encoding: 'utf8',
    });
    if (status !== 0)
      throw new Error(
        `cannot compare with '${ref}': ${error?.message ?? stderr.split('\n')[0]}; --changed needs a git checkout, and a commit, branch or range`,
      );
    return stdout.split('\0').filter((path) => path !== '');
  };
  const diff = ['diff', '--name-only', '--no-renames', '-z'];
  if (ref.includes('..')) return git(...diff, '--end-of-options', ref, '--');
  return [
    ...git(...diff, '--merge-base', '--end-of-options', ref, '--'),
    ...git('ls-files', '--others', '--exclude-standard', '-z'),
  ];
}

export function readGraph() {
  const files = ['src', 'test', 'bench', 'scripts']
    .flatMap((directory) => findFiles(directory, ''))
    .filter((file) => /\.(tsx?|mjs)$/.test(file));
  return new ImportGraph(
    new Map(files.map((file) => [file, readFileSync(join(root, file), 'utf8')])),
  );
}

/**
 * A direct test names the path, is listed for it, or is a dependent in the mirrored directory. Other dependents are
 * indirect. Labs do not count through the product's own imports, which would select all of them for any change.
 *
 * @param {string} path
 * @param {readonly string[]} tests
 * @param {ImportGraph} graph
 */
function findAffected(path, tests, graph) {
  const rules = RELEVANCE.filter(({ changed }) => changed.test(path));
  const naming = graph.directDependents(path);
  const reached = graph.allDependents(path);
  const reachedByHelpers = graph.allDependents(path, (module) => !module.startsWith('src/'));
  const mirror = `${dirname(path).replace(/^src/, 'test')}/`;
  return {
    direct: tests.filter(
      (file) =>
        file === path ||
        naming.includes(file) ||
        rules.some(({ test }) => test.test(file)) ||
        (reached.has(file) && file.startsWith(mirror)),
    ),
    indirect: tests.filter(
      (file) =>
        GLOBAL_INPUTS.test(path) || (kindOf(file) === 'lab' ? reachedByHelpers : reached).has(file),
    ),
    releaseOnly: [path, ...naming].filter((file) => file.endsWith('.release.ts')),
  };
}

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
  { budgetSeconds = BUDGET_SECONDS, graph = readGraph() } = {},
) {
  const tests = testFilesOf('test');
  const effects = changes.map((path) => ({ path, ...findAffected(path, tests, graph) }));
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
  const releaseOnly = [...new Set(effects.flatMap((effect) => effect.releaseOnly))];
  const otherLabs = tests.filter((file) => kindOf(file) === 'lab' && !affected.has(file));
  const notes = [];
  if (omitted.length > 0)
    notes.push(
      `left out: affected files that exceed the time budget (add --all for ${Math.ceil(estimateSeconds(jobs) / 60)} minutes in total): ${abbreviate(omitted)}`,
    );
  if (otherLabs.length > 0 && changes.some((path) => /^src\/(?!.*\.md$)/.test(path)))
    notes.push(`left out: ${otherLabs.length} labs of other areas, which CI runs`);
  if (releaseOnly.length > 0)
    notes.push(`left out: parts of test:release: ${abbreviate(releaseOnly)}`);
  if (untested.length > 0)
    notes.push(`no known test for: ${abbreviate(untested.map(({ path }) => path))}`);
  return { files, omitted, notes };
}
