import { createCipheriv, createDecipheriv } from 'node:crypto';
import type { Test } from 'tap';
import type { EncryptionKey, EncryptionKeys } from '../../src/dataplane/core/encryption.ts';
import type { PacketIoBed, TestDriver, TestPeer, TestPort } from './packet-io-bed.ts';
import { testFrame, vxlan } from './packet-io-bed.ts';

// The format is repeated here, so that the drivers' own code is not tested against itself.
const HEADER = 12;
const TAG = 16;

function testKey(n: number, id = 0xabc000 + n): EncryptionKey {
  return { id, secret: Buffer.alloc(32, n), salt: Buffer.alloc(4, n + 1) };
}

function encryptWith({ id, secret, salt }: EncryptionKey, counter: bigint, plain: Buffer): Buffer {
  const header = Buffer.alloc(HEADER);
  header.writeUInt32BE(0x5300_0000 + id);
  header.writeBigUInt64BE(counter, 4);
  const nonce = Buffer.concat([salt, header.subarray(4)]);
  const cipher = createCipheriv('aes-256-gcm', secret, nonce);
  cipher.setAAD(header);
  const text = Buffer.concat([cipher.update(plain), cipher.final()]);
  return Buffer.concat([header, text, cipher.getAuthTag()]);
}

/** Throws if the datagram was not encrypted with this key. */
function decryptWith({ secret, salt }: EncryptionKey, datagram: Buffer): Buffer {
  const nonce = Buffer.concat([salt, datagram.subarray(4, HEADER)]);
  const decipher = createDecipheriv('aes-256-gcm', secret, nonce);
  decipher.setAAD(datagram.subarray(0, HEADER));
  decipher.setAuthTag(datagram.subarray(datagram.length - TAG));
  const text = decipher.update(datagram.subarray(HEADER, datagram.length - TAG));
  return Buffer.concat([text, decipher.final()]);
}

const FIRST = (1n << 60n) + 5n;
const VNI = 0x1234;

interface Setup {
  readonly driver: TestDriver;
  readonly peer: TestPeer;
  readonly port: TestPort;
}

