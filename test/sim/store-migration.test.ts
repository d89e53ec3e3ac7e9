import assert from 'node:assert/strict';
import t from 'tap';
import { seedCount } from '../support/seeds.ts';
import type { SimManager } from './store/manager.ts';
import { StoreWorld } from './store/world.ts';

function upgrade(manager: SimManager): void {
  manager.crash();
  manager.isUpgraded = true;
  manager.start();
}

const formatOf = ({ process }: SimManager) => process?.replica?.store.format;

/** Stops three managers of 0.9 with different logs: one lags, and the leader has entries that nobody else has. */
async function diverge(world: StoreWorld): Promise<void> {
  await world.begin(3);
  await world.time.advance(200);
  const leader = world.leader!;
  const [lagging, current] = world.managers.filter((one) => one !== leader) as [
    SimManager,
    SimManager,
  ];
  lagging.crash();
  await world.time.advance(200);
  void current.process?.raft.snapshot();
  await world.time.advance(200);
  current.crash();
  await world.time.advance(300);
  leader.crash();
  const ends = world.managers.map(({ disk }) => disk.entries.at(-1)?.index);
  assert.equal(new Set(ends).size, 3, `the logs differ: ${ends}`);
}

/**
 * Upgrades all managers together. `victims` crash after the given number of events, counted from the first election.
 *
 * @returns Whether that was before every manager had saved its migrated store.
 */
async function crashAtStep(seed: number, step: number, victims: 'leader' | 'follower' | 'all') {
  using world = new StoreWorld(seed, { isUpgraded: false });
  await diverge(world);
  const isSaved = ({ disk }: SimManager) => disk.snapshot?.content.includes('"schema":15') === true;
  let events = 0;
  let hasCrashed = false;
  for (const manager of world.managers) {
    manager.afterEvent = () => {
      const { leader, managers } = world;
      if (leader === undefined || events++ !== step || managers.every(isSaved)) return;
      hasCrashed = true;
      const chosen = { leader: [leader], follower: [managers[leader.raftId % 3]!], all: managers };
      for (const victim of chosen[victims]) {
        victim.crash();
        world.time.after(world.prng.nextBelow(2_000), {}, () => victim.start());
      }
    };
    upgrade(manager);
  }
  await world.until('all have saved the migrated store', () => world.managers.every(isSaved));
  await world.time.advance(200);
  await world.check();
  assert.deepEqual(
    world.managers.flatMap(({ fatal }) => fatal),
    [],
  );
  return hasCrashed;
}

for (const victims of ['leader', 'follower', 'all'] as const)
  t.test(
    `a crash of ${victims === 'all' ? 'all managers' : `a ${victims}`} at every step loses nothing`,
    async (t) => {
      // A sample takes every fifth step.
      const stride = Math.ceil(5 / seedCount(5));
      let step = 0;
      while (await crashAtStep(1, step, victims)) step += stride;
      t.ok(step > 20, `${step} steps`);
    },
  );

t.test('a rolling upgrade under faults loses nothing', async (t) => {
  let requests = 0;
  for (let seed = 1; seed <= seedCount(15); seed++) {
    using world = new StoreWorld(seed, { isUpgraded: false });
    await world.begin(3);
    for (const manager of world.managers) {
      await world.injectFault();
      await world.injectFault();
      upgrade(manager);
    }
    await world.injectFault();
    await world.check().catch((cause) => assert.fail(new Error(`seed ${seed}: ${cause.message}`)));
    assert.deepEqual(
      world.managers.flatMap(({ fatal }) => fatal),
      [],
      `seed ${seed}`,
    );
    requests += world.calls.size;
  }
  t.ok(requests > 300, `${requests} requests`);
});

t.test('an upgraded leader hands over while an older manager is connected', async (t) => {
  const seen: unknown[] = [];
  {
    using world = new StoreWorld(1, { isUpgraded: false });
    await world.begin(1);
    const old = world.leader!;
    const others = world.managers.filter((one) => one !== old);
    for (const manager of others) {
      upgrade(manager);
      await world.time.advance(2_000);
      void old.process?.raft.transferLeadership(manager.raftId).catch(() => {});
      await world.time.advance(3_000);
      seen.push([world.leader === old, formatOf(manager)]);
    }
  }
  t.strictSame(seen, [
    [true, 'previous'],
    [true, 'previous'],
  ]);
});

t.test(
  'one upgraded manager of three never migrates, and two do not wait for the third',
  async (t) => {
    const seen: unknown[] = [];
    {
      using world = new StoreWorld(1, { isUpgraded: false });
      await world.begin(1);
      const [first, second, third] = world.managers as [SimManager, SimManager, SimManager];
      upgrade(first);
      await world.time.advance(3_000);
      void world.leader?.process?.raft.transferLeadership(first.raftId).catch(() => {});
      first.afterEvent = () => {
        if (first.isLeader) for (const one of [second, third]) one.crash();
      };
      await world.time.advance(3_000);
      first.afterEvent = () => {};
      seen.push(
        second.process,
        first.disk.entries.some(({ data }) => data[0] === 3),
      );

      upgrade(second);
      await world.until('migrated', () => formatOf(second) === 'current');
      const stored = third.disk.entriesWritten;
      third.start();
      await world.time.advance(10_000);
      seen.push(third.fatal, third.disk.entriesWritten - stored, world.leader?.isUpgraded);
      upgrade(third);
      await world.check();
    }
    t.strictSame(seen, [undefined, false, [], 0, true]);
  },
);
