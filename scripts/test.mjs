// `npm test [-- FILES…]`: builds and runs the tests.
import { parseArgs } from 'node:util';
import { setup } from './setup.mjs';
import { runTests, testFilesOf } from './tap.mjs';

const USAGE =
  'npm test -- [--grep PATTERN] [--jobs N] [--timeout SECONDS] [--verbose] [FILE or FOLDER…]';

function readArguments() {
  try {
    const { values, positionals } = parseArgs({
      allowPositionals: true,
      options: {
        grep: { type: 'string', short: 'g', multiple: true },
        jobs: { type: 'string', short: 'j' },
        timeout: { type: 'string', short: 't' },
        verbose: { type: 'boolean', default: false },
      },
    });
    const { grep, jobs, timeout, verbose } = values;
    if (!/^[1-9]\d*$/.test(jobs ?? '1') || !/^\d+$/.test(timeout ?? '0'))
      throw new Error('--jobs and --timeout take whole numbers');
    return {
      files: [...new Set((positionals.length > 0 ? positionals : ['test']).flatMap(testFilesOf))],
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
process.exitCode = await runTests(files, options);
