// `npm test [-- FILES…]`: builds and runs the tests.
import { parseArgs } from 'node:util';
import { buildReleases } from './releases.mjs';
import { setup } from './setup.mjs';
import { listSuite, testFilesOf } from './suites.mjs';
import { runTests } from './tap.mjs';

const USAGE =
  'npm test -- [--quick] [--long] [--grep PATTERN] [--jobs N] [--timeout SECONDS] [--verbose] [FILE or FOLDER…]';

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
        verbose: { type: 'boolean', default: false },
      },
    });
    const { grep, jobs, long, quick, timeout, verbose } = values;
    if (!/^[1-9]\d*$/.test(jobs ?? '1') || !/^\d+$/.test(timeout ?? '0'))
      throw new Error('--jobs and --timeout take whole numbers');
    const files = [
      ...positionals.flatMap(testFilesOf),
      ...(quick ? listSuite('quick') : []),
      ...(long ? listSuite('long') : []),
      ...(quick || long || positionals.length > 0 ? [] : listSuite('usual')),
    ];
    return {
      files: [...new Set(files)],
      mayRepeatLabs: positionals.length === 0,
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

const { files, ...options } = readArguments();
setup();
if (files.some((file) => /^test\/e2e\/.*upgrade/.test(file))) await buildReleases();
process.exitCode = await runTests(files, options);
