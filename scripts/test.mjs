// `npm test [-- FILES…]`: builds and runs the tests.
import { parseArgs } from 'node:util';
import { setup } from './setup.mjs';
import { runTests, testFilesOf } from './tap.mjs';

const USAGE =
  'npm test -- [--long] [--grep PATTERN] [--jobs N] [--timeout SECONDS] [--verbose] [FILE or FOLDER…]';

/** CI has half an hour. These files run only with `--long`, or when they or a folder of theirs are named. */
const LONG = [
  'test/cli/compose/limits.test.ts',
  'test/e2e/bench.test.ts',
  'test/e2e/build-six-nodes.test.ts',
  'test/e2e/certificates.test.ts',
  'test/e2e/chaos.test.ts',
  'test/e2e/damaged-files.test.ts',
  'test/e2e/engine-nodes.test.ts',
  'test/e2e/faults.test.ts',
  'test/e2e/first-stack.test.ts',
  'test/e2e/floating-faults.test.ts',
  'test/e2e/floating-routed.test.ts',
  'test/e2e/flows.test.ts',
  'test/e2e/images.test.ts',
  'test/e2e/https-load.test.ts',
  'test/e2e/import.test.ts',
  'test/e2e/lab.test.ts',
  'test/e2e/managers-address.test.ts',
  'test/e2e/managers-dead.test.ts',
  'test/e2e/managers-force.test.ts',
  'test/e2e/managers-lock.test.ts',
  'test/e2e/managers-quorum.test.ts',
  'test/e2e/managers-root.test.ts',
  'test/e2e/managers-snapshot.test.ts',
  'test/e2e/package.test.ts',
  'test/e2e/pages.test.ts',
  'test/e2e/pipes.test.ts',
  'test/e2e/policy-stack.test.ts',
  'test/e2e/problems.test.ts',
  'test/e2e/programs.test.ts',
  'test/e2e/remote.test.ts',
  'test/e2e/removed-node.test.ts',
  'test/e2e/robustness.test.ts',
  'test/e2e/rounds.test.ts',
  'test/e2e/service-faults.test.ts',
  'test/e2e/setup-upgrade.test.ts',
  'test/e2e/site.test.ts',
  'test/e2e/systemd.test.ts',
  'test/e2e/volumes-postgres.test.ts',
  'test/hosts/hosts.test.ts',
  'test/sim/raft-mutants.test.ts',
];

function readArguments() {
  try {
    const { values, positionals } = parseArgs({
      allowPositionals: true,
      options: {
        grep: { type: 'string', short: 'g', multiple: true },
        jobs: { type: 'string', short: 'j' },
        timeout: { type: 'string', short: 't' },
        long: { type: 'boolean', default: false },
        verbose: { type: 'boolean', default: false },
      },
    });
    const { grep, jobs, long, timeout, verbose } = values;
    if (!/^[1-9]\d*$/.test(jobs ?? '1') || !/^\d+$/.test(timeout ?? '0'))
      throw new Error('--jobs and --timeout take whole numbers');
    const named = [...positionals.flatMap(testFilesOf), ...(long ? LONG : [])];
    const usual = () => testFilesOf('test').filter((file) => !LONG.includes(file));
    return {
      files: [...new Set(positionals.length > 0 || long ? named : usual())],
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