/** Contract of `PacketIo` for encrypted datagrams. */
export function encryptionConformance(
  t: Test,
  bed: PacketIoBed,
  expectSoon: (what: string, t: Test, holds: () => boolean | Promise<boolean>) => Promise<unknown>,
): void {
  const ours = testKey(1);
  const theirs = testKey(2);
  const keys: EncryptionKeys = { encrypt: ours, decrypt: [theirs] };

  const open = async (t: Test, count = 1_000_000): Promise<Setup> => {
    const driver = await bed.open(t);
    const peer = await bed.openPeer(t, 'ipv4');
    const port = await driver.addPort(0);
    await driver.setVtep(7, peer);
    if (count > 0) {
      await driver.allowNonces(FIRST, count);
      await driver.setKeys(7, keys);
    }
    await driver.wire({
      ports: { 0: [{ to: 'vtep', index: 7, vni: VNI, isEncrypted: true }] },
      vnis: { [VNI]: [{ to: 'port', index: 0 }] },
    });
    return { driver, peer, port };
  };
  const holds = (port: TestPort, frame: Buffer) => port.received().some((got) => got.equals(frame));
  const has = (peer: TestPeer, key: EncryptionKey, frame: Buffer) =>
    peer.received().some(({ payload }) => {
      if (payload.readUInt32BE(0) !== 0x5300_0000 + key.id) return false;
      return decryptWith(key, payload).equals(vxlan(VNI, frame));
    });
  const counterOf = (payload: Buffer) => payload.readBigUInt64BE(4);

  t.test('encrypts frames and decrypts datagrams', async (t) => {
    const { driver, peer, port } = await open(t);
    for (const [i, length] of [60, 61, 590, 1436].entries()) {
      const out = testFrame(`secret out ${length}`, length);
      port.send(out);
      await expectSoon(`${length} bytes out`, t, () => has(peer, ours, out));
      const back = testFrame(`secret in ${length}`, length);
      peer.send(encryptWith(theirs, BigInt(i), vxlan(VNI, back)));
      await expectSoon(`${length} bytes in`, t, () => holds(port, back));
      t.equal((await driver.report()).lastKeyVtep, 7, 'the sender is identified by its key');
    }
    const payloads = peer.received().map(({ payload }) => payload);
    t.notOk(payloads.some((payload) => payload.includes('secret')));
    // Includes frames that the kernel sends on its own.
    const counters = payloads.map(counterOf);
    t.strictSame(
      counters,
      counters.map((_, i) => FIRST + BigInt(i)),
      'counters are consecutive from the first allowed one',
    );
    peer.send(vxlan(VNI, testFrame('plain')));
    await expectSoon('unencrypted datagrams are received, too', t, () =>
      holds(port, testFrame('plain')),
    );
    t.equal((await driver.report()).lastKeyVtep, -1, 'and marked as such');
  });

  t.test('drops and counts modified, replayed and foreign datagrams', async (t) => {
    const { driver, peer, port } = await open(t);
    const good = encryptWith(theirs, 1n, vxlan(VNI, testFrame('good', 100)));
    peer.send(good);
    await expectSoon('the valid datagram', t, () => holds(port, testFrame('good', 100)));
    const changed = [1, 2, 3, 4, 11, 12, 30, good.length - 17, good.length - 1].map((at) => {
      const copy = encryptWith(theirs, BigInt(100 + at), vxlan(VNI, testFrame('bad', 100)));
      copy[at] = (copy[at] ?? 0) ^ 1;
      return copy;
    });
    const longer = encryptWith(theirs, 2n, vxlan(VNI, testFrame('longer', 100)));
    const cases = [
      ['openReplayedDrops', [good, good]],
      ['openUnknownKeyDrops', [encryptWith(testKey(3), 2n, good), ...changed.slice(0, 3)]],
      [
        'openBadTagDrops',
        [...changed.slice(3), longer.subarray(0, 90), Buffer.concat([longer, longer])],
      ],
      ['openTruncatedDrops', [1, 11, 12, 28, 35].map((length) => longer.subarray(0, length))],
    ] as const;
    const { rows } = await driver.report();
    for (const [name, datagrams] of cases) {
      const before = (await driver.stats())[name];
      for (const datagram of datagrams) peer.send(datagram);
      await expectSoon(`${name} grows`, t, async () => {
        const { [name]: after } = await driver.stats();
        return after === before + datagrams.length;
      });
    }
    t.equal((await driver.report()).rows, rows, 'none of them reached the handler');
    t.notOk(holds(port, testFrame('bad', 100)));
    peer.send(longer);
    await expectSoon('the next valid datagram arrives', t, () =>
      holds(port, testFrame('longer', 100)),
    );
    t.equal((await driver.report()).faults, 0);
  });

  t.test('accepts reordered datagrams within the replay window', async (t) => {
    const { driver, peer, port } = await open(t);
    const frame = (n: bigint) => testFrame(`number ${n}.`);
    const send = (n: bigint) => peer.send(encryptWith(theirs, n, vxlan(VNI, frame(n))));
    const newest = (1n << 62n) + 63n;
    for (const n of [10n, 9n, 11n, newest, newest - 1n, newest - 64n, newest - 8127n]) {
      send(n);
      await expectSoon(`${n} arrives`, t, () => holds(port, frame(n)));
    }
    const { openReplayedDrops } = await driver.stats();
    for (const n of [newest - 8128n, newest - 64n, 12n]) send(n);
    await expectSoon(
      'old and replayed datagrams are dropped',
      t,
      async () => (await driver.stats()).openReplayedDrops === openReplayedDrops + 3,
    );
    t.notOk(holds(port, frame(newest - 8128n)));
    send((1n << 64n) - 1n);
    await expectSoon('the highest counter', t, () => holds(port, frame((1n << 64n) - 1n)));
  });

  t.test('refuses counters up to the replay marks, under any index', async (t) => {
    const { driver, peer, port } = await open(t);
    const frame = (n: bigint) => testFrame(`number ${n}.`);
    const send = (n: bigint) => peer.send(encryptWith(theirs, n, vxlan(VNI, frame(n))));
    t.same(await driver.replayMarks(), []);
    send(FIRST);
    await expectSoon('the first arrives', t, () => holds(port, frame(FIRST)));
    const marks = await driver.replayMarks();
    await driver.removeVtep(7);
    await driver.setKeys(9, { encrypt: ours, decrypt: [testKey(3), theirs] });
    await driver.setReplayMarks(JSON.parse(JSON.stringify(marks)));
    t.same(await driver.replayMarks(), marks);
    for (const step of [0n, -1n, -100n, -9000n, 70n, 1n, -2n]) send(FIRST + step);
    await expectSoon('newer ones arrive', t, () => holds(port, frame(FIRST + 1n)));
    await expectSoon(
      'the others do not',
      t,
      async () => (await driver.stats()).openReplayedDrops === 5,
    );
  });

  t.test('changes keys under traffic and still decrypts datagrams in flight', async (t) => {
    const { driver, peer, port } = await open(t);
    const send = (key: EncryptionKey, n: bigint, label: string) =>
      peer.send(encryptWith(key, n, vxlan(VNI, testFrame(label))));
    send(theirs, 5n, 'old');
    await expectSoon('with the old key', t, () => holds(port, testFrame('old')));
    const next: EncryptionKeys = {
      encrypt: testKey(11),
      decrypt: [testKey(12), theirs, testKey(13)],
    };
    await driver.setKeys(7, next);
    port.send(testFrame('out'));
    await expectSoon('encrypted with the new key', t, () =>
      has(peer, next.encrypt, testFrame('out')),
    );
    send(theirs, 4n, 'late');
    send(testKey(12), 1n, 'new');
    send(testKey(13), 1n, 'early');
    for (const label of ['late', 'new', 'early'])
      await expectSoon(`${label} arrives`, t, () => holds(port, testFrame(label)));
    const { openReplayedDrops, openUnknownKeyDrops } = await driver.stats();
    send(theirs, 5n, 'again');
    await expectSoon(
      'the old key keeps its replay window',
      t,
      async () => (await driver.stats()).openReplayedDrops === openReplayedDrops + 1,
    );
    await driver.setKeys(7, { encrypt: testKey(11), decrypt: [testKey(12)] });
    send(theirs, 6n, 'too late');
    await expectSoon(
      'the old key was removed',
      t,
      async () => (await driver.stats()).openUnknownKeyDrops === openUnknownKeyDrops + 1,
    );
  });

  t.test('never repeats a nonce, and uses only allowed ones', async (t) => {
    const { driver, peer, port } = await open(t, 0);
    const drops = async () => (await driver.stats()).sealDrops;
    const before = await drops();
    port.send(testFrame('no keys'));
    await expectSoon('drops without keys are counted', t, async () => (await drops()) > before);
    await driver.allowNonces(FIRST, 2);
    await driver.setKeys(7, keys);
    port.send(testFrame('one'));
    await expectSoon('one', t, () => has(peer, ours, testFrame('one')));
    await driver.setKeys(7, undefined);
    await driver.setKeys(7, keys);
    port.send(testFrame('two'));
    await expectSoon('two, with a key that was set again', t, () =>
      has(peer, ours, testFrame('two')),
    );
    const used = await drops();
    port.send(testFrame('three'));
    await expectSoon('a third nonce is not allowed', t, async () => (await drops()) > used);
    await driver.allowNonces(FIRST, 1000);
    port.send(testFrame('four'));
    await expectSoon('after more nonces are allowed', t, () => has(peer, ours, testFrame('four')));
    const raised = FIRST + 2n ** 48n;
    await driver.allowNonces(raised, 1000);
    port.send(testFrame('raised'));
    await expectSoon('in a higher range', t, () => has(peer, ours, testFrame('raised')));
    const counters = peer.received().map(({ payload }) => counterOf(payload));
    t.equal(new Set(counters).size, counters.length, 'all nonces differ');
    t.ok(counters.includes(raised), 'a key moves to the new range');
    t.notOk(has(peer, ours, testFrame('three')));
    await driver.removeVtep(7);
    await driver.setVtep(7, peer);
    const last = await drops();
    port.send(testFrame('five'));
    await expectSoon('removing a VTEP removes its keys', t, async () => (await drops()) > last);
    t.notOk(
      peer.received().some(({ payload }) => payload[0] !== 0x53),
      'nothing was sent unencrypted',
    );
  });

  t.test('distinguishes two keys with the same id', async (t) => {
    const { driver, peer, port } = await open(t);
    const other = testKey(4, theirs.id);
    await driver.setKeys(8, { encrypt: testKey(5), decrypt: [other] });
    for (const [key, vtep] of [
      [theirs, 7],
      [other, 8],
      [theirs, 7],
    ] as const) {
      const counter = BigInt(port.received().length + 1);
      const label = `by ${vtep} at ${counter}`;
      peer.send(encryptWith(key, counter, vxlan(VNI, testFrame(label))));
      await expectSoon(label, t, () => holds(port, testFrame(label)));
      t.equal((await driver.report()).lastKeyVtep, vtep);
    }
    await driver.removeVtep(8);
    peer.send(encryptWith(theirs, 99n, vxlan(VNI, testFrame('the other key still works'))));
    await expectSoon('the other key still works', t, () =>
      holds(port, testFrame('the other key still works')),
    );
  });

  t.test('a burst arrives complete and in order', async (t) => {
    const { peer, port } = await open(t);
    const burst = Array.from({ length: 200 }, (_, i) =>
      testFrame(`burst ${i}.`, i % 8 === 7 ? 300 : 1400),
    );
    for (const frame of burst) port.send(frame);
    await expectSoon('all are sent', t, () => peer.received().length >= burst.length);
    const got = peer.received().map(({ payload }) => decryptWith(ours, payload).subarray(8));
    const sent = got.filter((frame) => frame.toString('hex', 12, 14) === '88b5');
    t.ok(sent.every((frame, i) => frame.equals(burst[i] as Buffer)));
    for (const [i, frame] of burst.entries())
      peer.send(encryptWith(theirs, BigInt(i), vxlan(VNI, frame)));
    const came = () => port.received().filter((frame) => frame.toString('hex', 12, 14) === '88b5');
    await expectSoon('all are received', t, () => came().length >= burst.length);
    t.ok(came().every((frame, i) => frame.equals(burst[i] as Buffer)));
  });

  t.test('survives random bytes after the marker of encrypted datagrams', async (t) => {
    const { driver, peer, port } = await open(t);
    let seed = 7;
    for (let i = 0; i < 100; i++) {
      const bytes = Buffer.alloc(1 + ((i * 37) % 200));
      for (let at = 1; at < bytes.length; at++) {
        seed = (Math.imul(seed, 1_103_515_245) + 12_345) >>> 0;
        bytes[at] = seed >>> 16;
      }
      bytes[0] = 0x53;
      if (i % 2 === 0 && bytes.length > 4) bytes.writeUIntBE(theirs.id, 1, 3);
      peer.send(bytes);
    }
    peer.send(encryptWith(theirs, 3n, vxlan(VNI, testFrame('after them'))));
    await expectSoon('the next valid datagram arrives', t, () =>
      holds(port, testFrame('after them')),
    );
    t.equal((await driver.report()).faults, 0);
  });
}
