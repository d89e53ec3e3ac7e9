import assert from 'node:assert/strict';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import t from 'tap';
import { Prng } from '../../../src/base/prng.ts';
import { loadNative } from '../../../src/dataplane/io/native-binding.ts';
import { fragmentsOf, Reassembly } from '../../../src/dataplane/paths/core/fragments.ts';
import { clampMss } from '../../../src/dataplane/paths/core/tcp-mss.ts';
import { RingCipher } from '../../../src/dataplane/paths/io/cipher.ts';
import { EnvelopeSockets } from '../../../src/dataplane/paths/io/sockets.ts';
import {
  decodePathMessage,
  encodePathMessage,
  type PathMessage,
  type PathProbe,
} from '../../../src/dataplane/paths/wire/messages.ts';
import { keysOf, PathsWorld } from '../../sim/paths-world.ts';
import { bytes, checksum, ethernet, ipv4, viewOf } from '../../support/frames.ts';
import { fuzzRuns } from '../../support/fuzz.ts';
import { skipUnless } from '../../support/prerequisites.ts';

const body = bytes('aabb');
const RESERVED = 'ff'.repeat(16);
const MESSAGES: readonly (readonly [PathMessage, string])[] = [
  [
    {
      kind: 'probe',
      id: 7,
      isVxlan: false,
      isSearching: true,
      isNewRoute: false,
      isMetered: true,
      intervalSeconds: 5,
      mtuBytes: 1500,
      publicEndpoint: { address: '192.0.2.1', port: 4789 },
      observed: undefined,
    },
    '00 0a 00000007 05 05dc 01 00000000000000000000ffffc0000201 12b5 00',
  ],
  [
    {
      kind: 'answer',
      id: 7,
      isVxlan: true,
      isSearching: false,
      isNewRoute: false,
      isMetered: false,
      intervalSeconds: 5,
      mtuBytes: 1500,
      publicEndpoint: undefined,
      observed: undefined,
      session: { handshake: { agreement: 'aabbccdd' } },
    },
    `01 11 00000007 05 05dc 00 00 ${RESERVED} aabbccdd 2c`,
  ],
  [
    {
      kind: 'probe',
      id: 7,
      isVxlan: false,
      isSearching: false,
      isNewRoute: false,
      isMetered: false,
      intervalSeconds: 5,
      mtuBytes: 1500,
      publicEndpoint: undefined,
      observed: undefined,
      session: { handshake: { agreement: 'aabbccdd' }, lanes: 3 },
    },
    `00 30 00000007 05 05dc 00 00 ${RESERVED} aabbccdd 03 2c`,
  ],
  ...(
    [
      [{ wantsChaCha: true }, '50'],
      [{ acceptsChaCha: true }, '90'],
    ] as const
  ).map(([flag, hex]): [PathMessage, string] => [
    {
      kind: 'probe',
      id: 7,
      isVxlan: false,
      isSearching: false,
      isNewRoute: false,
      isMetered: false,
      intervalSeconds: 5,
      mtuBytes: 1500,
      publicEndpoint: undefined,
      observed: undefined,
      session: { handshake: { agreement: 'aabbccdd' }, ...flag },
    },
    `00 ${hex} 00000007 05 05dc 00 00 ${RESERVED} aabbccdd 2c`,
  ]),
  [
    {
      kind: 'probe',
      id: 7,
      isVxlan: false,
      isSearching: false,
      isNewRoute: false,
      isMetered: false,
      intervalSeconds: 5,
      mtuBytes: 1500,
      publicEndpoint: undefined,
      observed: undefined,
      isUplinkCheck: true,
      uplink: { name: 'eth0', epoch: 9 },
    },
    '00 00 00000007 05 05dc 00 00 03 00000009 04 65746830',
  ],
  ...(
    [
      [{}, 'ffffffff 0c'],
      [{ share: 'ee'.repeat(32) }, `ffffffff 1c ${'ee'.repeat(32)}`],
      [{ share: 'ee'.repeat(32), isColdStart: true }, `00000000 1c ${'ee'.repeat(32)}`],
      [{ share: 'ee'.repeat(32), agreement: 'aabbccdd' }, `aabbccdd 3c ${'ee'.repeat(32)}`],
      [{ agreement: 'aabbccdd' }, 'aabbccdd 2c'],
    ] as const
  ).map(([handshake, hex]): [PathMessage, string] => [
    {
      kind: 'probe',
      id: 7,
      isVxlan: false,
      isSearching: false,
      isNewRoute: false,
      isMetered: false,
      intervalSeconds: 5,
      mtuBytes: 1500,
      publicEndpoint: undefined,
      observed: undefined,
      session: { handshake },
    },
    `00 10 00000007 05 05dc 00 00 ${RESERVED} ${hex}`,
  ]),
  [{ kind: 'frame', vni: 0xfedcba, body }, '02 fedcba aabb'],
  [{ kind: 'fragment', id: 9, index: 1, count: 2, body }, '03 00000009 01 02 aabb'],
  [{ kind: 'forward', isProbe: true, target: 0x0102_0304_0506, body }, '04 01 010203040506 aabb'],
];

