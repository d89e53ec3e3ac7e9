import assert from 'node:assert/strict';
import t from 'tap';
import { Prng } from '../../src/base/prng.ts';
import { endpointKey } from '../../src/dataplane/core/gso-control.ts';
import { GsoCheck } from '../../src/dataplane/paths/core/gso-check.ts';
import { seedCount } from '../support/seeds.ts';
import { type NodePlan, PathsWorld, type SimNode } from './paths-world.ts';

const seeds = (runs: number) => Array.from({ length: seedCount(runs) }, (_, i) => i + 1);
const hasEqualTail = (batch: readonly Buffer[]) => batch[0]!.length === batch.at(-1)!.length;

const BROKEN_NICS: Record<string, SimNode['segment']> = {
  'drops all': () => [],
  'keeps the first segment': (batch) => batch.slice(0, 1),
  'keeps the last segment': (batch) => batch.slice(-1),
  'damages a payload': (batch) => batch.with(1, Buffer.from(batch[1]!).fill(0, 900, 916)),
  'does not segment': (batch) => [Buffer.concat(batch)],
  'fails with an equal tail': (batch) => (hasEqualTail(batch) ? [] : batch),
  'fails with a short tail': (batch) => (hasEqualTail(batch) ? batch : batch.slice(0, -1)),
};

const LAYOUTS: Record<string, Record<string, NodePlan>> = {
  vxlan: { a: {}, b: {} },
  'from behind NAT': { a: { nat: 'symmetric' }, b: {} },
  'to a node behind NAT': { a: {}, b: { nat: 'port-restricted' } },
  relayed: { a: { nat: 'symmetric' }, b: { nat: 'symmetric' }, r: {} },
};

function settled(plans: Record<string, NodePlan>, seed = 1): PathsWorld {
  const world = new PathsWorld(seed, plans);
  world.run(15);
  world.changes.length = 0;
  return world;
}

/** Node a sends bulk traffic, and its driver reports the batches. */
function transfer(world: PathsWorld, seconds: number, peers = ['b']): void {
  const a = world.node('a');
  for (let passed = 0; passed < seconds; passed += 0.5) {
    const hops = peers.flatMap((peer) => a.carrier.hopOfFrame(peer, world.nowMs) ?? []);
    const endpoints = hops.map(({ to }) => endpointKey(to)).filter((one) => !a.gsoOff.has(one));
    world.step('a', { kind: 'batched', endpoints });
    world.run(0.5);
  }
}

t.test('a NIC that breaks is bypassed in 4 s, and used again after its repair', async (t) => {
  for (const [layout, plans] of Object.entries(LAYOUTS))
    for (const seed of seeds(1)) {
      const world = settled(plans, seed);
      const a = world.node('a');
      for (const [nic, segment] of Object.entries(BROKEN_NICS)) {
        const what = `${layout}, ${nic}, seed ${seed}`;
        transfer(world, 1 + world.prng.nextBelow(4));
        a.segment = segment;
        transfer(world, 4);
        const { to, relay = 'b' } = a.carrier.hopOfFrame('b', world.nowMs)!;
        assert.deepEqual([...a.gsoOff], [endpointKey(to)], what);
        transfer(world, 12);
        assert.ok(world.report('a', relay).isGsoOff, what);
        a.segment = (batch) => batch;
        world.run(11);
        assert.equal(a.gsoOff.size, 0, what);
        t.equal(world.changes.splice(0).length, 2, `${what}: nothing else changes`);
      }
    }
});

t.test('other failures do not turn GSO off', async (t) => {
  const failures: Record<string, (world: PathsWorld) => unknown> = {
    loss: (world) => Object.assign(world, { loss: world.prng.nextFloat() * 0.4 }),
    delay: (world) => Object.assign(world, { delayMs: world.prng.nextBelow(1500) }),
    partition: (world) => Object.assign(world, { loss: Number(world.prng.chance(0.4)) }),
    'one-way partition'(world) {
      const muted = ['a', 'b'][world.prng.nextBelow(4)];
      world.blocks = (from) => from === muted;
    },
    'small MTU': (world) =>
      Object.assign(world.node('b'), { mtuBytes: 600 + world.prng.nextBelow(900) }),
    'a queue that drops the tail of each burst'(world) {
      const room = 1 + world.prng.nextBelow(5);
      let burst = { atMs: 0, count: 0 };
      world.blocks = () => {
        if (burst.atMs !== world.nowMs) burst = { atMs: world.nowMs, count: 0 };
        return ++burst.count > room;
      };
    },
  };
  for (const [name, change] of Object.entries(failures))
    for (const seed of seeds(2)) {
      const world = settled(Object.values(LAYOUTS)[(seed - 1) % 4]!, seed);
      for (let round = 0; round < 12; round++) {
        change(world);
        transfer(world, 1 + world.prng.nextBelow(8));
      }
      assert.ok(world.node('a').gsoTrials > 0);
      t.notMatch(world.changes.join(), /without GSO/, `${name}, seed ${seed}`);
    }
});

t.test('a check ends, and tells random loss from a broken NIC', async (t) => {
  const prng = new Prng(1);
  const run = (loss: number, batchLoss: number) => {
    const check = new GsoCheck(prng, false);
    for (let count = 0, trial = check.nextTrial(); trial; trial = check.nextTrial()) {
      assert.ok(++count < 90);
      for (const id of [...(prng.chance(batchLoss) ? [] : trial.batchIds), ...trial.controlIds])
        if (!prng.chance(loss)) check.onAnswer(id);
    }
    return check.result;
  };
  const countBroken = (loss: number, batchLoss: number) =>
    Array.from({ length: 1000 }, () => run(loss, batchLoss)).filter((one) => one === 'broken')
      .length;
  for (const loss of [0.01, 0.1, 0.2, 0.3, 0.5, 0.9]) t.equal(countBroken(loss, 0), 0, `${loss}`);
  t.equal(countBroken(0, 0.3), 0, 'a virtual link loses whole batches');
  t.ok(countBroken(0.1, 1) > 950, 'a broken NIC on a lossy path');
});

t.test('checks cost nothing at rest, and little among many peers', async (t) => {
  const peers = Array.from({ length: 24 }, (_, i) => `p${i}`);
  const plans = Object.fromEntries(peers.map((id) => [id, { peers: ['a'] }]));
  const world = settled({ a: {}, ...plans });
  const a = world.node('a');
  t.equal(a.gsoTrials, 0);
  world.step('a', { kind: 'check-gso', peers: [...peers, 'unknown'] });
  t.equal(a.carrier.gsoChecks().length, peers.length);
  world.run(60);
  t.equal(a.gsoTrials, 2 * peers.length, 'a requested check runs once');
  a.gsoTrials = 0;
  transfer(world, 10, peers);
  t.ok(a.gsoTrials <= 2 * 4 * 10, 'four checks per second');
  a.segment = () => [];
  transfer(world, 5, peers);
  t.equal(a.gsoOff.size, peers.length, 'the first failure makes the other checks urgent');
  world.step('a', { kind: 'peers', set: [], removed: peers.slice(1) });
  world.introduce('a', 'p0', false);
  t.equal(a.gsoOff.size, 0, 'removed and dead peers are forgotten');
});
