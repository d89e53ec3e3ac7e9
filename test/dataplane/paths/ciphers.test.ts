import assert from 'node:assert/strict';
import t from 'tap';
import { lacksAes } from '../../../src/dataplane/core/cpu-features.ts';
import type { CipherSupport, EncryptionKeys } from '../../../src/dataplane/core/encryption.ts';
import { DatagramCipher } from '../../../src/dataplane/io/datagram-cipher.ts';
import { deriveAgreedKey, deriveEncryptionKeys } from '../../../src/dataplane/io/derive-keys.ts';
import { loadNative } from '../../../src/dataplane/io/native-binding.ts';
import { RingCipher } from '../../../src/dataplane/paths/io/cipher.ts';
import { VtepKeys } from '../../../src/dataplane/paths/io/vtep-keys.ts';
import { keysOf } from '../../sim/paths-world.ts';

const [AES, CHACHA] = ['aes-256-gcm', 'chacha20-poly1305'] as const;
const RING = [1, 2, 3].map((fill) => ({ secret: Buffer.alloc(32, fill) }));
const FRAME = Buffer.alloc(60, 7);
const STATS = { add() {} } as never;
const HOSTS = {
  server: { lacksAes: false, hasChaCha: true },
  pi: { lacksAes: true, hasChaCha: true },
  // This host sets and heeds neither flag.
  fips: { lacksAes: true, hasChaCha: false },
};

/** The keys of one node, for envelopes and for encrypted networks. */
function openNode(self: 'a' | 'b', support: CipherSupport, firstCounter = 1n) {
  const peer = self === 'a' ? 'b' : 'a';
  const envelopes = new RingCipher(
    self,
    keysOf(self).seed,
    self === 'b' ? loadNative() : undefined,
    support,
  );
  envelopes.setRing(RING);
  envelopes.allowNonces(firstCounter, 100);
  envelopes.addPeer(peer, keysOf(peer).publicKey);
  const datagrams = new DatagramCipher();
  datagrams.keys.allowNonces(firstCounter, 100);
  let installed: EncryptionKeys | undefined;
  const setKeys = (index: number, keys?: EncryptionKeys) => {
    installed = keys;
    datagrams.keys.setKeys(index, keys);
  };
  new VtepKeys({ setKeys }, envelopes).apply([
    { index: 0, peer, keys: deriveEncryptionKeys(RING, self, peer) },
  ]);
  return {
    self,
    envelopes,
    cipher: () => installed!.encrypt.cipher ?? AES,
    send: () => [envelopes.encrypt(peer, FRAME)!, datagrams.encrypt(0, 1, FRAME, STATS)!],
    receive: ([envelope, datagram]: Buffer[]) => [
      envelopes.decrypt(envelope!)?.message,
      datagrams.decrypt(datagram!, STATS)?.payload.subarray(8),
    ],
  };
}

type Node = ReturnType<typeof openNode>;

function probe(from: Node, to: Node) {
  to.envelopes.sessions.accept(from.self, from.envelopes.sessions.offerTo(to.self));
}

/** Completes the negotiation, with frames in flight in both directions during each step. */
function negotiate(a: Node, b: Node) {
  for (let step = 0; step < 4; step++) {
    const [toB, toA] = [a.send(), b.send()];
    if (step % 2 === 0) probe(a, b);
    else probe(b, a);
    assert.deepEqual([...b.receive(toB), ...a.receive(toA)], Array(4).fill(FRAME));
    assert.deepEqual([...b.receive(toB), ...a.receive(toA)], Array(4).fill(undefined), 'replays');
  }
}

t.test('two nodes use ChaCha20 exactly if one lacks AES and both have it', async (t) => {
  const chaChaPairs = ['server pi', 'pi server', 'pi pi'];
  for (const [first, ofFirst] of Object.entries(HOSTS))
    for (const [second, ofSecond] of Object.entries(HOSTS)) {
      const [a, b] = [openNode('a', ofFirst), openNode('b', ofSecond)];
      negotiate(a, b);
      const wanted = chaChaPairs.includes(`${first} ${second}`) ? CHACHA : AES;
      t.strictSame([a.cipher(), b.cipher()], [wanted, wanted], `${first} and ${second}`);
    }
});

t.test('a new data process decrypts ChaCha20 before its first probe', async (t) => {
  const [a, b] = [openNode('a', HOSTS.pi), openNode('b', HOSTS.server)];
  negotiate(a, b);
  const seen = a.send();
  b.receive(seen);
  const saved = JSON.parse(JSON.stringify(b.envelopes.replayMarks()));
  const next = openNode('b', HOSTS.server, 1000n);
  next.envelopes.setReplayMarks(saved);
  t.equal(next.envelopes.decrypt(seen[0]!), undefined, 'it keeps the replay window');
  t.strictSame(next.receive(a.send()), [FRAME, FRAME]);

  const fips = openNode('b', HOSTS.fips, 2000n);
  fips.envelopes.setReplayMarks(saved);
  t.strictSame(fips.receive(a.send()), [undefined, undefined], 'both formats use ChaCha20');
  probe(fips, a);
  t.strictSame(fips.receive(a.send()), [FRAME, FRAME], 'one probe restores AES without ChaCha20');
});

t.test('each agreement, use and cipher has its own key', async (t) => {
  const keys = ['00', '01'].flatMap((secret) =>
    (['vxlan', 'envelope', 'probe'] as const).flatMap((use) =>
      [AES, CHACHA].map((cipher) => deriveAgreedKey(secret.repeat(32), use, cipher)),
    ),
  );
  t.equal(new Set(keys.map(({ secret }) => Buffer.from(secret).toString('hex'))).size, 12);
});

t.test('AES instructions are missing only if the CPU lists its features', async (t) => {
  t.ok(lacksAes('processor\t: 0\nFeatures\t: fp asimd evtstrm crc32 cpuid\n'));
  t.ok(lacksAes('flags\t\t: fpu sse2 vaes\n'));
  t.notOk(lacksAes('Features\t: fp asimd aes pmull\n'));
  t.notOk(lacksAes('vmx flags\t: ept\nflags\t\t: fpu aes\n'));
  t.notOk(lacksAes(''));
});

t.test('OPENSSL_ia32cap can hide the AES instructions', async (t) => {
  for (const mask of ['~0x200000200000000', '~0X200000000000000:~0x20', '0', '0x10:0'])
    t.ok(lacksAes('flags : aes', mask), mask);
  for (const mask of ['', ':~0x20', '~0x200000000', '0x200000000000000', '~'])
    t.notOk(lacksAes('flags : aes', mask), mask);
});
