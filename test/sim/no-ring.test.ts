// Nodes whose rings have no key in common find their paths, relay and exchange frames (ADR 108).
import assert from 'node:assert/strict';
import t from 'tap';
import { REKEY_MS } from '../../src/dataplane/paths/core/handshake.ts';
import { seedCount } from '../support/seeds.ts';
import { type NodePlan, PathsWorld } from './paths-world.ts';

t.setTimeout(300_000);

const FRAME = Buffer.alloc(200, 'plain text ');
const NAT = { nat: 'symmetric' } as const;
const apart = (plans: Record<string, NodePlan>) =>
  Object.fromEntries(Object.entries(plans).map(([id, plan], i) => [id, { ...plan, ringKey: i }]));

/** Sends a frame each way every 5 ms, and runs `action` while some are in flight. @returns The number that were lost. */
function lostDuring(world: PathsWorld, seconds: number, action = () => {}): number {
  let missing = 0;
  const collect = () => {
    for (const id of 'ab') missing -= world.node(id).frames.splice(0).length;
  };
  for (let step = 0; step < 200 * seconds; step++) {
    world.send('a', 'b', FRAME);
    world.send('b', 'a', FRAME);
    missing += 2;
    world.run(0.005);
    collect();
    if (step === 10) action();
  }
  world.run(0.2);
  collect();
  return missing;
}

const agreementOf = (world: PathsWorld, from = 'a', to = 'b') =>
  world.node(from).cipher.sessions.agreedKeys(to).sending?.id;

t.test('frames pass on each kind of route', async (t) => {
  for (const [kind, plans] of [
    ['vxlan', { a: {}, b: {} }],
    ['udp', { a: NAT, b: {} }],
    ['relay', { a: NAT, b: NAT, r: {} }],
    ['tcp', { a: NAT, b: NAT }],
  ] as const)
    for (let seed = 1; seed <= seedCount(3); seed++) {
      const world = new PathsWorld(seed, apart(plans));
      world.loss = seed % 3 === 0 ? 0.2 : 0;
      world.run(30);
      world.loss = 0;
      world.run(120);
      t.equal(lostDuring(world, 1), 0, `${kind}, seed ${seed}`);
      t.equal(world.kind('a', 'b'), kind);
    }
});

t.test('after a reboot of either node, frames pass within two round trips', async (t) => {
  const world = new PathsWorld(1, apart({ a: {}, b: {} }));
  for (const id of 'abba') {
    world.run(10);
    world.restart(id);
    world.run(0.044);
    t.equal(lostDuring(world, 1), 0);
  }
});

t.test('no frame is lost', async (t) => {
  const world = new PathsWorld(1, apart({ a: {}, b: {} }));
  world.run(10);
  const seen = new Set<string>();
  world.onNonce = (nonce) => assert.ok(seen.size < seen.add(nonce).size, `${nonce} is used once`);
  const setRing = () => world.node('a').cipher.setRing([{ secret: Buffer.alloc(32, 9) }]);
  t.equal(lostDuring(world, 1, setRing), 0, 'when one node gets a new ring first');
  for (const ids of ['a', 'b', 'ab', 'aa']) {
    const before = agreementOf(world);
    const handOver = () => [...ids].forEach((id) => void world.restart(id, world.save(id)));
    t.equal(lostDuring(world, 1, handOver), 0, `when ${ids} hands over`);
    t.not(agreementOf(world), before, 'and its successor renews the keys');
  }
  world.run(60);
  const before = agreementOf(world);
  world.run(REKEY_MS / 1000 - 120);
  t.equal(agreementOf(world), before);
  t.equal(lostDuring(world, 150), 0, 'when the keys are due');
  t.not(agreementOf(world), before);
  t.equal(agreementOf(world), agreementOf(world, 'b', 'a'));
});

t.test('a successor whose saved keys are out of date agrees on new ones', async (t) => {
  const world = new PathsWorld(1, apart({ a: {}, b: {} }));
  world.run(10);
  const saved = world.save('a');
  for (let start = 0; start < 4; start++) {
    world.restart('b', world.save('b'));
    world.run(1);
  }
  world.restart('a', saved);
  world.run(3);
  t.equal(lostDuring(world, 1), 0);
});

t.test('a recording is refused after a reboot, and disturbs nothing', async (t) => {
  const world = new PathsWorld(1, apart({ a: {}, b: {} }));
  const recorded: Buffer[] = [];
  world.onDatagram = (envelope, to) => void (to === 'b' && recorded.push(Buffer.from(envelope)));
  world.run(1);
  t.equal(lostDuring(world, 1), 0);
  world.onDatagram = () => {};
  const source = () => ({ address: world.node('a').address, port: 40_000 });
  const replay = () =>
    recorded.flatMap((one) => world.node('b').carrier.receive(one, source, world.nowMs) ?? []);
  t.strictSame(replay(), []);
  world.restart('b');
  t.strictSame(replay(), [], 'before the handshake');
  world.run(1);
  t.strictSame(replay(), [], 'after it');
  t.equal(lostDuring(world, 1), 0);
});

t.test('a removed node is shut out by a node that knows, also through a relay', async (t) => {
  const world = new PathsWorld(1, { a: NAT, b: NAT, r: {} });
  world.run(30);
  t.equal(lostDuring(world, 1), 0);
  world.node('a').cipher.removePeer('b');
  world.step('a', { kind: 'peers', set: [], removed: ['b'] });
  t.equal(lostDuring(world, 1), 400);
  world.restart('b');
  world.run(60);
  t.equal(lostDuring(world, 1), 400);
  t.equal(world.kind('b', 'r'), 'udp', 'a node that has not heard still accepts it');
});
