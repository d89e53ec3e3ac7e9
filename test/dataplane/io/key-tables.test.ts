// A counter or replay window belongs to its key, whatever rows point to it. Every table of keys must pass this.
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import t from 'tap';
import { type EncryptionKey, REMOVED_MARKS_MAX } from '../../../src/dataplane/core/encryption.ts';
import { DatagramCipher } from '../../../src/dataplane/io/datagram-cipher.ts';
import type { KeyTable } from '../../../src/dataplane/io/key-table.ts';
import { loadNative, nativeUnavailableReason } from '../../../src/dataplane/io/native-binding.ts';
import { NativeKeys } from '../../../src/dataplane/io/native-keys.ts';
import { StatsCounter } from '../../../src/dataplane/io/stats.ts';
import { PortableKeys } from '../../../src/dataplane/paths/io/portable-keys.ts';
import { fuzzRuns } from '../../support/fuzz.ts';
import { fc } from '../../support/properties.ts';

const ROWS = 3;
const KEYS = 3;
const RANGE = 1000;
/** A key that no sender has. */
const OTHER = 9999;
const TAG = Buffer.from('node-a');
const native = loadNative();

interface Table
  extends Pick<KeyTable, 'allowNonces' | 'setKeys' | 'replayMarks' | 'setReplayMarks'> {
  /** Returns a datagram, or `undefined` if the row cannot encrypt. */
  send(row: number): Buffer | undefined;
  accepts(datagram: Buffer): boolean;
}

function inPlace(keys: NativeKeys | PortableKeys, tag?: Buffer): Table {
  return {
    allowNonces: (first, count) => keys.allowNonces(first, count),
    setKeys: (row, value) => keys.setKeys(row, value, tag),
    replayMarks: () => keys.replayMarks(),
    setReplayMarks: (marks) => keys.setReplayMarks(marks),
    send(row) {
      const datagram = Buffer.alloc(80);
      return keys.encrypt(row, datagram) ? datagram : undefined;
    },
    accepts: (datagram) => keys.decrypt(0, Buffer.from(datagram), ROWS - 1),
  };
}

function portableDatagrams(): Table {
  const cipher = new DatagramCipher();
  const stats = new StatsCounter();
  return Object.assign(cipher.keys, {
    send: (row: number) => cipher.encrypt(row, 1, Buffer.alloc(60), stats),
    accepts: (datagram: Buffer) => cipher.decrypt(datagram, stats) !== undefined,
  });
}

const SUBJECTS = [
  { name: 'portable datagrams', counterAt: 4, open: portableDatagrams },
  { name: 'portable envelopes', counterAt: 10, open: () => inPlace(new PortableKeys(TAG)) },
  { name: 'native datagrams', counterAt: 4, open: () => inPlace(new NativeKeys(native!)) },
  {
    name: 'native datagrams of a lane',
    counterAt: 4,
    open: () => inPlace(new NativeKeys(native!, undefined, undefined, 3)),
  },
  {
    name: 'native envelopes',
    counterAt: 10,
    open: () => inPlace(new NativeKeys(native!, TAG), TAG),
  },
];

/** Returns a new object each time, as a derivation does. Some keys share their id. */
function keyOf(n: number): EncryptionKey {
  const secret = createHash('sha256').update(String(n)).digest();
  return { id: n % 2, secret, salt: secret.subarray(0, 4) };
}

const row = fc.nat(ROWS - 1);
const key = fc.nat(KEYS - 1);
const scenario = fc.array(
  fc.oneof(
    fc.record({ kind: fc.constant('set'), row, key, decrypt: fc.array(key, { maxLength: 3 }) }),
    fc.record({ kind: fc.constant('remove'), row }),
    { weight: 3, arbitrary: fc.record({ kind: fc.constant('packet'), row, key }) },
    fc.record({ kind: fc.constantFrom('raise' as const, 'handover' as const) }),
  ),
  { maxLength: 60, size: 'max' },
);

