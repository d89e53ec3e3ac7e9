import t from 'tap';
import { PROFILES } from './profiles.ts';
import { runScenario } from './scenario.ts';
import { cannotBuildWorld } from './world.ts';

for (const [name, profile] of Object.entries(PROFILES))
  t.test(name, { skip: cannotBuildWorld, timeout: 900_000 }, (t) => runScenario(t, profile));