function damaged(prng: Prng, original: Buffer, from = 0): Buffer {
  const copy = Buffer.from(original);
  for (let i = prng.nextBelow(4); i >= 0; i--)
    copy[prng.nextBelow(copy.length)] = prng.nextBelow(prng.chance(0.5) ? 5 : 256);
  return prng.chance(0.2) ? copy.subarray(0, from + prng.nextBelow(copy.length)) : copy;
}

const ringOf = (...fills: number[]) => fills.map((fill) => ({ secret: Buffer.alloc(32, fill) }));

function cipherOf(
  self: string,
  ring = ringOf(1),
  nonces = 100,
  keyOwner = self,
  // Both implementations must agree.
  isNative = self === 'b',
): RingCipher {
  const cipher = new RingCipher(self, keysOf(keyOwner).seed, isNative ? loadNative() : undefined);
  cipher.setRing(ring);
  cipher.allowNonces(5n, nonces);
  for (const peer of 'abc') cipher.addPeer(peer, keysOf(peer).publicKey);
  return cipher;
}

t.test('messages have a fixed encoding', async (t) => {
  for (const [message, hex] of MESSAGES) {
    t.same(encodePathMessage(message), bytes(hex));
    t.strictSame(decodePathMessage(bytes(hex)), message);
  }
});

t.test('the reserved bytes, and an id that names no agreement, may have any value', async (t) => {
  const offer = `00 10 00000007 05 05dc 00 00 ${'12'.repeat(16)} 01020304 1c ${'ee'.repeat(32)}`;
  const { session } = decodePathMessage(bytes(offer)) as PathProbe;
  t.strictSame(session, { handshake: { share: 'ee'.repeat(32) } });
});

t.test('a probe without a handshake is counted, and gets no reply', async (t) => {
  const world = new PathsWorld(1, { a: {}, b: {} });
  world.run(30);
  const { carrier, cipher, counters } = world.node('b');
  const before = { ...counters.read(), keys: cipher.sessions.agreedKeys('a') };
  const session = `${'12'.repeat(16)} 00000000`;
  for (const rest of ['', `10 ${session}`, `10 ${session} 04`]) {
    const probe = bytes(`00 ${rest.slice(0, 2) || '00'} 00000007 05 05dc 00 00 ${rest.slice(2)}`);
    t.equal(decodePathMessage(probe)?.kind, 'probe');
    carrier.receive(world.node('a').cipher.encrypt('b', probe)!, undefined, world.nowMs);
  }
  t.strictSame(
    { ...counters.read(), keys: cipher.sessions.agreedKeys('a') },
    { ...before, rejectedDrops: before.rejectedDrops + 3 },
  );
});

t.test('damaged messages of a member never throw, and do not move a route', async (t) => {
  const world = new PathsWorld(1, { a: {}, b: {} });
  const source = () => ({ address: '192.0.2.9', port: 9 });
  for (let run = 0; run < fuzzRuns(1000); run++) {
    world.run(0.01);
    for (const [message] of MESSAGES) {
      const envelope = world
        .node('a')
        .cipher.encrypt('b', damaged(world.prng, encodePathMessage(message)))!;
      world.node('b').carrier.receive(envelope, run % 2 ? source : undefined, world.nowMs);
    }
  }
  t.equal(world.kind('b', 'a'), 'vxlan');
  t.ok(world.node('b').counters.read().rejectedDrops > 0);
});

t.test('an envelope is accepted by its receiver only, unmodified and once', async (t) => {
  const [a, b] = [cipherOf('a'), cipherOf('b')];
  const envelope = a.encrypt('b', body)!;
  for (const other of [a, cipherOf('c'), cipherOf('b', ringOf(2))])
    t.notOk(other.decrypt(envelope));
  for (const at of envelope.keys()) {
    const isPortBit = at === 2 || at === 3;
    assert.equal(
      cipherOf('b').decrypt(Buffer.from(envelope).fill(envelope[at]! ^ 1, at, at + 1)) !==
        undefined,
      isPortBit,
    );
    assert.equal(b.decrypt(envelope.subarray(0, at)), undefined);
  }
  t.same(b.decrypt(envelope), { peer: 'a', message: body });
  t.same(a.decrypt(b.encrypt('a', body)!), { peer: 'b', message: body });
  b.setRing(ringOf(2, 1));
  t.notOk(b.decrypt(envelope), 'replayed after a rotation');
  a.removePeer('b');
  a.addPeer('b', keysOf('b').publicKey);
  t.ok(b.decrypt(a.encrypt('b', body)!), 'a peer that is added again gets new counters');
  a.setRing(ringOf(2));
  t.ok(b.decrypt(a.encrypt('b', body)!));
  t.notOk(cipherOf('a', ringOf(1), 0).encrypt('b', body), 'no nonces');
});

