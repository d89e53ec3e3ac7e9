import t from 'tap';
import { RoundTrees } from '../../src/gossip/core/round-tree.ts';
import { SILENT_MS } from '../../src/gossip/core/rounds.ts';
import { SILENCE_INTERVAL_MS } from '../../src/gossip/core/silent-members.ts';
import { CrowdedWorld } from './crowded-world.ts';
import type { SimNode } from './records-world.ts';
import { type Ended, RoundsWorld, TOPIC } from './rounds-world.ts';

const FACTOR = Number(process.env['FUZZ_FACTOR'] ?? 1);

const countMessages = (world: RoundsWorld) =>
  world.up().reduce((sum, { core }) => sum + (core.counters.get('round_messages_sent') ?? 0), 0);
const isClean = ({ missing, skipped }: Ended) => missing.length + skipped.length === 0;

t.test('a confirmed change costs two messages for each node, and no new connection', async (t) => {
  for (const count of [4, 30]) {
    const world = RoundsWorld.settled(1, count);
    const read = () => ({
      messages: countMessages(world),
      gossip: world.gossipCount,
      connections: world.up().map(({ connections }) => connections.size),
    });
    const before = read();
    const ended = world.confirm(world.node(1));
    t.ok(isClean(ended) && ended.tookMs < 40, `${ended.tookMs} ms`);
    t.strictSame(read(), { ...before, messages: before.messages + 2 * (count - 1) });
    t.ok(Math.max(...before.connections) <= 6);
    t.strictSame(world.violations, []);
  }
});

t.test('a frozen node costs the swarm one timeout, and counts again when it wakes', async (t) => {
  const world = RoundsWorld.settled(2, 24);
  for (const frozen of world.up().slice(4, 12)) {
    frozen.frozen = [];
    const waits = [0, 1, 2, 3, 0, 1].map((index) => {
      world.run(30);
      return world.confirm(world.node(index));
    });
    const tookMs = waits.reduce((sum, wait) => sum + wait.tookMs, 0);
    t.ok(tookMs > SILENT_MS && tookMs < 1000, `${tookMs} ms`);
    t.ok(waits.every(({ missing, skipped }) => missing.length === 0 && `${skipped}` === frozen.id));
    world.thaw(frozen);
    world.run(500);
    t.ok(world.agree(TOPIC));
    t.ok([0, 1, 2, 3].every((index) => isClean(world.confirm(world.node(index)))));
    world.run(SILENCE_INTERVAL_MS);
  }
  t.strictSame(world.violations, []);
});

t.test('no origin dials a frozen node', async (t) => {
  const world = RoundsWorld.settled(2, 24);
  const frozen = world.node(23);
  const neighbours = [...frozen.connections];
  frozen.frozen = [];
  for (const node of world.up().slice(0, 23)) world.confirm(node);
  t.strictSame([...frozen.connections], neighbours);
});

t.test('rounds do not prolong an overload of all nodes', async (t) => {
  for (let seed = 1; seed <= FACTOR; seed++) {
    const [idle, overloaded] = [0, 200].map((workMsMax) => {
      const world = CrowdedWorld.settled(seed, 40);
      let otherMs = 0;
      for (const node of world.up())
        for (let i = 0; i < 4; i++) {
          const workMs = world.prng.nextFloat() * workMsMax;
          otherMs += workMs;
          world.after(world.prng.nextBelow(4000), () => world.occupy(node, workMs));
        }
      for (let i = 0; i < 12; i++) world.confirm(world.node(1 + (i % 2)));
      world.run(5000);
      t.ok(isClean(world.confirm(world.node(1))));
      t.strictSame([world.connectionCount, world.violations], [0, []]);
      return world.spentMs - otherMs;
    }) as [number, number];
    t.ok(overloaded < 4 * idle, `seed ${seed}: ${overloaded} ms against ${idle} ms`);
  }
});

t.test('a node that was paused itself calls no other silent', async (t) => {
  const world = RoundsWorld.settled(3, 12);
  const origin = world.node(0);
  world.change(origin);
  origin.frozen = [];
  world.run(3 * SILENT_MS);
  world.thaw(origin);
  world.run(100);
  t.match(world.ended, [{ missing: { length: 0 }, skipped: { length: 0 } }]);
});

