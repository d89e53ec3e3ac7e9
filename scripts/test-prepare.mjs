// `node scripts/test-prepare.mjs`: builds what `npm test` and the core labs would build first. `.ci/run` calls it
// beside the checks.
import { buildReleases } from './releases.mjs';
import { setup } from './setup.mjs';
import { CORE_LABS } from './suites.mjs';
import { bundlePackages } from './test-loader/packages.mjs';
import { writeTree } from './test-loader/tree.mjs';

await setup();
await bundlePackages();
await writeTree();
await buildReleases(CORE_LABS);
