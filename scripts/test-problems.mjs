// `npm run test:problems [-- WORD…]` breaks a lab in every way that has a problem code.
// `npm run test:labs` runs only a few cases.
import { setup } from './setup.mjs';
import { runTests } from './tap.mjs';

await setup();
process.exitCode = await runTests(['test/e2e/problems.test.ts'], {
  env: { SHOAL_TEST_PROBLEMS: process.argv.slice(2).join(' ') || 'all' },
  timeoutSeconds: 0,
});
