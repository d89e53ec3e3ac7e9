import t from 'tap';
import { PROFILES } from '../providers/profiles.ts';
import { runScenario } from '../providers/scenario.ts';
import { cannotBuildWorld } from '../providers/world.ts';

t.test('one host in a VPC of AWS', { skip: cannotBuildWorld }, (t) =>
  runScenario(t, PROFILES.aws, ['a']),
);