for (const { name, counterAt, open } of SUBJECTS) {
  const skip = name.startsWith('native') && native === undefined && nativeUnavailableReason();
  /** Returns a table whose row n encrypts with key n. */
  const senderOf = (keys: number) => {
    const sender = open();
    sender.allowNonces(1n, 2 ** 40);
    for (let n = 0; n < keys; n++) sender.setKeys(n, { encrypt: keyOf(n), decrypt: [] });
    return sender;
  };

  t.test(`${name}: no key uses a counter twice, or one outside its range`, { skip }, async (t) => {
    const property = fc.property(scenario, (steps) => {
      const rows = new Map<number, number>();
      const nonces = new Set<string>();
      let [table, first] = [open(), 1n];
      const install = (at: number) => {
        const n = rows.get(at);
        table.setKeys(at, n === undefined ? undefined : { encrypt: keyOf(n), decrypt: [] });
      };
      table.allowNonces(first, RANGE);
      for (const step of steps)
        if (step.kind === 'packet') {
          const counter = table.send(step.row)?.readBigUInt64BE(counterAt);
          assert.equal(counter !== undefined, rows.has(step.row));
          if (counter === undefined) continue;
          const nonce = `key ${rows.get(step.row)}, counter ${counter}`;
          assert.ok(!nonces.has(nonce), `${nonce} repeats`);
          assert.ok(counter >= first && counter < first + BigInt(RANGE), `${nonce} is allowed`);
          nonces.add(nonce);
        } else if (step.kind === 'set' || step.kind === 'remove') {
          if (step.kind === 'set') rows.set(step.row, step.key);
          else rows.delete(step.row);
          install(step.row);
        } else {
          if (step.kind === 'handover') table = open();
          first += BigInt(RANGE);
          table.allowNonces(first, RANGE);
          if (step.kind === 'handover') for (const at of rows.keys()) install(at);
        }
    });
    await fc.assert(property, { numRuns: fuzzRuns(200) });
    t.pass();
  });

  t.test(
    `${name}: a datagram passes once, and only while a row has its key`,
    { skip },
    async (t) => {
      const property = fc.property(scenario, (steps) => {
        const sender = senderOf(KEYS);
        const rows = new Map<number, readonly number[]>();
        const accepted: Buffer[] = [];
        let table = open();
        const install = (at: number) => {
          const decrypt = rows.get(at)?.map(keyOf);
          table.setKeys(at, decrypt && { encrypt: keyOf(OTHER), decrypt });
        };
        for (const step of steps) {
          if (step.kind === 'packet') {
            const datagram = sender.send(step.key)!;
            const hasKey = rows.values().some((keys) => keys.includes(step.key));
            assert.equal(table.accepts(datagram), hasKey);
            if (hasKey) accepted.push(datagram);
          } else if (step.kind === 'set' || step.kind === 'remove') {
            if (step.kind === 'set') rows.set(step.row, step.decrypt);
            else rows.delete(step.row);
            install(step.row);
          } else if (step.kind === 'handover') {
            const marks = JSON.stringify(table.replayMarks());
            table = open();
            for (const at of rows.keys()) install(at);
            table.setReplayMarks(JSON.parse(marks));
          }
          assert.ok(!accepted.some((datagram) => table.accepts(datagram)), 'a replay passes');
        }
      });
      await fc.assert(property, { numRuns: fuzzRuns(200) });
      t.pass();
    },
  );

  t.test(`${name}: a key that moves to another row keeps its whole window`, { skip }, async (t) => {
    const [sender, table] = [senderOf(1), open()];
    const [late, early] = [sender.send(0)!, sender.send(0)!];
    const keys = () => ({ encrypt: keyOf(OTHER), decrypt: [keyOf(0)] });
    table.setKeys(0, keys());
    t.ok(table.accepts(early));
    table.setKeys(1, keys());
    table.setKeys(0, undefined);
    t.same([table.accepts(early), table.accepts(late)], [false, true]);
  });

  t.test(`${name}: keeps the marks of the last removed keys only`, { skip }, async (t) => {
    const count = REMOVED_MARKS_MAX + 5;
    const [sender, table] = [senderOf(count), open()];
    const passes = (n: number, datagram: Buffer) => {
      table.setKeys(0, { encrypt: keyOf(OTHER), decrypt: [keyOf(n)] });
      return table.accepts(datagram);
    };
    const datagrams = Array.from({ length: count }, (_, n) => sender.send(n)!);
    t.ok(datagrams.every((datagram, n) => passes(n, datagram)));
    table.setKeys(0, undefined);
    t.equal(table.replayMarks().length, REMOVED_MARKS_MAX);
    t.notOk(passes(5, datagrams[5]!));
  });
}
