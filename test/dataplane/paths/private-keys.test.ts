import assert from 'node:assert/strict';
import t from 'tap';
import { DatagramCipher } from '../../../src/dataplane/io/datagram-cipher.ts';
import { deriveEncryptionKeys } from '../../../src/dataplane/io/derive-keys.ts';
import { RingCipher } from '../../../src/dataplane/paths/io/cipher.ts';
import { VtepKeys } from '../../../src/dataplane/paths/io/vtep-keys.ts';
import type { SessionOffer } from '../../../src/dataplane/paths/wire/messages.ts';
import { keysOf } from '../../sim/paths-world.ts';

const ringOf = (...fills: number[]) => fills.map((fill) => ({ secret: Buffer.alloc(32, fill) }));
const RING = ringOf(1, 2, 3);
const STATS = { add() {} } as never;
let starts = 0n;

/** One data process. @param owner The node whose private key it has. */
function start(self: 'a' | 'b', owner: string = self) {
  const peer = self === 'a' ? 'b' : 'a';
  const cipher = new RingCipher(self, keysOf(owner).seed);
  const { sessions } = cipher;
  const datagrams = new DatagramCipher();
  datagrams.keys.allowNonces(1000n * ++starts, 1000);
  const vtepKeys = new VtepKeys(datagrams.keys, cipher);
  const setRing = (ring: typeof RING) =>
    vtepKeys.apply([{ index: 0, peer, keys: deriveEncryptionKeys(ring, self, peer) }]);
  setRing(RING);
  cipher.addPeer(peer, keysOf(peer).publicKey);
  return {
    cipher,
    setRing,
    /** Replaces the keys with those that every holder of the ring can derive. */
    useRingAlone: () => datagrams.keys.setKeys(0, deriveEncryptionKeys(RING, self, peer)),
    offer: () => sessions.offerTo(peer),
    hear: (offer: SessionOffer) => void sessions.accept(peer, offer),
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

/** Returns whether a third member, which even reads the probes, can read from `a` or write to it as `b`. */
function isExposed(a: Process): boolean {
  return [false, true].some((usesRingAlone) => {
    const third = start('b', 'c');
    third.hear(a.offer());
    if (usesRingAlone) third.useRingAlone();
    return third.reads(a.send()) || a.reads(third.send());
  });
}

t.test('keys are private from the first frame, and across a rotation', async (t) => {
  const [a, b] = [start('a'), start('b')];
  t.notOk(isExposed(a));
  withoutLoss(a, b, ...probes(a, b));
  t.notOk(isExposed(a));
  withoutLoss(a, b, ...[a, b].map((one) => () => one.setRing(ringOf(3, 1, 4))));
  t.notOk(isExposed(a));
  a.cipher.removePeer('b');
  t.equal(a.send(), undefined, 'an unknown peer has no keys');
});

t.test('a successor continues with the keys of its predecessor', async (t) => {
  const [a, b] = [start('a'), start('b')];
  withoutLoss(a, b, ...probes(a, b));
  const next = start('a');
  next.cipher.setReplayMarks(JSON.parse(JSON.stringify(a.cipher.replayMarks())));
  t.notOk(isExposed(next));
  withoutLoss(next, b, ...probes(next, b));
});
