import t from 'tap';
import { Orchestrator } from '../../src/control/orchestrate/core/orchestrator.ts';
import { scaledToSample, seedCount } from '../support/seeds.ts';
import { runSeed } from './cluster/run.ts';

// Takes a minute of CPU time, several minutes on a busy machine.
t.setTimeout(600_000);

/** To replay a seed: `npm run sim -- cluster --seed N --trace`. */
const SEEDS = 300;

t.test('services reach their desired state despite node and leader faults', async (t) => {
  const sums = { restarts: 0, replacements: 0, leaders: 0 };
  const faults = new Map<string, number>();
  for (let seed = 1; seed <= seedCount(SEEDS); seed++) {
    const result = runSeed(seed, { orchestrator: Orchestrator });
    sums.restarts += result.restarts;
    sums.replacements += result.replacements;
    sums.leaders += result.leaders;
    for (const [name, count] of result.faults) faults.set(name, (faults.get(name) ?? 0) + count);
    if (result.failure !== undefined) t.fail(`seed ${seed}: ${result.failure}`);
  }
  t.ok(sums.restarts > scaledToSample(SEEDS), `${sums.restarts} restarts`);
  t.ok(sums.replacements > scaledToSample(SEEDS), `${sums.replacements} replacements`);
  t.ok(sums.leaders > scaledToSample(SEEDS * 2), `${sums.leaders} leaders`);
  for (const [name, count] of faults) t.ok(count > scaledToSample(20), `${name}: ${count}`);
});

t.test('they also do while the wall clock steps by years', async (t) => {
  // In seed 147, a task is moved while the leader's clock is behind.
  const seeds = [147, ...Array.from({ length: seedCount(SEEDS / 5) }, (_, i) => i + 1)];
  const failures = seeds
    .map((seed) => runSeed(seed, { orchestrator: Orchestrator, hasClockSteps: true }))
    .flatMap(({ seed, failure }) => (failure === undefined ? [] : `seed ${seed}: ${failure}`));
  t.strictSame(failures, []);
});

t.test('the same seed gives the same run', async (t) => {
  for (const seed of [3, 14, 15]) {
    const lines: string[] = [];
    const first = runSeed(seed, { orchestrator: Orchestrator, trace: (line) => lines.push(line) });
    t.strictSame(runSeed(seed, { orchestrator: Orchestrator }), first, `seed ${seed}`);
    t.ok(lines.length > first.commits, 'the trace contains every change');
  }
});
