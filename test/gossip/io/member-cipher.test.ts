import t from 'tap';
import type { RosterEntry } from '../../../src/gossip/core/hearsay.ts';
import { MemberCipher } from '../../../src/gossip/io/member-cipher.ts';
import { PacketCipher } from '../../../src/gossip/io/packet-cipher.ts';
import { PacketTags } from '../../../src/gossip/io/packet-tags.ts';
import { encodePacket, type Packet } from '../../../src/gossip/wire/packet.ts';
import { keysOf } from '../../sim/paths-world.ts';
import { fuzzRuns } from '../../support/fuzz.ts';
import { fc } from '../../support/properties.ts';

const ringOf = (id: number) => [{ id, secret: new Uint8Array(32).fill(id) }];
const packetOf = (from: string, kind: 'ping' | 'ack' = 'ping') =>
  ({ from, incarnation: 0, messages: [{ kind, seq: 1 }] }) as unknown as Packet;

/** @param ids Upper case: the managers list the member as of release 0.8. */
const rosterOf = (ids: string) =>
  new Map(
    [...ids].map((name) => {
      const id = name.toLowerCase();
      const { publicKey } = keysOf(id);
      return [
        id,
        { publicKey, hasPairKeys: true, needsNoRing: id === name } as never as RosterEntry,
      ];
    }),
  );

function open(self: string, listed: string, ringKey = 1, keyOwner = self) {
  const cipher = new MemberCipher(self, keysOf(keyOwner).seed, ringOf(ringKey));
  cipher.setRoster(rosterOf(listed));
  return {
    cipher,
    send: (to: string, packet = packetOf(self)) => cipher.encrypt(packet, to),
    /** @returns The sender of each datagram, or why it was dropped. */
    read: (datagrams: Buffer[]): string[] =>
      datagrams.map((datagram) => {
        const plain = cipher.decrypt(datagram);
        const read = typeof plain === 'string' ? plain : cipher.read(datagram, plain);
        return typeof read === 'string' ? read : read.packet.from;
      }),
  };
}

/** A packet of release 0.8 from `b` to `a`. */
function olderPacket(): Buffer {
  const tags = new PacketTags('b', keysOf('b').seed);
  tags.setRoster(rosterOf('a'));
  return new PacketCipher(ringOf(1)).encrypt(tags.append(encodePacket(packetOf('b')), 'a'));
}

const formsOf = (datagrams: Buffer[]) => datagrams.map(([one]) => (one === 0x51 ? 'ring' : 'pair'));

t.test('listed members need no common ring, and their packets are smaller', async (t) => {
  const [a, b] = [open('a', 'bc', 1), open('b', 'ac', 2)];
  t.strictSame([b.read(a.send('b')), a.read(b.send('a'))], [['a'], ['b']]);
  t.equal(b.send('a')[0]!.length, olderPacket().length - 14);
  t.notSame(a.send('b'), a.send('b'));
});

t.test('no third member reads or forges a packet', async (t) => {
  const [a, b] = [open('a', 'bc'), open('b', 'ac')];
  t.strictSame(open('c', 'ab').read(a.send('b')), ['seal_broken']);
  t.strictSame(b.read(open('a', 'b', 1, 'c').send('b')), ['seal_broken']);
  t.strictSame(b.read(open('c', 'b').send('b', packetOf('a'))), ['sender_unproven']);
  t.strictSame(b.read(open('a', 'B', 1, 'c').send('b')), ['sender_unproven', 'seal_broken']);
  t.strictSame(a.read(a.send('b')), ['seal_key_unknown'], 'reflected');
});

t.test('a removed member is shut out, although it has the ring', async (t) => {
  const a = open('a', 'bc');
  t.strictSame(a.read(open('b', 'a').send('a')), ['b']);
  a.cipher.setRoster(rosterOf('c'));
  t.strictSame(a.read(open('b', 'A').send('a')), ['sender_unproven', 'seal_key_unknown']);
  t.strictSame(a.send('b'), []);
});

t.test('members whose lists are from before their upgrade find each other', async (t) => {
  for (const ringKey of [1, 2]) {
    const [a, b] = [open('a', 'B', 1), open('b', 'A', ringKey)];
    t.strictSame(formsOf(a.send('b', packetOf('a', 'ack'))), ['ring']);
    t.equal(b.read(a.send('b').reverse()).includes('a'), true);
    t.strictSame(a.read(b.send('a')), ['b']);
    t.strictSame([formsOf(a.send('b')), formsOf(b.send('a'))], [['pair'], ['pair']]);
  }
});

t.test('an older member gets packets under the ring, whatever the list says', async (t) => {
  for (const listed of 'bB') {
    const a = open('a', listed);
    t.strictSame(a.read([olderPacket()]), ['b']);
    t.strictSame(formsOf(a.send('b')), ['ring']);
    a.read(open('b', 'a').send('a'));
    t.strictSame(formsOf(a.send('b')), ['pair'], 'until it is upgraded');
  }
});

t.test('rejects changed and arbitrary bytes without throwing', async (t) => {
  const b = open('b', 'a');
  const datagram = open('a', 'b').send('b')[0]!;
  for (const at of datagram.keys()) {
    const changed = Buffer.from(datagram).fill(datagram[at]! ^ 4, at, at + 1);
    for (const result of b.read([changed, datagram.subarray(0, at)])) t.match(result, /^seal_/);
  }
  await fc.assert(
    fc.property(fc.nat(20), fc.uint8Array({ maxLength: 100 }), (kept, bytes) => {
      const damaged = Buffer.concat([datagram.subarray(0, kept), bytes]);
      b.cipher.read(datagram, Buffer.from(bytes));
      return typeof b.cipher.decrypt(damaged) === 'string';
    }),
    { numRuns: fuzzRuns(500) },
  );
});
