// @covers src/tools/setup src/dataplane/host src/agent/host
import t from 'tap';
import { PROFILES } from '../providers/profiles.js';
import { runScenario } from '../providers/scenario.js';
import { cannotBuildWorld } from '../providers/world.js';

t.test('one host in a VPC of AWS', { skip: cannotBuildWorld }, (t) =>
  runScenario(t, PROFILES.aws, ['a']),
);
