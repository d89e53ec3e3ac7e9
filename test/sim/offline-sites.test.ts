import t from 'tap';
import { IS_SAMPLE } from '../support/seeds.ts';
import { LAYOUTS, OUTAGES, runOfflineCase, STORIES } from './shops/offline-site.ts';

for (const shape of ['global', 'replicated', 'pinned', 'start-first'] as const)
  t.test(`${shape}: a site that was offline runs only its last release`, async (t) => {
    let seed = 0;
    for (const [name, story] of Object.entries(STORIES))
      for (const layout of LAYOUTS)
        for (const outage of OUTAGES) {
          if (++seed % 2 === 0 && IS_SAMPLE) continue;
          t.doesNotThrow(
            () => runOfflineCase({ shape, layout, outage, story, seed }),
            `${name}: ${layout.replicas} on ${layout.nodes}, ${outage}, seed ${seed}`,
          );
        }
  });
