import t from 'tap';
import { fuzzRuns } from '../support/fuzz.ts';
import { runReachabilitySeed } from './cluster/reachability/run.ts';
import { ReachabilityWorld } from './cluster/reachability/world.ts';

t.setTimeout(600_000);

/** To replay a seed: `npm run sim -- reachability --seed N --trace`. */
const SEEDS = 10;
const { run } = ReachabilityWorld;
const accepting = async (world: ReachabilityWorld) =>
  [...(await world.changeEverywhere()).keys()].sort();

t.test('a connected majority accepts changes, and leadership settles', async (t) => {
  for (let seed = 1; seed <= fuzzRuns(SEEDS); seed++)
    t.equal((await runReachabilitySeed(seed)).failure, undefined, `seed ${seed}`);
});

for (const [name, block] of [
  ['a failed uplink', 'drop'],
  ['a stateful firewall', 'new'],
] as const)
  t.test(`a leader that cannot be dialled is replaced once: ${name}`, async (t) => {
    const seen = await run({}, async (world) => {
      world.block(0, block);
      // The changes are still pending when the leader is replaced.
      const accepted = await accepting(world);
      await world.time.run(70_000);
      return { accepted, hasMoved: world.leader !== 0, changes: world.leaderChanges };
    });
    t.strictSame(seen, { accepted: [0, 1, 2], hasMoved: true, changes: 1 });
  });

t.test('a manager of the previous release does not move the leadership', async (t) => {
  const changes = await run({ previous: 2 }, async (world) => {
    world.managers[2]!.isShutOut = true;
    for (const block of ['drop', undefined] as const) {
      world.block(2, block);
      for (const to of [0, 1]) world.block(to, block, [2]);
      await world.time.run(block ? 30_000 : 120_000);
    }
    return world.leaderChanges;
  });
  t.equal(changes, 0);
});

t.test('without the leader watch, the majority refuses changes', async (t) => {
  const accepted = await run({ hasWatch: false }, async (world) => {
    world.block(0, 'drop');
    await world.time.run(30_000);
    return accepting(world);
  });
  t.strictSame(accepted, [0]);
});

t.test('the only better manager takes over although its log is shorter', async (t) => {
  const seen = await run({}, async (world) => {
    world.block(1, 'drop');
    for (const to of [0, 2]) world.block(to, 'drop', [1]);
    await world.changeEverywhere();
    const [ahead = 0, behind = 0] = world.managers.map(({ replica }) => replica.status.lastIndex);
    world.block(1, undefined);
    world.block(0, 'drop');
    await world.time.run(30_000);
    return { wasBehind: behind < ahead, leader: world.leader, accepted: await accepting(world) };
  });
  t.strictSame(seen, { wasBehind: true, leader: 1, accepted: [0, 1, 2] });
});

t.test('a leader that stops hands over to a manager that it can dial', async (t) => {
  const leader = await run({}, async (world) => {
    world.block(1, 'drop');
    await world.time.run(5_000);
    void world.managers[0]!.replica.raft.transferLeadership();
    await world.time.run(1_000);
    return world.leader;
  });
  t.equal(leader, 2);
});

t.test('a leader that no worker reaches hands over to one that they do', async (t) => {
  const seen = await run({ workers: 2 }, async (world) => {
    for (const manager of [0, 1]) world.block(manager, 'drop', [3, 4]);
    await world.time.run(150_000);
    return [world.leader, world.leaderChanges];
  });
  t.strictSame(seen, [2, 1]);
});

const NO_BETTER: Record<string, (world: ReachabilityWorld) => void> = {
  'each manager can dial only the next': (world) => {
    for (const to of [0, 1, 2]) world.block(to, 'drop', [(to + 1) % 3]);
  },
  'a follower cannot be dialled': (world) => world.block(2, 'drop'),
  'all workers are offline': (world) => {
    for (const manager of [0, 1, 2]) world.block(manager, 'drop', [3, 4]);
  },
  'the workers are split between the managers': (world) => {
    world.block(0, 'drop', [3]);
    world.block(1, 'drop', [4]);
  },
  'the workers reach only a manager that the others cannot dial': (world) => {
    world.block(1, 'drop');
    for (const manager of [0, 2]) world.block(manager, 'drop', [3, 4]);
  },
};
for (const [name, arrange] of Object.entries(NO_BETTER))
  t.test(`the leader stays if ${name}`, async (t) => {
    const changes = await run({ workers: 2 }, async (world) => {
      arrange(world);
      await world.time.run(90_000);
      return world.leaderChanges;
    });
    t.equal(changes, 0);
  });

t.test('a link that flaps at whichever manager leads stops moving the leadership', async (t) => {
  const [early, late] = await run({}, async (world) => {
    const counts: number[] = [];
    for (let flap = 1; flap <= 20; flap++) {
      world.block(world.leader ?? 0, 'drop');
      await world.time.run(12_000);
      world.network.heal();
      await world.time.run(6_000);
      if (flap % 10 === 0) counts.push(world.leaderChanges);
    }
    return counts;
  });
  t.ok(early! >= 1 && early! <= 6, `${early} changes`);
  t.equal(late, early);
});

t.test("only a trusted worker's claim moves the leadership, and ever more rarely", async (t) => {
  const lie = (untrusted: number[]) =>
    run({ workers: 1, untrusted }, async (world) => {
      world.workers[0]!.isLying = true;
      await world.time.run(300_000);
      return { changes: world.leaderChanges, asked: world.workers[0]!.dialChecks };
    });
  t.strictSame(await lie([3]), { changes: 0, asked: 0 });
  const { changes } = await lie([]);
  t.ok(changes >= 1 && changes <= 12, `${changes} changes`);
});

t.test('a healthy swarm stays idle', async (t) => {
  const countDials = (isAtLeader: boolean) =>
    run({ workers: 2 }, async (world) => {
      if (isAtLeader) await world.makeLeader(1);
      await world.time.run(70_000);
      const indexOf = () => world.managers[0]!.replica.status.lastIndex;
      const [dials, index] = [world.network.dials, indexOf()];
      await world.time.run(200_000);
      return { dials: world.network.dials - dials, writes: indexOf() - index };
    });
  t.strictSame(await countDials(true), { dials: 0, writes: 0 }, 'a session proves it');
  t.strictSame(
    await countDials(false),
    { dials: 2, writes: 0 },
    'one worker is asked, less and less',
  );
});
