import t from 'tap';
import {
  ENCRYPTION_BYTES,
  type GossipKey,
  PacketCipher,
} from '../../../src/gossip/io/packet-cipher.ts';
import { fc } from '../../support/properties.ts';

const FUZZ = Number(process.env['FUZZ_FACTOR'] ?? 1);
const key = (id: number): GossipKey => ({ id, secret: new Uint8Array(32).fill(id) });
const hello = Buffer.from('hello');

t.test('members decrypt packets encrypted with any of their keys', async (t) => {
  const a = new PacketCipher([key(1)]);
  const b = new PacketCipher([key(2), key(1)]);
  const datagram = a.encrypt(hello);
  t.equal(datagram.length, hello.length + ENCRYPTION_BYTES);
  t.notOk(datagram.includes(hello), 'encrypted');
  t.strictSame(b.decrypt(datagram), hello);
  t.equal(a.decrypt(b.encrypt(hello)), 'seal_key_unknown');
  t.equal(
    new PacketCipher([{ id: 1, secret: new Uint8Array(32) }]).decrypt(datagram),
    'seal_broken',
  );
  t.notSame(a.encrypt(hello), a.encrypt(hello), 'equal packets have different ciphertexts');
});

t.test('members exchange packets at every step of a key rotation', async (t) => {
  const a = new PacketCipher([key(1)]);
  const b = new PacketCipher([key(1)]);
  const agree = () =>
    [a.decrypt(b.encrypt(hello)), b.decrypt(a.encrypt(hello))].every((plain) =>
      hello.equals(plain as Buffer),
    );
  for (const keys of [
    [key(1), key(2)],
    [key(2), key(1)],
    [key(2), key(3)],
    [key(3), key(2)],
    [key(3)],
  ]) {
    a.setKeys(keys);
    t.ok(agree(), 'one member has the new keys');
    b.setKeys(keys);
    t.ok(agree(), 'both have them');
  }
});

t.test('detects a change of any byte', async (t) => {
  const cipher = new PacketCipher([key(1)]);
  const datagram = cipher.encrypt(hello);
  const wanted = ['seal_version', 'seal_key_unknown'];
  for (let i = 0; i < datagram.length; i++) {
    const changed = Buffer.from(datagram);
    changed[i] = (changed[i] as number) ^ 0x10;
    t.equal(cipher.decrypt(changed), wanted[i] ?? 'seal_broken', `byte ${i}`);
  }
  t.equal(cipher.decrypt(datagram.subarray(0, ENCRYPTION_BYTES - 1)), 'seal_truncated');
  t.equal(cipher.decrypt(Buffer.alloc(0)), 'seal_truncated');
});

t.test('rejects arbitrary bytes without throwing', async (t) => {
  const cipher = new PacketCipher([key(1)]);
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 200 }), (bytes) => {
      const datagram = Buffer.from([0x51, 1, ...bytes]);
      return typeof cipher.decrypt(datagram) === 'string';
    }),
    { numRuns: 300 * FUZZ },
  );
  t.pass('held');
});
