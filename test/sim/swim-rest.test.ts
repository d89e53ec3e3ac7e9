import t from 'tap';
import { seedCount } from '../support/seeds.ts';
import { detectionMs, idleWorld, names, QUIET, type SwimWorld } from './swim-world.ts';

const seeds = Array.from(
  { length: Number(process.env['SIM_SEEDS'] ?? seedCount(5)) },
  (_, i) => i + 1,
);
const RESTLESS = { ...QUIET.swim, restAfterIntervals: Number.POSITIVE_INFINITY };

function packetsPerSecond(world: SwimWorld): number {
  const { packets } = world;
  world.run(world.nowMs + 60_000);
  return (world.packets - packets) / world.up.length / 60;
}

t.test('a member at rest sends little more than its heartbeat, also after a failure', async (t) => {
  for (const count of [3, 16]) {
    const world = idleWorld(count, 1);
    t.ok(packetsPerSecond(world) < 1.3, `${count} members`);
    t.strictSame(world.seen, []);
    world.powerOff('n2');
    world.run(world.nowMs + 330_000);
    t.ok(packetsPerSecond(world) < 1.4);
  }
});

t.test('heartbeats at rest follow each other at once, so that a member wakes once', async (t) => {
  for (const seed of seeds) {
    const world = idleWorld(16, seed);
    world.run(world.nowMs + 30_000);
    const counts = Array.from({ length: 100 }, () => {
      const { packets } = world;
      world.run(world.nowMs + 100);
      return world.packets - packets;
    });
    const inWaves = counts.toSorted((a, b) => b - a).slice(0, 20);
    t.ok(inWaves.reduce((a, b) => a + b) >= 16 * 9, `seed ${seed}`);
  }
});

t.test('rest delays the detection of failures by little', async (t) => {
  const faults: [string, number, (world: SwimWorld, lost: string[]) => void, number][] = [
    ['exit', 0, (world) => world.kill('n1'), 500],
    ['host off', 0, (world) => world.powerOff('n1'), 1_000],
    ['partition', 0.4, (world, lost) => world.partition([lost]), 2_500],
  ];
  for (const count of [2, 5, 16])
    for (const [name, share, inject, delayMsMax] of faults) {
      const lost = names(Math.max(1, share * count));
      const [resting = 0, restless = 0] = [QUIET.swim, RESTLESS].map((swim) => {
        const times = seeds.map((seed) => {
          const world = idleWorld(count, seed, swim);
          inject(world, lost);
          return detectionMs(world, lost);
        });
        return Math.round(times.reduce((a, b) => a + b) / times.length);
      });
      t.ok(resting < restless + delayMsMax, `${name} of ${count}: ${resting} and ${restless} ms`);
    }
});

t.test('a member that only detours reach is not left to the ring', async (t) => {
  for (const seed of seeds) {
    const world = idleWorld(5, seed);
    world.hub = 'n1';
    world.links.set('n3', { dropsUdp: true });
    world.run(world.nowMs + 120_000);
    t.notOk(world.seen.some(({ to }) => to === 'dead'));
    world.powerOff('n3');
    t.ok(detectionMs(world, ['n3']) < 10_000, `seed ${seed}`);
  }
});

t.test('lost heartbeats cause no suspicion', async (t) => {
  for (const seed of seeds) {
    const world = idleWorld(10, seed);
    world.loss = 0.02;
    world.run(world.nowMs + 300_000);
    t.strictSame(world.seen, []);
  }
});
