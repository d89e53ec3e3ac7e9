// `npm test [-- FILES…]`: builds and runs the tests.
import { parseArgs } from 'node:util';
import { buildReleases } from './releases.mjs';
import { estimateSeconds, orderQueue } from './schedule.mjs';
import { setup } from './setup.mjs';
import { listSuite, needsReleases, testFilesOf, toJobs } from './suites.mjs';
import { runTests } from './tap.mjs';

const USAGE =
  'npm test -- [--quick] [--long] [--all] [--list] [--grep PATTERN] [--jobs N] [--timeout SECONDS] [--verbose] [FILE or FOLDER…]';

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
        list: { type: 'boolean', default: false },
        verbose: { type: 'boolean', default: false },
      },
    });
    const { all, grep, jobs, list, long, quick, timeout, verbose } = values;
    if (!/^[1-9]\d*$/.test(jobs ?? '1') || !/^\d+$/.test(timeout ?? '0'))
      throw new Error('--jobs and --timeout take whole numbers');
    const isUsual = !(quick || long || all) && positionals.length === 0;
    const files = [
      ...positionals.flatMap(testFilesOf),
      ...(quick ? listSuite('quick') : []),
      ...(long ? listSuite('long') : []),
      ...(all ? listSuite('all') : []),
      ...(isUsual ? listSuite('usual') : []),
    ];
    return {
      files: [...new Set(files)],
      mayRepeatLabs: positionals.length === 0,
      isListing: list,
      isSample: isUsual,
      recordsCosts: !grep,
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

const { files, isListing, ...options } = readArguments();
const queue = orderQueue(toJobs(files, options));
if (isListing)
  for (const { file, load, wallSeconds } of queue)
    console.log(`${wallSeconds.toFixed(1).padStart(6)} s  ${load.padEnd(9)}  ${file}`);
console.log(
  `files: ${files.length}, estimated at ${(estimateSeconds(queue) / 60).toFixed(1)} minutes on two idle cores`,
);
if (!isListing) {
  setup();
  if (files.some(needsReleases)) await buildReleases();
  process.exitCode = await runTests(files, options);
}
