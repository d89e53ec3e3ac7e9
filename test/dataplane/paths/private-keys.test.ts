import assert from 'node:assert/strict';
import t from 'tap';
import { DatagramCipher } from '../../../src/dataplane/io/datagram-cipher.ts';
import { deriveEncryptionKeys, deriveSessionKey } from '../../../src/dataplane/io/derive-keys.ts';
import { SHARED_KEYS_GRACE_MS } from '../../../src/dataplane/paths/core/key-scopes.ts';
import { RingCipher } from '../../../src/dataplane/paths/io/cipher.ts';
import { VtepKeys } from '../../../src/dataplane/paths/io/vtep-keys.ts';
import { keysOf } from '../../sim/paths-world.ts';

const ringOf = (...fills: number[]) => fills.map((fill) => ({ secret: Buffer.alloc(32, fill) }));
const RING = ringOf(1, 2, 3);
const STATS = { add() {} } as never;
let starts = 0n;

/** One data process. `release: 'old'` derives its keys from the ring alone, as 0.7 does and any member can. */
function start(self: 'a' | 'b', release: 'old' | 'new', isListed = true, owner: string = self) {
  const peer = self === 'a' ? 'b' : 'a';
  const cipher = new RingCipher(self, keysOf(owner).seed);
  const { sessions } = cipher;
  const datagrams = new DatagramCipher();
  datagrams.keys.allowNonces(1000n * ++starts, 1000);
  const vtepKeys = new VtepKeys(datagrams.keys, cipher);
  const setRing = (ring: typeof RING) =>
    vtepKeys.apply([{ index: 0, peer, keys: deriveEncryptionKeys(ring, self, peer) }]);
  if (release === 'new') setRing(RING);
  else
    sessions.onChange.add(() => {
      const { encrypt, decrypt } = deriveEncryptionKeys(RING, self, peer)!;
      const { sending, receiving = '' } = sessions.of(peer);
      datagrams.keys.setKeys(0, {
        encrypt: sending ? deriveSessionKey(encrypt, sending) : encrypt,
        decrypt: decrypt.flatMap((key) => [key, deriveSessionKey(key, receiving)]),
      });
    });
  const list = (hasPairKeys: boolean) => cipher.addPeer(peer, keysOf(peer).publicKey, hasPairKeys);
  list(isListed);
  return {
    cipher,
    list,
    setRing,
    offer() {
      const { hasPrivateKeys: _, handshake: __, ...older } = sessions.offerTo(peer);
      return release === 'old' ? older : sessions.offerTo(peer);
    },
    hear(offer: Parameters<typeof sessions.accept>[1]) {
      const { handshake: _, ...older } = offer ?? { own: '', echo: '' };
      sessions.accept(peer, offer && release === 'old' ? older : offer);
    },
    saved: () =>
      cipher.replayMarks().map((one) => (release === 'old' ? { ...one, scope: undefined } : one)),
    endGrace: () => sessions.scopes.advance(SHARED_KEYS_GRACE_MS),
    send: () => datagrams.encrypt(0, 1, Buffer.alloc(60), STATS)!,
    reads: (datagram: Buffer) => datagrams.decrypt(Buffer.from(datagram), STATS) !== undefined,
  };
}

type Process = ReturnType<typeof start>;

/** Runs each step with a frame in flight in both directions. */
function withoutLoss(a: Process, b: Process, ...steps: (() => void)[]) {
  for (const step of [...steps, () => {}]) {
    const [toB, toA] = [a.send(), b.send()];
    step();
    assert(b.reads(toB) && a.reads(toA), String(step));
  }
}

const probes = (a: Process, b: Process) =>
  [0, 1].flatMap(() => [() => b.hear(a.offer()), () => a.hear(b.offer())]);

/** Returns whether a third member, which even knows the session, can read from `a` or write to it as `b`. */
function isExposed(a: Process): boolean {
  return (['old', 'new'] as const).some((release) => {
    const third = start('b', release, true, 'c');
    third.hear(a.offer());
    return third.reads(a.send()) || a.reads(third.send());
  });
}

t.test('keys are private from the first frame, and across a rotation', async (t) => {
  const [a, b] = [start('a', 'new'), start('b', 'new')];
  t.notOk(isExposed(a));
  withoutLoss(a, b, ...probes(a, b));
  t.notOk(isExposed(a));
  withoutLoss(a, b, ...[a, b].map((one) => () => one.setRing(ringOf(3, 1, 4))));
  t.notOk(isExposed(a));
  a.cipher.removePeer('b');
  t.equal(a.send(), undefined, 'an unknown peer has no keys');
});

for (const order of ['before', 'after'])
  t.test(`an upgrade that is listed ${order} the handover loses no frame`, async (t) => {
    const [a, old] = [start('a', 'new', false), start('b', 'old')];
    withoutLoss(a, old, ...probes(a, old), () => a.list(order === 'before'), ...probes(a, old));
    t.ok(isExposed(a), 'an older peer needs the shared keys');
    const b = start('b', 'new');
    b.cipher.setReplayMarks(old.saved());
    withoutLoss(a, b, ...probes(a, b), () => a.list(true), a.endGrace, b.endGrace);
    t.notOk(isExposed(a));
    const next = start('a', 'new');
    next.cipher.setReplayMarks(a.saved());
    t.notOk(isExposed(next), 'a restart has no grace period');
    withoutLoss(next, b, ...probes(next, b));
  });

t.test('only the peer itself or the managers bring the shared keys back', async (t) => {
  const [a, old] = [start('a', 'new', false), start('b', 'old')];
  withoutLoss(a, old, ...probes(a, old));
  a.list(true);
  a.endGrace();
  t.notOk(isExposed(a), 'suppressed probes');
  const rebooted = start('a', 'new');
  for (const offer of [old.offer(), undefined]) {
    rebooted.hear(offer);
    t.notOk(isExposed(rebooted), 'a replayed probe');
  }
  for (const probe of probes(rebooted, old)) probe();
  withoutLoss(rebooted, old);
  a.list(false);
  t.ok(a.reads(start('b', 'old').send()));
});
