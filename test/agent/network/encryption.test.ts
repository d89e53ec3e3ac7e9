import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { NonceCounter } from '../../../src/agent/network/nonce-counter.js';
import { PeerKeys } from '../../../src/agent/network/peer-keys.js';
import { NO_TABLES } from '../../../src/dataplane/overlay/core/tables.js';

t.test('never reuses a nonce, whatever the clock does', async (t) => {
  const dir = t.testdir();
  let end = 0n;
  for (const nowMs of [1.8e12, 1.8e12 + 5, 1.8e12 - 1e9, 0, -5, 1.9e12, 1.9e12]) {
    const nonces = new NonceCounter(dir, nowMs);
    t.ok(nonces.first >= end, `starts after the previous range at ${nowMs}`);
    t.ok(nonces.first >= BigInt(Math.max(0, nowMs)) << 20n, 'not below the clock');
    end = nonces.first + BigInt(nonces.count);
    const saved = BigInt(readFileSync(join(dir, 'seal-counter'), 'utf8').trim());
    t.ok(saved >= end, 'the end of the range is saved');
  }
});

t.test('reserves another range before the last one is exhausted', async (t) => {
  const dir = t.testdir();
  const nonces = new NonceCounter(dir, 1.8e12);
  const { count, first } = nonces;
  t.notOk(nonces.extend(count / 2 - 1));
  t.ok(nonces.extend(count / 2));
  t.ok(nonces.count > count);
  t.equal(nonces.first, first);
  const next = new NonceCounter(dir, 1.8e12);
  t.ok(next.first >= first + BigInt(nonces.count), 'the next process starts after both ranges');
});

t.test('throws if the reserved range cannot be read or saved', async (t) => {
  const dir = t.testdir({ 'seal-counter': 'oops' });
  t.throws(() => new NonceCounter(dir, 1), /seal-counter is corrupt/);
  writeFileSync(join(dir, 'seal-counter'), '188743');
  t.throws(() => new NonceCounter(dir, 1), /seal-counter is corrupt/, 'truncated');
  writeFileSync(join(dir, 'seal-counter'), `${2n ** 62n}\n`);
  t.equal(new NonceCounter(dir, 1).first, 2n ** 62n);
  rmSync(dir, { recursive: true });
  t.throws(() => new NonceCounter(dir, 1), 'not writable');
});

t.test('derives keys from the tables and the key ring', async (t) => {
  const ring = (...numbers: number[]) => numbers.map((n) => ({ secret: Buffer.alloc(32, n) }));
  const peerKeys = new PeerKeys('self', ring(1, 2));
  const published = (peers: Readonly<Record<string, string>>) => ({
    tables: { ...NO_TABLES, encryptedPeers: new Map(Object.entries(peers)) },
    vtepIndexes: new Map([
      ['v0', 0],
      ['v1', 1],
    ]),
    portIndexes: new Map(),
  });
  const summary = (updates: ReturnType<PeerKeys['setTables']>) =>
    updates.map(({ index, keys }) => [index, keys?.decrypt.length]);
  const [first] = peerKeys.setTables(published({ v0: 'b' }));
  t.equal(first?.keys?.decrypt.length, 2);
  t.strictSame(peerKeys.setTables(published({ v0: 'b' })), [], 'same tables, no update');
  const [other] = peerKeys.setTables(published({ v0: 'c' }));
  t.not(other?.keys?.encrypt.id, first?.keys?.encrypt.id, 'another peer at the same index');
  t.strictSame(summary(peerKeys.setTables(published({ v1: 'c' }))), [
    [0, undefined],
    [1, 2],
  ]);
  t.strictSame(peerKeys.setRing(ring(1, 2)), [], 'same ring, no update');
  const [rotated] = peerKeys.setRing(ring(2, 1, 3));
  t.equal(rotated?.index, 1);
  t.strictSame(rotated?.keys?.decrypt[1], other?.keys?.decrypt[0], 'the old key still decrypts');
  t.notSame(rotated?.keys?.encrypt, other?.keys?.encrypt);
});
