// `node scripts/test-prepare.mjs`: builds all that a run of the tests would build first. `.ci/run` calls it beside
// the checks.
import { buildReleases } from './releases.mjs';
import { setup } from './setup.mjs';
import { bundlePackages } from './test-loader/packages.mjs';
import { writeTree } from './test-loader/tree.mjs';

await setup();
await bundlePackages();
await writeTree();
await buildReleases();
