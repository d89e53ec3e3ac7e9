import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { Prng } from '../../src/base/prng.ts';
import { NonceCounter, type NonceStore, nonceFile } from '../../src/data-process/nonce-counter.ts';
import { PeerKeys } from '../../src/data-process/peer-keys.ts';
import { fuzzRuns } from '../support/fuzz.ts';

t.test('never reuses a nonce, whatever the clock does', async (t) => {
  const dir = t.testdir();
  let end = 0n;
  for (const nowMs of [1.8e12, 1.8e12 + 5, 1.8e12 - 1e9, 0, -5, 1.9e12, 1.9e12]) {
    const nonces = new NonceCounter(nonceFile(dir), nowMs);
    t.ok(nonces.first >= end, `starts after the previous range at ${nowMs}`);
    t.ok(nonces.first >= BigInt(Math.max(0, nowMs)) << 20n, 'not below the clock');
    end = nonces.first + BigInt(nonces.count);
    const saved = BigInt(readFileSync(join(dir, 'seal-counter'), 'utf8').trim());
    t.ok(saved >= end, 'the end of the range is saved');
  }
});

t.test('reserves another range before the last one is exhausted', async (t) => {
  const dir = t.testdir();
  const nonces = new NonceCounter(nonceFile(dir), 1.8e12);
  const { count, first } = nonces;
  t.notOk(nonces.extend(count / 2 - 1));
  t.ok(nonces.extend(count / 2));
  t.ok(nonces.count > count);
  t.equal(nonces.first, first);
  const next = new NonceCounter(nonceFile(dir), 1.8e12);
  t.ok(next.first >= first + BigInt(nonces.count), 'the next process starts after both ranges');
});

t.test('starts from the same disk and clock are far apart', async (t) => {
  const image: NonceStore = { update: (change) => void change(2n ** 61n) };
  const firsts = Array.from({ length: 100 }, () => new NonceCounter(image, 1.8e12).first);
  t.equal(new Set(firsts).size, 100);
  t.ok(firsts.every((first) => first >= 2n ** 61n));
  t.ok(firsts.some((first) => first >= 2n ** 61n + 2n ** 47n));
});

t.test('raises are limited, and all counters fit 64 bits', async (t) => {
  for (const stored of [2n ** 64n - 2n ** 60n - 1n, 2n ** 64n - 2n ** 60n, 10n ** 20n - 1n]) {
    let end = stored;
    const store: NonceStore = {
      update(change) {
        end = change(end);
      },
    };
    const nonces = new NonceCounter(store, 1.8e12);
    let raises = 0;
    for (let before = end; nonces.raise(); before = end, raises++) t.ok(nonces.first > before);
    t.equal(raises, 16);
    t.ok(end < 2n ** 64n, `from ${stored}`);
  }
});

/**
 * Processes start, send, raise or extend their range and are killed at any step, also within a write. Several run at once, as in an
 * upgrade, and the clock jumps both ways. @returns How often a process could use a counter of another.
 */
function simulateNonces(seed: number, losesWrites: boolean): number {
  const prng = new Prng(seed);
  let [end, clockMs] = [0n, 1.8e12];
  const store: NonceStore = {
    update(change) {
      const next = change(end);
      if (prng.chance(0.1)) throw new Error('killed before the write');
      if (!losesWrites || prng.chance(0.8)) end = next;
      if (prng.chance(0.1)) throw new Error('killed after the write');
    },
  };
  const all: NonceCounter[] = [];
  const running = new Set<NonceCounter>();
  for (let step = 0; step < 200; step++) {
    clockMs += prng.chance(0.1) ? prng.nextBelow(2e7) - 1e7 : prng.nextBelow(1000);
    const one = [...running][prng.nextBelow(running.size + 1)];
    try {
      if (one === undefined) {
        all.push(new NonceCounter(store, clockMs, () => BigInt(prng.nextUint32())));
        running.add(all.at(-1) as NonceCounter);
      } else if (prng.chance(0.3)) running.delete(one);
      else if (prng.chance(0.25)) one.raise();
      else one.extend(one.count - prng.nextBelow(1000));
    } catch {
      if (one !== undefined) running.delete(one);
    }
  }
  all.sort((a, b) => Number(a.first - b.first));
  return all.filter((one, i) => one.first + BigInt(one.count) > (all[i + 1]?.first ?? 2n ** 64n))
    .length;
}

t.test('no two processes get the same counter, whatever is killed when', async (t) => {
  const seeds = Array.from({ length: fuzzRuns(200) }, (_, i) => i + 1);
  t.strictSame(
    seeds.filter((seed) => simulateNonces(seed, false) > 0),
    [],
  );
  t.ok(simulateNonces(1, true) > 0, 'a store that loses writes is noticed');
});

t.test('throws if the reserved range cannot be read or saved', async (t) => {
  const dir = t.testdir({ 'seal-counter': 'oops' });
  t.throws(() => new NonceCounter(nonceFile(dir), 1), /seal-counter is corrupt/);
  writeFileSync(join(dir, 'seal-counter'), '188743');
  t.throws(() => new NonceCounter(nonceFile(dir), 1), /seal-counter is corrupt/, 'truncated');
  writeFileSync(join(dir, 'seal-counter'), `${2n ** 62n}\n`);
  t.ok(new NonceCounter(nonceFile(dir), 1).first >= 2n ** 62n);
  rmSync(dir, { recursive: true });
  t.throws(() => new NonceCounter(nonceFile(dir), 1), 'not writable');
});

t.test('derives keys from the tables and the key ring', async (t) => {
  const ring = (...numbers: number[]) => numbers.map((n) => ({ secret: Buffer.alloc(32, n) }));
  const peerKeys = new PeerKeys('self', ring(1, 2));
  const summary = (updates: ReturnType<PeerKeys['setPeers']>) =>
    updates.map(({ index, keys }) => [index, keys?.decrypt.length]);
  const [first] = peerKeys.setPeers(new Map([[0, 'b']]));
  t.equal(first?.keys?.decrypt.length, 2);
  t.strictSame(peerKeys.setPeers(new Map([[0, 'b']])), [], 'same tables, no update');
  const [other] = peerKeys.setPeers(new Map([[0, 'c']]));
  t.not(other?.keys?.encrypt.id, first?.keys?.encrypt.id, 'another peer at the same index');
  t.strictSame(summary(peerKeys.setPeers(new Map([[1, 'c']]))), [
    [0, undefined],
    [1, 2],
  ]);
  t.strictSame(peerKeys.setRing(ring(1, 2)), [], 'same ring, no update');
  const [rotated] = peerKeys.setRing(ring(2, 1, 3));
  t.equal(rotated?.index, 1);
  t.strictSame(rotated?.keys?.decrypt[1], other?.keys?.decrypt[0], 'the old key still decrypts');
  t.notSame(rotated?.keys?.encrypt, other?.keys?.encrypt);
});
