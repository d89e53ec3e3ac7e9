// A node's disk is put back to an image again and again, while its clock stands still and its peers keep running.
import assert from 'node:assert/strict';
import t from 'tap';
import { DatagramCipher } from '../../src/dataplane/io/datagram-cipher.ts';
import { deriveEncryptionKeys } from '../../src/dataplane/io/derive-keys.ts';
import { StatsCounter } from '../../src/dataplane/io/stats.ts';
import { PathSessions } from '../../src/dataplane/paths/core/sessions.ts';
import { generateEphemeralKey } from '../../src/dataplane/paths/io/ephemeral-key.ts';
import { VtepKeys } from '../../src/dataplane/paths/io/vtep-keys.ts';
import { seedCount } from '../support/seeds.ts';
import { type NodePlan, PathsWorld } from './paths-world.ts';

t.setTimeout(300_000);

const FRAME = Buffer.alloc(200, 'plain text ');
const SWARMS: Record<string, Record<string, NodePlan>> = {
  direct: { a: {}, b: {}, r: {} },
  relayed: { a: { nat: 'symmetric' }, b: { nat: 'symmetric' }, r: {} },
};

function exchanges(world: PathsWorld): boolean {
  world.send('a', 'b', FRAME);
  world.send('b', 'a', FRAME);
  world.run(0.5);
  return ['a', 'b'].filter((id) => world.node(id).frames.splice(0).length > 0).length === 2;
}

/** Starts `a` without a predecessor. @returns The seconds until frames pass both ways. */
function boot(world: PathsWorld): number {
  const startMs = world.nowMs;
  world.restart('a');
  for (const peer of 'br') world.introduce(peer, 'a');
  while (!exchanges(world)) assert.ok(world.nowMs - startMs < 300_000, 'the peers accept frames');
  const seconds = (world.nowMs - startMs) / 1000;
  world.run(10);
  return seconds;
}

t.test('a restored node repeats no nonce, and its peers soon accept it', async (t) => {
  for (const [name, plans] of Object.entries(SWARMS)) {
    let slowest = 0;
    for (let seed = 1; seed <= seedCount(3); seed++) {
      const world = new PathsWorld(seed, plans);
      const seen = new Set<string>();
      world.onNonce = (nonce) => {
        assert.ok(!seen.has(nonce), `${name}, seed ${seed}: ${nonce} is used once`);
        seen.add(nonce);
      };
      world.run(15);
      const image = world.disks.get('a')!;
      for (let round = 0; round < 4; round++) {
        for (let starts = world.prng.nextBelow(4); starts > 0; starts--) boot(world);
        world.disks.set('a', image);
        slowest = Math.max(slowest, boot(world));
      }
      assert.ok(seen.size > 100, 'the nodes have sent envelopes');
    }
    t.ok(slowest < 30, `${name}: frames pass after ${slowest} s at most`);
  }
});

t.test('an image from 500 starts ago is accepted', async (t) => {
  const world = new PathsWorld(1, SWARMS['direct']!);
  const image = world.disks.get('a')!;
  for (let start = 0; start < 500; start++) world.restart('a');
  boot(world);
  world.disks.set('a', image);
  const seconds = boot(world);
  t.ok(seconds < 60, `after ${seconds} s`);
});

t.test('an ordinary start raises no counters, and a silent peer only twice', async (t) => {
  const world = new PathsWorld(1, SWARMS['direct']!);
  world.run(15);
  const growth = (action: () => void) => {
    const before = world.disks.get('a')!;
    action();
    return Number(world.disks.get('a')! - before) / 2 ** 48;
  };
  t.ok(growth(() => t.ok(boot(world) <= 1)) < 1.01);
  world.blocks = () => true;
  world.hasTcp = false;
  t.equal(
    growth(() => world.run(600)),
    0,
    'a peer that has answered is no reason',
  );
  world.restart('a');
  t.ok(growth(() => world.run(600)) < 6.01);
});

t.test('frames have other keys after each start, even with the same counters', async (t) => {
  const world = new PathsWorld(1, SWARMS['direct']!);
  const encrypted = Array.from({ length: 3 }, (_, start) => {
    boot(world);
    const { cipher } = world.node('a');
    cipher.allowNonces(2n ** 63n, 10);
    const [frame, probe] = [false, true].map((isProbe) => cipher.encrypt('b', FRAME, isProbe)!);
    t.ok(world.node('b').cipher.decrypt(frame!), `start ${start}`);
    cipher.sessions.remove('b');
    const first = cipher.encrypt('b', FRAME, true)!.toString('hex', 18);
    return { frame: frame!.toString('hex', 18), probe: probe!.toString('hex', 18), first };
  });
  t.equal(new Set(encrypted.map(({ frame }) => frame)).size, 3);
  t.equal(new Set(encrypted.map(({ probe }) => probe)).size, 3);
  t.equal(new Set(encrypted.map(({ first }) => first)).size, 1, 'the pair key stays');
});

/** One start of a node's encrypted networks, always with the same counters. */
function start(self: string, peer: string) {
  const sessions = new PathSessions((id) =>
    generateEphemeralKey(self, id, () => Buffer.alloc(32, 2)),
  );
  const cipher = new DatagramCipher();
  const stats = new StatsCounter();
  cipher.keys.allowNonces(5n, 100);
  const keys = deriveEncryptionKeys([{ secret: Buffer.alloc(32, 1) }], self, peer);
  const vtepKeys = new VtepKeys(cipher.keys, { sessions, pairSecret: () => Buffer.alloc(32, 2) });
  vtepKeys.apply([{ index: 3, peer, keys }]);
  return {
    sessions,
    vtepKeys,
    send: () => cipher.encrypt(3, 7, FRAME, stats),
    accepts: (datagram: Buffer | undefined) => cipher.decrypt(datagram!, stats) !== undefined,
  };
}

t.test('encrypted networks change to agreed keys without loss', async (t) => {
  const b = start('b', 'a');
  const sent = [0, 1].map((i) => {
    const a = start('a', 'b');
    t.equal(b.accepts(a.send()), i === 0, 'the pair key has one replay window');
    b.sessions.accept('a', a.sessions.offerTo('b'));
    t.ok(a.accepts(b.send()), 'an agreement is used only after its confirmation');
    a.sessions.accept('b', b.sessions.offerTo('a'));
    const datagram = a.send()!;
    t.ok(b.accepts(datagram));
    b.sessions.accept('a', a.sessions.offerTo('b'));
    t.notOk(b.accepts(datagram), 'the confirmation leaves the replay window as it is');
    t.ok(a.accepts(b.send()));
    return datagram;
  });
  t.same(sent[0]!.subarray(4, 12), sent[1]!.subarray(4, 12), 'the counter repeats');
  t.notSame(sent[0]!.subarray(12), sent[1]!.subarray(12), 'under another key');
  t.notOk(b.accepts(sent[0]), 'a datagram of the first start is not accepted again');
  b.vtepKeys.apply([{ index: 3, peer: 'a', keys: undefined }]);
  b.sessions.accept('a', start('a', 'b').sessions.offerTo('b'));
  t.equal(b.send(), undefined, 'a new handshake brings no removed key back');
});