t.test('gossip delivers the writes of a round that has lost a relay', async (t) => {
  const world = RoundsWorld.settled(4, 24);
  const origin = world.node(0);
  world.crash(world.nodes.get([...origin.connections][0] ?? '') as SimNode);
  const { gossipCount } = world;
  world.input(origin, { kind: 'publish', topic: TOPIC, key: 'k', value: Buffer.from('v') });
  world.run(50);
  t.strictSame([world.gossipCount - gossipCount, world.agree(TOPIC)], [1, true]);
});

t.test('a write that may wait travels with the next one, or after two seconds', async (t) => {
  const world = RoundsWorld.settled(5, 4);
  const origin = world.node(0);
  const write = (key: string) =>
    world.input(origin, { kind: 'publish', topic: TOPIC, key, value: Buffer.of(1), mayWait: true });
  const before = countMessages(world);
  write('first');
  world.run(1000);
  world.confirm(origin);
  world.run(3000);
  t.strictSame([countMessages(world) - before, world.agree(TOPIC)], [6, true]);
  write('second');
  world.run(2020);
  t.strictSame([countMessages(world) - before, world.agree(TOPIC)], [12, true]);
});

function act(world: RoundsWorld): void {
  const { prng, nodes } = world;
  const node = world.node(prng.nextBelow(nodes.size));
  const dice = prng.nextFloat();
  if (!node.up) {
    world.restart(node);
    world.boot(node);
  } else if (node.frozen) world.thaw(node);
  else if (dice < 0.04) world.crash(node);
  else if (dice < 0.12) node.frozen = [];
  else if (dice < 0.14) world.partition(() => Number(prng.chance(0.3)));
  else if (dice < 0.2) world.heal();
  else world.change(node);
}

function runFaults(world: RoundsWorld): void {
  for (let i = 0; i < 80; i++) {
    act(world);
    world.run(world.prng.nextBelow(300));
  }
}

t.test('no wait counts on a node that lacks the write, whatever fails', async (t) => {
  let clean = 0;
  for (let seed = 1; seed <= 3 * FACTOR; seed++) {
    const world = RoundsWorld.settled(seed, 14, 0.15);
    runFaults(world);
    clean += world.ended.filter(({ missing }) => missing.length === 0).length;
    world.heal();
    for (const node of world.up()) world.thaw(node);
    world.run(30_000);
    if (!world.agree(TOPIC)) t.fail(`seed ${seed}: the records differ after healing`);
    // A node that has missed a refutation learns it from its next round.
    for (const node of world.up()) world.confirm(node);
    world.run(1000);
    if (!world.up().every((node) => isClean(world.confirm(node))))
      t.fail(`seed ${seed}: a node stays silent or missing`);
    if (world.violations.length > 0) t.fail(`seed ${seed}: ${world.violations[0]}`);
  }
  t.ok(clean > 100 * FACTOR, `${clean} waits ended in time`);
});

t.test('the check finds nodes that confirm what they lack', async (t) => {
  const world = RoundsWorld.settled(1, 14, 0.5);
  for (const node of world.up()) world.liars.add(node);
  runFaults(world);
  t.ok(world.violations.length > 0);
});

t.test('the tree of 5,000 members is shallow, and that of a small topic is small', async (t) => {
  const ids = Array.from({ length: 5000 }, (_, i) => `node-${i}`);
  const trees = new RoundTrees('self');
  trees.setMembers(new Map(ids.map((id) => [id, { id, address: id, port: 1, state: 'alive' }])));
  const plan = (members: string[]) => {
    const targets = new Set(members);
    const request = { targets, asked: targets, topics: [members] };
    return trees.plan({ ...request, mayRelay: () => true, isPreferred: () => true });
  };
  const tree = plan(ids);
  const ends: number[] = [];
  const depths = tree.map(({ size }, index) => {
    while (ends.at(-1) === index) ends.pop();
    return ends.push(index + size) - 1;
  });
  t.equal(new Set(tree.map(({ id }) => id)).size, 5001);
  t.ok(Math.max(...depths) <= 8, `depth ${Math.max(...depths)}`);
  t.equal(depths.filter((depth) => depth === 1).length, 6);
  t.equal(plan(ids.slice(0, 6)).length, 7);
});
