// `npm run sim [-- SEEDS]`: the simulations and scenarios of gossip with SEEDS seeds (default 100).
// `npm run sim -- raft|cluster|fleet …`: see test/sim/main.ts.
import { setup } from './setup.mjs';
import { runTests } from './tap.mjs';

const [first = '100'] = process.argv.slice(2);
await setup('tools');
if (/^[1-9]\d*$/.test(first)) process.exit(await gossip(Number(first)));
await import('../test/sim/main.ts');

/**
 * These simulations are tests that read the number of seeds from their environment.
 *
 * @param {number} seeds
 */
async function gossip(seeds) {
  const files = [
    'test/sim/swim.test.ts',
    'test/sim/swim-lost.test.ts',
    'test/sim/records-convergence.test.ts',
    'test/sim/acknowledgements.test.ts',
    'test/gossip/core/scenarios.test.ts',
  ];
  const env = { SIM_SEEDS: String(seeds), FUZZ_FACTOR: String(Math.ceil(seeds / 12)) };
  return runTests(files, { env, timeoutSeconds: 0 });
}
