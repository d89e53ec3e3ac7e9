// `npm run test:problems [-- WORD…]` breaks a lab in every way that has a problem code, and follows the remedies.
// `npm run test:labs` runs only a few cases.
import { execFileSync } from 'node:child_process';
import { buildReleases } from './releases.mjs';
import { root, setup } from './setup.mjs';
import { runTests } from './tap.mjs';

await setup();
await buildReleases(['test/e2e/support/remedy-cases.ts']);
process.exitCode = await runTests(['test/e2e/problems.test.ts', 'test/e2e/remedies.test.ts'], {
  env: { SHOAL_TEST_PROBLEMS: process.argv.slice(2).join(' ') || 'all' },
  timeoutSeconds: 0,
  // The first file expects a healthy swarm to report no problems, which needs an idle machine.
  jobs: 1,
});
execFileSync(process.execPath, ['test/e2e/print-remedy-coverage.ts'], {
  cwd: root,
  stdio: 'inherit',
});
