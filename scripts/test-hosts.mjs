// `npm run test:hosts [-- NAME…]`: the matrix of host setups, of which `npm run test:labs` runs only a few.
import { setup } from './setup.mjs';
import { runTests } from './tap.mjs';

await setup();
process.exitCode = await runTests(['test/hosts/hosts.test.ts'], {
  env: { SHOAL_TEST_HOSTS: process.argv.slice(2).join(' ') || 'all' },
  timeoutSeconds: 0,
});
