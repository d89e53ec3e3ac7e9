import t from 'tap';
import { seedCount } from '../support/seeds.ts';
import { detectionMs, idleWorld, names, QUIET, settledWorld } from './swim-world.ts';

const seeds = Array.from(
  { length: Number(process.env['SIM_SEEDS'] ?? seedCount(3)) },
  (_, i) => i + 1,
);

t.test('all members know of a lost host within three seconds', async (t) => {
  for (const seed of seeds)
    for (const count of [2, 3, 10, 60]) {
      const worlds = {
        resting: idleWorld(count, seed),
        awake: settledWorld(count, { ...QUIET, seed }),
      };
      for (const [name, world] of Object.entries(worlds)) {
        world.powerOff('n2');
        const tookMs = detectionMs(world, ['n2']);
        t.ok(tookMs <= 3_000, `seed ${seed}, ${count} ${name}: ${Math.round(tookMs)} ms`);
      }
    }
});

t.test('a host is found although its watcher is lost with it', async (t) => {
  for (const seed of seeds) {
    const world = idleWorld(40, seed);
    const lost = world.prng.shuffle(names(40)).slice(0, 10);
    for (const id of lost) world.powerOff(id);
    const tookMs = detectionMs(world, lost);
    t.ok(tookMs <= 3_500, `seed ${seed}: ${Math.round(tookMs)} ms`);
  }
});

t.test('a hint makes a lost host known before its heartbeat is overdue', async (t) => {
  for (const seed of seeds) {
    const world = idleWorld(8, seed);
    world.powerOff('n2');
    world.input('n5', { kind: 'check', member: world.node('n2').id });
    const tookMs = detectionMs(world, ['n2']);
    t.ok(tookMs <= 1_600, `seed ${seed}: ${Math.round(tookMs)} ms`);
  }
});

t.test('neither 5 % loss nor pauses of three seconds get a member called dead', async (t) => {
  for (const seed of seeds) {
    const world = idleWorld(20, seed);
    world.loss = 0.05;
    for (let pauses = 0; pauses < 20; pauses++) {
      world.stall(`n${1 + world.prng.nextBelow(20)}`, 3_000);
      world.run(world.nowMs + 10_000);
    }
    t.ok(world.seen.some(({ to }) => to === 'suspect'));
    t.strictSame(
      world.seen.filter(({ to }) => to === 'dead'),
      [],
      `seed ${seed}`,
    );
  }
});

t.test('a link that is down for a second gets no member called dead', async (t) => {
  for (const seed of seeds) {
    const world = idleWorld(10, seed);
    for (let outages = 0; outages < 20; outages++) {
      world.partition([['n2']]);
      world.run(world.nowMs + 1_000);
      world.heal();
      world.run(world.nowMs + 5_000 + 30_000 * world.prng.nextFloat());
    }
    t.notOk(
      world.seen.some(({ to }) => to === 'dead'),
      `seed ${seed}`,
    );
  }
});

t.test('the reports of a minority do not kill members of the majority after healing', async (t) => {
  for (const seed of seeds)
    for (const forMs of [1_800, 2_200, 2_600, 5_000]) {
      const world = idleWorld(12, seed);
      const minority = names(4);
      world.partition([minority]);
      world.run(world.nowMs + forMs);
      world.heal();
      world.run(world.nowMs + 10_000);
      const wrong = world.seen.filter(
        ({ by, member, to }) =>
          to === 'dead' && minority.includes(by) === minority.includes(member),
      );
      t.strictSame(wrong, [], `seed ${seed}, ${forMs} ms`);
      t.ok(world.isConverged());
    }
});

t.test('a suspect gets about as many packets from 120 members as from 30', async (t) => {
  const [few = 0, many = 0] = [30, 120].map((count) => {
    const world = idleWorld(count, 1);
    world.stall('n2', 60_000);
    world.run(world.nowMs + 10_000, () => world.seen.some(({ to }) => to === 'suspect'));
    world.run(world.nowMs + 1_000);
    const { backlog } = world.node('n2');
    const before = backlog.length;
    world.run(world.nowMs + 2_000);
    return backlog.length - before;
  });
  t.ok(few > 0 && many < 2 * few, `${many} against ${few}`);
});

t.test('a multihomed member outlasts a failover, and is still found if it is lost', async (t) => {
  for (const seed of seeds) {
    const world = idleWorld(3, seed);
    for (const [id, peers] of Object.entries({ n1: ['n2'], n2: ['n1', 'n3'], n3: ['n2'] }))
      world.input(id, { kind: 'multihomed', members: new Set(peers) });
    world.partition([['n2'], ['n1', 'n3']]);
    world.run(world.nowMs + 3_000);
    world.partition([names(3)]);
    world.run(world.nowMs + 30_000);
    t.strictSame(
      world.seen.filter(({ to }) => to === 'dead'),
      [],
      `seed ${seed}`,
    );
    world.powerOff('n2');
    t.ok(detectionMs(world, ['n2']) <= 10_000);
  }
});
