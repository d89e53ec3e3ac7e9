// @covers src/tools/setup src/dataplane/host src/agent/host
import t from 'tap';
import { PROFILES } from './profiles.js';
import { runScenario } from './scenario.js';
import { cannotBuildWorld } from './world.js';

for (const [name, profile] of Object.entries(PROFILES))
  t.test(name, { skip: cannotBuildWorld, timeout: 900_000 }, (t) => runScenario(t, profile));
