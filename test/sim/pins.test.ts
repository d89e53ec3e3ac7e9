import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { Orchestrator } from '../../src/control/orchestrate/core/orchestrator.ts';
import { loadMutant } from '../support/mutate.ts';
import { scaledToSample, seedCount } from '../support/seeds.ts';
import { runPinSeed } from './cluster/pins.ts';
import type { OrchestratorClass } from './cluster/world.ts';

t.setTimeout(300_000);

const SEEDS = 150;

t.test('no pinned replica runs on another node, or twice on its own', async (t) => {
  const sums = { returns: 0, releases: 0, moves: 0 };
  for (let seed = 1; seed <= seedCount(SEEDS); seed++) {
    const result = runPinSeed(seed, Orchestrator);
    if (result.failure !== undefined) t.fail(`seed ${seed}: ${result.failure}`);
    for (const name of ['returns', 'releases', 'moves'] as const) sums[name] += result[name];
  }
  t.ok(sums.returns > scaledToSample(5 * SEEDS), `${sums.returns} tasks started on existing data`);
  t.ok(sums.releases > scaledToSample(SEEDS / 5), `${sums.releases} releases`);
  t.ok(sums.moves > scaledToSample(SEEDS / 10), `${sums.moves} moves`);
});

t.test('detects a task that starts while its predecessor runs', async (t) => {
  const root = dirname(dirname(dirname(fileURLToPath(import.meta.url))));
  const mutant = await loadMutant<OrchestratorClass>(
    root,
    join(t.testdir(), 'mutant'),
    { core: 'src/control/orchestrate/core', entry: 'orchestrator', name: 'Orchestrator' },
    [{ file: 'pins.ts', find: 'if (this.#isInUse(nodeId, task, data)) return {};', put: '' }],
  );
  let found: string | undefined;
  for (let seed = 1; seed <= SEEDS && found === undefined; seed++)
    found = runPinSeed(seed, mutant).failure;
  t.match(found, /two processes write/);
});