t.test('both implementations write and read a recorded envelope', async (t) => {
  const recorded = bytes(
    '50ee0000ca978112ca1b0000000000000005c26847480e4e279990ccb5f1fd3704caa1c1',
  );
  for (const isNative of [false, true]) {
    t.same(cipherOf('a', ringOf(1), 100, 'a', isNative).encrypt('b', body), recorded);
    t.same(cipherOf('b', ringOf(1), 100, 'b', isNative).decrypt(recorded)?.message, body);
  }
});

t.test('a member with the ring can neither read nor forge the envelopes of others', async (t) => {
  const relayAs = (id: string) => cipherOf(id, ringOf(1), 100, 'c');
  const a = cipherOf('a');
  t.notOk(relayAs('b').decrypt(a.encrypt('b', body)!));
  t.notOk(cipherOf('b').decrypt(relayAs('a').encrypt('b', body)!));
  a.addPeer('b', keysOf('c').publicKey);
  t.ok(relayAs('b').decrypt(a.encrypt('b', body)!), 'the managers have named a new key');
  for (const invalid of [Buffer.alloc(0), Buffer.alloc(32), Buffer.alloc(32).fill(1, 0, 1)]) {
    a.addPeer('b', invalid);
    t.equal(a.encrypt('b', body), undefined);
  }
});

t.test('fragments fit, and are reassembled in any order', async (t) => {
  const prng = new Prng(2);
  const reassembly = new Reassembly();
  for (let id = 0; id < fuzzRuns(100); id++) {
    const message = Buffer.alloc(1 + prng.nextBelow(65_553), `message ${id}`);
    const bytesMax = 452 + prng.nextBelow(1000);
    const fragments = prng.shuffle(fragmentsOf(message, id, bytesMax));
    assert.ok(fragments.every((fragment) => encodePathMessage(fragment).length <= bytesMax));
    assert.deepEqual(
      fragments.flatMap((fragment) => reassembly.add('a', fragment, 0) ?? []),
      [message],
    );
  }
  const add = (peer: string, id: number, index: number, nowMs = 0) =>
    reassembly.add(peer, { kind: 'fragment', id, index, count: 2, body }, nowMs);
  for (let id = 0; id < 200; id++) add('a', id, 0);
  t.notOk(add('a', 0, 1), 'the oldest is evicted');
  t.notOk(add('b', 199, 1), 'of another peer');
  t.notOk(add('a', 199, 0), 'a duplicate');
  t.notOk(add('a', 198, 1, 6000), 'too late');
  t.ok(add('a', 199, 1));
});

t.test('the MSS of a SYN is lowered, with a valid checksum', async (t) => {
  const prng = new Prng(3);
  const segment = (flags: string, options: string) => {
    const tcp = bytes(`1234 0050 00000001 00000000 70${flags} ffff 0000 0000 ${options}`);
    tcp.writeUInt16BE(checksum(Buffer.concat([bytes('0a000001 0a000002 0006 001c'), tcp])), 16);
    return ethernet(
      '02:00:00:00:00:02',
      '02:00:00:00:00:01',
      0x0800,
      ipv4({ source: '10.0.0.1', destination: '10.0.0.2', protocol: 6 }, tcp),
    );
  };
  for (const [flags, before, after = before] of [
    ['02', '02040582 01010402', '020404d8 01010402'],
    ['12', '030307 02040582 00', '030307 020404d8 00'],
    ['02', '02040218 01010402'],
    ['10', '02040582 01010402'],
    ['02', '00010101 02040582'],
    ['02', '0800 02040582 0000'],
  ] as const) {
    const frame = segment(flags, before);
    for (let run = 0; run < fuzzRuns(500); run++) {
      const copy = damaged(prng, frame, 14);
      clampMss(viewOf(copy), 0, copy.length, 1280, true);
    }
    clampMss(viewOf(frame), 0, frame.length, 1280, true);
    t.same(frame, segment(flags, after), before);
  }
});

t.test(
  'envelopes leave from the data port, which another socket holds',
  { skip: skipUnless('root') },
  async (t) => {
    for (const [type, address] of [
      ['udp4', '127.0.0.1'],
      ['udp6', '::1'],
    ] as const) {
      const holder = createSocket(type).bind(0, address);
      await once(holder, 'listening');
      const { port } = holder.address();
      const sockets = new EnvelopeSockets(port);
      for (const isFromDataPort of [true, false]) {
        t.ok(sockets.send(body, { address, port }, isFromDataPort));
        const [received, sender] = await once(holder, 'message');
        t.same([received, sender.port === port], [body, isFromDataPort], address);
      }
      sockets.close();
      holder.close();
    }
  },
);
