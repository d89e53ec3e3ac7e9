import t from 'tap';
import type { RosterEntry } from '../../../src/gossip/core/hearsay.ts';
import { MemberCipher } from '../../../src/gossip/io/member-cipher.ts';
import type { Packet } from '../../../src/gossip/wire/packet.ts';
import { keysOf } from '../../sim/paths-world.ts';
import { fuzzRuns } from '../../support/fuzz.ts';
import { fc } from '../../support/properties.ts';

const packetOf = (from: string) =>
  ({ from, incarnation: 0, messages: [{ kind: 'ping', seq: 1 }] }) as unknown as Packet;

const rosterOf = (ids: string) =>
  new Map([...ids].map((id) => [id, { publicKey: keysOf(id).publicKey } as never as RosterEntry]));

function open(self: string, listed: string, keyOwner = self) {
  const cipher = new MemberCipher(self, keysOf(keyOwner).seed);
  cipher.setRoster(rosterOf(listed));
  return {
    cipher,
    send: (to: string, packet = packetOf(self)) => [cipher.encrypt(packet, to) ?? []].flat(),
    /** @returns The sender of each datagram, or why it was dropped. */
    read: (datagrams: Buffer[]): string[] =>
      datagrams.map((datagram) => {
        const plain = cipher.decrypt(datagram);
        const read = typeof plain === 'string' ? plain : cipher.read(datagram, plain);
        return typeof read === 'string' ? read : read.packet.from;
      }),
  };
}

t.test('listed members read each other, and no nonce repeats', async (t) => {
  const [a, b] = [open('a', 'bc'), open('b', 'ac')];
  t.strictSame([b.read(a.send('b')), a.read(b.send('a'))], [['a'], ['b']]);
  const sent = [a, open('a', 'b')].flatMap((run) => [...run.send('b'), ...run.send('b')]);
  t.equal(new Set(sent.map((datagram) => datagram.toString('hex', 7, 19))).size, 4);
});

t.test('a recorded packet is read, and one in another format is only counted', async (t) => {
  const recorded = [
    '523e23e8160039481d60c099f91bae5a1aa4069211a3d41f51eb11ccbb5a2de05c044ede4aefc903126d7e86c7d8e006cf65',
    '51012a0ba8bf4cd9ce3a785ab88f65e9ec4ce971dc813a93635c7c2b023ba77b60403192df32ce59c0768cd6900fa98991d43b1cb7c0ec7faae8552c4a7d033e642697',
  ].map((hex) => Buffer.from(hex, 'hex'));
  t.strictSame(open('a', 'b').read(recorded), ['b', 'seal_version']);
});

t.test('no third member reads or forges a packet', async (t) => {
  const [a, b] = [open('a', 'bc'), open('b', 'ac')];
  t.strictSame(open('c', 'ab').read(a.send('b')), ['seal_broken']);
  t.strictSame(b.read(open('a', 'b', 'c').send('b')), ['seal_broken']);
  t.strictSame(b.read(open('c', 'b').send('b', packetOf('a'))), ['sender_unproven']);
  t.strictSame(a.read(a.send('b')), ['seal_key_unknown'], 'reflected');
});

t.test('a removed member is shut out', async (t) => {
  const a = open('a', 'bc');
  t.strictSame(a.read(open('b', 'a').send('a')), ['b']);
  a.cipher.setRoster(rosterOf('c'));
  t.strictSame(a.read(open('b', 'a').send('a')), ['seal_key_unknown']);
  t.strictSame(a.send('b'), []);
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
