/** Validates the files that partition-examples.release.ts runs. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { TOPOLOGIES } from '../../src/faults/wire/messages.ts';
import { planCompose } from '../../src/gameday/compose-plan.ts';
import { commandsOf, readScenario } from '../../src/gameday/scenario.ts';
import { selectApps } from './catalog.ts';

for (const { name, dir } of selectApps(['etcd', 'redis-sentinel']))
  t.test(`the partition test of ${name} is valid and short`, async (t) => {
    const path = join(dir, 'partitions.yaml');
    const scenario = readScenario(path);
    const lines = readFileSync(path, 'utf8').trimEnd().split('\n');
    t.ok(lines.length <= 40 && lines.every(({ length }) => length <= 100));
    t.ok(scenario.compose && scenario.writes);
    t.doesNotThrow(() => planCompose(scenario, scenario.compose!, (warning) => t.fail(warning)));
    if (name !== 'etcd') return;
    t.ok(
      commandsOf(scenario).every(({ run }) => Array.isArray(run)),
      'no command needs a shell',
    );
    t.strictSame(
      scenario.steps.flatMap(({ faults }) => faults.map(({ topology }) => topology)),
      TOPOLOGIES,
    );
  });
