// `npm run fuzz [-- FACTOR [FILES…]]`: property and fuzz tests with FACTOR times their usual number of runs.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root, setup } from './setup.mjs';
import { testFilesOf } from './suites.mjs';
import { runTests } from './tap.mjs';

const [factor = '100', ...named] = process.argv.slice(2);
if (!/^[1-9]\d*$/.test(factor)) {
  process.stderr.write(`fuzz: FACTOR must be a positive integer, not '${factor}'\n`);
  process.exit(2);
}
await setup();
const files = testFilesOf('test').filter((path) =>
  /FUZZ_FACTOR|\/(fuzz|properties|seeds)\.ts'/.test(readFileSync(join(root, path), 'utf8')),
);
process.exitCode = await runTests(named.length > 0 ? named.flatMap(testFilesOf) : files, {
  env: { FUZZ_FACTOR: factor },
  timeoutSeconds: 0,
});
