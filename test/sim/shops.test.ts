import t from 'tap';
import { seedCount } from '../support/seeds.ts';
import { HastyOrchestrator } from './shops/hasty-orchestrator.ts';
import { liveChain } from './shops/life.ts';
import { mixOperations } from './shops/operations.ts';

t.test('a chain of shops keeps serving through releases, outages and power failures', async (t) => {
  for (let seed = 1; seed <= seedCount(100); seed++)
    t.doesNotThrow(() => liveChain(seed), `seed ${seed}`);
});

t.test(
  'no mix of operations and outages gets a service stuck, or starts a second writer',
  async (t) => {
    for (let seed = 1; seed <= seedCount(200); seed++)
      t.doesNotThrow(() => mixOperations(seed), `seed ${seed}`);
  },
);

t.test('the invariants fail if a task is stopped before its download', async (t) => {
  for (const seed of [1, 2, 3])
    t.throws(() => liveChain(seed, HastyOrchestrator), /serves no client/, `seed ${seed}`);
});
