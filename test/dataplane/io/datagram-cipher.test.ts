import t from 'tap';
import { REPLAY_WINDOW_MAX, ReplayWindow } from '../../../src/dataplane/core/encryption.ts';
import { DatagramCipher } from '../../../src/dataplane/io/datagram-cipher.ts';
import { deriveEncryptionKeys } from '../../../src/dataplane/io/derive-keys.ts';
import { StatsCounter } from '../../../src/dataplane/io/stats.ts';
import { fuzzRuns } from '../../support/fuzz.ts';
import { fc } from '../../support/properties.ts';

t.test('the replay window accepts each counter once, and none that is too old', async (t) => {
  // Steps within a word, around the window's size, and far beyond.
  const step = fc.oneof(
    fc.bigInt(-70n, 70n),
    fc.bigInt(BigInt(-REPLAY_WINDOW_MAX - 40), BigInt(-REPLAY_WINDOW_MAX + 40)),
    fc.bigInt(8_000n, 9_000n),
    fc.bigInt(0n, 1n << 40n),
  );
  await fc.assert(
    fc.property(
      fc.bigInt(1n << 20n, 1n << 62n),
      fc.array(step, { maxLength: 60 }),
      (from, steps) => {
        const window = new ReplayWindow();
        const seen = new Set<bigint>();
        let newest: bigint | undefined;
        let at = from;
        for (const one of steps) {
          at = BigInt.asUintN(64, at + one);
          const isOld = newest !== undefined && newest - at >= BigInt(REPLAY_WINDOW_MAX);
          const expected = !isOld && !seen.has(at);
          if (window.isNew(at) !== expected || window.accept(at) !== expected) return false;
          seen.add(at);
          if (newest === undefined || at > newest) newest = at;
        }
        return true;
      },
    ),
    { numRuns: fuzzRuns(300) },
  );
  t.pass('same results as a set of all counters');
});

t.test('two nodes derive the same keys, different for each direction and peer', async (t) => {
  const ring = [{ secret: Buffer.alloc(32, 1) }, { secret: Buffer.alloc(32, 2) }];
  const a = deriveEncryptionKeys(ring, 'a', 'b');
  const b = deriveEncryptionKeys(ring, 'b', 'a');
  t.strictSame(a?.encrypt, b?.decrypt[0]);
  t.strictSame(b?.encrypt, a?.decrypt[0]);
  t.notSame(a?.encrypt, b?.encrypt, 'directions differ');
  t.notSame(a?.decrypt[0], a?.decrypt[1], 'keys of the ring differ');
  t.notSame(deriveEncryptionKeys(ring, 'a', 'c')?.encrypt, a?.encrypt, 'receivers differ');
  t.equal(deriveEncryptionKeys([], 'a', 'b'), undefined);
  t.equal(
    Buffer.from(a?.encrypt.secret ?? []).toString('hex'),
    'aac228b2a464fab5400cbf356a1cfef6945fac09dc191b5a6310f94d9fa9f486',
    'the derivation is part of the wire format',
  );
});

t.test('encrypted datagrams: golden bytes', async (t) => {
  const cipher = new DatagramCipher();
  const key = { id: 0x010203, secret: Buffer.alloc(32, 0x42), salt: Buffer.alloc(4, 7) };
  cipher.keys.allowNonces(0x1122_3344_5566_7788n, 10);
  cipher.keys.setKeys(0, { encrypt: key, decrypt: [key] });
  const frame = Buffer.from('02420a00000202420a00000188b500', 'hex');
  const datagram = cipher.encrypt(0, 0xabcdef, frame, new StatsCounter());
  t.equal(
    datagram?.toString('hex'),
    '5301020311223344556677883b2d784fa817e36d748e4c7e901782534a08403f3144bdfe5b195708396bd8d0cd88b167a5f448',
  );
  t.same(cipher.decrypt(datagram ?? Buffer.alloc(0), new StatsCounter()), {
    vtep: 1,
    payload: Buffer.concat([Buffer.from('08000000abcdef00', 'hex'), frame]),
  });
});

t.test('decryption never throws', async (t) => {
  const keys = deriveEncryptionKeys([{ secret: Buffer.alloc(32) }], 'a', 'b');
  const cipher = new DatagramCipher();
  cipher.keys.allowNonces(1n, 1);
  cipher.keys.setKeys(3, keys);
  const stats = new StatsCounter();
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 200 }), fc.boolean(), (bytes, isOurs) => {
      const datagram = Buffer.concat([Buffer.from([0x53]), bytes]);
      if (isOurs && datagram.length > 4) datagram.writeUIntBE(keys?.decrypt[0]?.id ?? 0, 1, 3);
      return cipher.decrypt(datagram, stats) === undefined;
    }),
    { numRuns: fuzzRuns(300) },
  );
  t.pass('all are rejected');
});
