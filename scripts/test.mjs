// `npm test [-- FILES…]`: builds and runs the tests.
import { parseArgs } from 'node:util';
import { buildReleases } from './releases.mjs';
import { estimateSeconds, orderQueue } from './schedule.mjs';
import { setup } from './setup.mjs';
import { listSuite, needsReleases, testFilesOf, toJobs } from './suites.mjs';
import { runTests } from './tap.mjs';
import { listChanges, selectChanged } from './test-changed.mjs';

const USAGE =
  'npm test -- [--quick] [--long] [--all] [--changed [REF]] [--list] [--coverage] [--grep PATTERN] [--jobs N] [--timeout SECONDS] [--verbose] [FILE or FOLDER…]';

/**
 * @param {Record<'all' | 'changed' | 'long' | 'quick', boolean>} flags
 * @param {string[]} words
 * @returns {import('./tap.mjs').Options & { files: string[], omitted?: string[] }}
 */
function select(flags, words) {
  if (flags.changed) {
    if (flags.quick || flags.long || words.length > 1)
      throw new Error(
        '--changed takes at most one commit or range, and no files, --quick or --long',
      );
    const ref = words[0] ?? 'HEAD';
    const changes = listChanges(ref);
    if (changes.length === 0)
      return {
        files: [],
        notes: [`nothing differs from ${ref}; to test the last commit, use --changed HEAD~1`],
      };
    return {
      ...selectChanged(changes, flags.all ? { budgetSeconds: Infinity } : {}),
      mayRepeatLabs: true,
    };
  }
  const suites = /** @type {const} */ (['quick', 'long', 'all']).filter((suite) => flags[suite]);
  if (suites.length === 0 && words.length === 0) {
    const files = listSuite('usual');
    const note = `left out: ${listSuite('all').length - files.length} expensive files and most seeds, which --all runs`;
    return { files, notes: [note], isSample: true, mayRepeatLabs: true };
  }
  const files = new Set([
    ...words.flatMap(testFilesOf),
    ...suites.flatMap((suite) => listSuite(suite)),
  ]);
  if (files.size === 0) throw new Error(`no test files in ${words.join(', ')}`);
  return { files: [...files], mayRepeatLabs: words.length === 0 };
}

function readArguments() {
  try {
    const { values, positionals } = parseArgs({
      allowPositionals: true,
      options: {
        grep: { type: 'string', short: 'g', multiple: true },
        jobs: { type: 'string', short: 'j' },
        timeout: { type: 'string', short: 't' },
        quick: { type: 'boolean', default: false },
        long: { type: 'boolean', default: false },
        all: { type: 'boolean', default: false },
        changed: { type: 'boolean', default: false },
        coverage: { type: 'boolean', default: false },
        list: { type: 'boolean', default: false },
        verbose: { type: 'boolean', default: false },
      },
    });
    const { coverage, grep, jobs, list, timeout, verbose } = values;
    if (!/^[1-9]\d*$/.test(jobs ?? '1') || !/^\d+$/.test(timeout ?? '0'))
      throw new Error('--jobs and --timeout take whole numbers');
    return {
      ...select(values, positionals),
      isListing: list,
      recordsCosts: !grep && !coverage,
      measuresCoverage: coverage,
      isVerbose: verbose,
      ...(grep && { env: { TAP_GREP: grep.join('\n') } }),
      ...(jobs && { jobs: Number(jobs) }),
      ...(timeout && { timeoutSeconds: Number(timeout) }),
    };
  } catch (error) {
    process.stderr.write(`${/** @type {Error} */ (error).message}\nusage: ${USAGE}\n`);
    process.exit(2);
  }
}

const { files, omitted = [], isListing, ...options } = readArguments();
const queue = orderQueue(toJobs(files, options));
if (isListing) {
  for (const { file, load, wallSeconds } of queue)
    console.log(`${wallSeconds.toFixed(1).padStart(6)} s  ${load.padEnd(9)}  ${file}`);
  for (const file of omitted) console.log(`${'over the budget'.padEnd(19)}  ${file}`);
}
console.log(
  `files: ${files.length}, estimated at ${(estimateSeconds(queue) / 60).toFixed(1)} minutes on two idle cores`,
);
if (isListing || files.length === 0) for (const note of options.notes ?? []) console.log(note);
else {
  await setup();
  if (files.some(needsReleases)) await buildReleases();
  process.exitCode = await runTests(files, options);
}
