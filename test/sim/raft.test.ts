import t from 'tap';
import { Raft } from '../../src/control/raft/core/raft.ts';
import { scaledToSample, seedCount } from '../support/seeds.ts';
import { FIRST_EXTENDED_SEED } from './raft/config.ts';
import { Coverage } from './raft/coverage.ts';
import { runSeed } from './raft/run.ts';

// Half a minute of CPU time; several minutes on a busy machine.
t.setTimeout(600_000);

/** To reproduce a seed: `npm run sim -- raft --seed N --nodes 3 --trace`. */
const SEEDS = [
  { nodeCount: 3, seeds: 80 },
  { nodeCount: 5, seeds: 30 },
  { nodeCount: 7, seeds: 15 },
] as const;

const seen = new Coverage();

for (const { nodeCount, seeds } of SEEDS) {
  t.test(`${nodeCount} managers: no violation under random faults`, async (t) => {
    let acknowledged = 0;
    let elections = 0;
    for (let seed = 1; seed <= seedCount(seeds); seed++) {
      const result = runSeed(seed, nodeCount, { raft: Raft });
      acknowledged += result.acknowledged;
      elections += result.elections;
      for (const [event, count] of result.coverage) seen.see(event, count);
      if (result.failure !== undefined) t.fail(`seed ${seed}: ${result.failure}`);
    }
    t.ok(elections > scaledToSample(seeds * 2), `${elections} elections`);
    t.ok(acknowledged > scaledToSample(seeds * 30), `${acknowledged} operations were acknowledged`);
  });
}

t.test('no violation when members evict entries and leaders rest', async (t) => {
  for (let n = 0; n < seedCount(40); n++) {
    const seed = FIRST_EXTENDED_SEED + n;
    const nodeCount = n % 3 === 2 ? 5 : 3;
    const result = runSeed(seed, nodeCount, { raft: Raft });
    for (const [event, count] of result.coverage) seen.see(event, count);
    t.equal(result.failure, undefined, `seed ${seed}, ${nodeCount} managers`);
  }
});

t.test('the runs cover all kinds of events', async (t) => {
  for (const [event, count] of seen.counts) t.ok(count >= scaledToSample(10), `${event}: ${count}`);
});

t.test('regressions: seeds that failed before', async (t) => {
  const seeds = [
    // Reordered appends triggered resends of the whole window, faster than they were acknowledged.
    { seed: 4910, nodeCount: 5 },
  ];
  for (const { seed, nodeCount } of seeds)
    t.equal(runSeed(seed, nodeCount, { raft: Raft }).failure, undefined, `seed ${seed}`);
});

t.test('a run is deterministic', async (t) => {
  for (const seed of [3, 14, 15]) {
    const lines: string[] = [];
    const first = runSeed(seed, 5, { raft: Raft, trace: (line) => lines.push(line) });
    const second = runSeed(seed, 5, { raft: Raft });
    t.strictSame(second, first, `seed ${seed}: tracing has no effect`);
    t.ok(lines.length > first.messages, 'the trace contains every message');
  }
});
