import assert from 'node:assert/strict';
import t from 'tap';
import { formatJepsenHistory } from '../../src/gameday/core/jepsen-history.ts';
import { emptyRecording } from '../../src/gameday/core/recording.ts';
import { WriteLedger } from '../../src/gameday/core/write-ledger.ts';
import {
  checkHistory,
  type Operation,
  type ReadOperation,
  type WriteOperation,
} from '../../src/lab/api/index.ts';
import { compactHistory, type History } from '../../src/lab/core/history.ts';
import { findAnomalies } from '../../src/lab/core/history-checker.ts';
import { fuzzRuns } from '../support/fuzz.ts';
import { fc } from '../support/properties.ts';
import { findNemesisIntervals } from './jepsen-model.ts';
import { faultOf } from './recordings.ts';

const PLACES = ['a', 'b', 'c'];
const write = (
  value: number,
  startMs: number,
  fields: Partial<WriteOperation> = {},
): WriteOperation => ({
  kind: 'write',
  place: 'a',
  outcome: 'ok',
  value,
  startMs,
  endMs: startMs + 1,
  ...fields,
});
const read = (
  place: string,
  startMs: number,
  values: number[],
  fields: Partial<ReadOperation> = {},
): ReadOperation => ({
  kind: 'read',
  place,
  outcome: 'ok',
  values,
  startMs,
  endMs: startMs + 1,
  ...fields,
});

/**
 * The history of a linearizable set. Operation `i` takes effect at time `10 i`, and overlaps its neighbours. The value 0
 * is written first, and every place is read before all other operations and three times after them.
 */
const correctHistory = fc
  .array(
    fc.record({
      isWrite: fc.boolean(),
      isApplied: fc.boolean(),
      place: fc.constantFrom(...PLACES),
      outcome: fc.constantFrom('ok', 'ok', 'failed', 'unknown'),
      beforeMs: fc.nat(40),
      afterMs: fc.nat(40),
    }),
    { maxLength: 60, size: 'max' },
  )
  .map((plan) => {
    const stored = [0];
    const readAll = (atMs: number) => PLACES.map((place) => read(place, atMs, [...stored]));
    const operations: Operation[] = [write(0, -200), ...readAll(-100)];
    for (const [i, { isWrite, isApplied, place, outcome, beforeMs, afterMs }] of plan.entries()) {
      const fields = { place, outcome, endMs: 10 * i + afterMs };
      if (isWrite && (outcome === 'ok' || isApplied)) stored.push(i + 1);
      operations.push(
        isWrite
          ? write(i + 1, 10 * i - beforeMs, fields)
          : read(place, 10 * i - beforeMs, outcome === 'ok' ? [...stored] : [], fields),
      );
    }
    return [...operations, ...[1000, 1100, 1200].flatMap(readAll)];
  });

type Bug = (read: ReadOperation, victim: number) => readonly number[];
const hide =
  (when: (read: ReadOperation) => boolean): Bug =>
  (one, victim) =>
    one.values!.filter((value) => value !== victim || !when(one));

const BUGS: Record<string, readonly [Bug, kinds: string]> = {
  'no bug': [hide(() => false), ''],
  'a write that is never stored': [hide(() => true), 'lost'],
  'a late rollback': [hide(({ startMs }) => startMs === 1200), 'lost'],
  'a replica that lags': [hide(({ place, startMs }) => place === 'b' && startMs < 1200), 'stale'],
  'a replica that never catches up': [hide(({ place }) => place === 'b'), 'diverged stale'],
  'a value that comes back': [hide(({ startMs }) => startMs === 1100), 'reappeared stale'],
  'a write applied twice': [
    ({ values }, victim) => values!.flatMap((one) => (one === victim ? [one, one] : one)),
    'duplicated',
  ],
  'an invented value': [({ values }) => [...values!, 999], 'unexpected'],
};

for (const [name, [bug, kinds]] of Object.entries(BUGS))
  t.test(`a model store with ${name} gives: ${kinds || 'nothing'}`, async () => {
    await fc.assert(
      fc.property(correctHistory, fc.nat(), (correct, choice) => {
        const acknowledged = correct.flatMap((one) =>
          one.kind === 'write' && one.outcome === 'ok' ? one.value : [],
        );
        const victim = acknowledged[choice % acknowledged.length]!;
        const history = correct.map((one) =>
          one.kind === 'read' ? { ...one, values: bug(one, victim) } : one,
        );
        const { anomalies } = checkHistory(history.toReversed());
        assert.equal([...new Set(anomalies.map(({ kind }) => kind))].sort().join(' '), kinds);
        for (const { kind, value, evidence } of anomalies) {
          assert.equal(value, kind === 'unexpected' ? 999 : victim);
          assert.ok(evidence.length >= 1 && evidence.length <= 3);
          const has = (one: Operation) =>
            one.kind === 'write' ? one.value === value : one.values!.includes(value);
          for (const { place, startMs, hasValue } of evidence)
            assert.ok(
              history.some(
                (one) => one.place === place && one.startMs === startMs && has(one) === hasValue,
              ),
            );
        }
      }),
      { numRuns: fuzzRuns(60), seed: 1 },
    );
  });

t.test('staleness matches its definition, whatever the reads omit', async () => {
  await fc.assert(
    fc.property(
      correctHistory,
      fc.iterator(fc.boolean(), { minLength: Infinity }),
      (correct, coins) => {
        const history = correct.map((one): Operation => {
          if (one.kind === 'write' || one.startMs === 1200) return one;
          return {
            ...one,
            endMs: one.startMs + 50,
            values: one.values!.filter(() => coins.next().value),
          };
        });
        const ok = history.filter(({ outcome }) => outcome === 'ok');
        const valuesOf = (one: Operation) => (one.kind === 'write' ? [one.value] : one.values!);
        const expected = ok
          .filter((one) => one.kind === 'read')
          .map(({ startMs, values }) => {
            const missed = ok.filter((other) =>
              valuesOf(other).some((value) => !values!.includes(value)),
            );
            return Math.max(0, ...missed.map(({ endMs }) => startMs - endMs));
          });
        const found = checkHistory(history).anomalies.flatMap(
          ({ stalenessMs }) => stalenessMs ?? [],
        );
        assert.deepEqual(found.sort(), expected.filter(Boolean).sort());
      },
    ),
    { numRuns: fuzzRuns(60), seed: 1 },
  );
});

t.test('each anomaly cites the operations that prove it, oldest anomaly first', async (t) => {
  /** Reads are written as `PLACE START: VALUES`. The value 1 is acknowledged, and the value 2 is indeterminate. */
  const cases: [reads: string[], anomalies: string[]][] = [
    [
      ['a 10: 1', 'b 20: 1', 'b 30: 1', 'c 25: 1', 'a 40:', 'b 41:', 'c 42:'],
      ['lost 1 at 0: write 0, b 30, not a 40'],
    ],
    [
      ['a 10: 1', 'b 20: 1', 'b 30: 1', 'a 40:'],
      ['lost 1 at 0: write 0, b 30, not a 40', 'diverged 1 at 40: write 0, b 30, not a 40'],
    ],
    [['a 10:'], ['lost 1 at 0: write 0, not a 10']],
    [
      ['a 5: 1', 'b 10: 1 2', 'a 20: 1 2', 'a 40: 1', 'b 41: 1'],
      ['dirty 2 at 10: write 2, b 10, not a 40'],
    ],
    [['a 10: 1 2', 'b 20: 1', 'b 30: 1 2'], ['stale 2 at 20: a 10, not b 20']],
    [['a 1:', 'a 10: 1'], []],
    [
      ['a 10: 1', 'a 20:', 'a 30:', 'a 40: 1'],
      [
        'stale 1 at 20: write 0, not a 20',
        'reappeared 1 at 20: a 10, not a 20, a 40',
        'stale 1 at 30: write 0, not a 30',
      ],
    ],
    [['a 10: 1', 'a 20: 1 1', 'a 30: 1 1 1'], ['duplicated 1 at 20: write 0, a 20']],
    [['a 10: 1 7', 'a 20: 1', 'a 30: 1 7'], ['unexpected 7 at 10: a 10']],
    [['a 1: 1 2', 'a 10: 1 2'], []],
    [['a 0: 1 2', 'a 10: 1 2'], ['unexpected 2 at 0: write 2, a 0']],
  ];
  const parse = (text: string) => {
    const [place, startMs, ...values] = text.split(/:? |:/).filter(Boolean);
    return read(place!, Number(startMs), values.map(Number));
  };
  for (const [reads, expected] of cases) {
    const history = [write(1, 0), write(2, 2, { outcome: 'unknown' }), ...reads.map(parse)];
    const { anomalies } = checkHistory(history, { primary: 'a' });
    const described = anomalies.map(({ kind, value, atMs, evidence }) => {
      const proof = evidence.map(
        (one) =>
          `${one.hasValue ? '' : 'not '}${one.kind === 'write' ? 'write' : one.place} ${one.startMs}`,
      );
      return `${kind} ${value} at ${atMs}: ${proof.join(', ')}`;
    });
    t.strictSame(described, expected, reads.join('; '));
  }
});

t.test('the primary decides what is lost', async (t) => {
  const history = [write(1, 0), read('a', 5, [1]), read('b', 5, [])];
  const isLost = (primary?: string) =>
    checkHistory(history, { primary }).anomalies.some(({ kind }) => kind === 'lost');
  t.strictSame([isLost(), isLost('a'), isLost('b')], [false, false, true]);
  t.throws(() => isLost('c'), /end with a read on c/);
});

t.test('a value that is read, never acknowledged and then gone is dirty', async (t) => {
  for (const outcome of ['failed', 'unknown'] as const) {
    const [unconfirmed, seen] = [write(2, 2, { outcome }), read('b', 5, [1, 2])];
    const check = (finalMs: number) =>
      checkHistory([write(1, 0), unconfirmed, seen, read('a', finalMs, [1])], { primary: 'a' })
        .anomalies;
    t.match(check(7)[0], {
      kind: 'dirty',
      value: 2,
      atMs: 5,
      evidence: [
        { kind: 'write', outcome },
        { place: 'b', hasValue: true },
        { place: 'a', hasValue: false },
      ],
    });
    t.notOk(
      check(6).some(({ kind }) => kind === 'dirty'),
      'the write may have taken effect between two concurrent reads',
    );
  }
});

t.test('a failed write that is stored is an anomaly only if failures are definite', async (t) => {
  const history = [
    write(1, 0),
    write(2, 2, { outcome: 'failed' }),
    write(3, 4, { outcome: 'unknown' }),
    write(4, 6, { outcome: 'failed' }),
    read('a', 9, [1, 2, 3]),
  ];
  t.strictSame(checkHistory(history), { anomalies: [], finalPlaces: ['a'] });
  const { anomalies } = checkHistory(history, { definiteFailures: true });
  t.equal(anomalies.length, 1);
  t.match(anomalies[0], {
    kind: 'rejected',
    value: 2,
    atMs: 2,
    evidence: [{ outcome: 'failed' }, { kind: 'read', hasValue: true }],
  });
});

t.test('a value that is read before its write is unexpected', async (t) => {
  t.match(checkHistory([read('a', 0, [1]), write(1, 5), read('a', 9, [1])]).anomalies, [
    { kind: 'unexpected' },
  ]);
});

t.test('a history that proves nothing is rejected', async (t) => {
  for (const [history, message] of [
    [[], /no write was acknowledged/],
    [[write(1, 0), read('a', 2, [1]), write(2, 4)], /no read succeeded after/],
    [[write(1, 0), read('a', 2, [1], { outcome: 'unknown' })], /no read succeeded after/],
    [[write(1, 0), write(1, 2)], /a value of its own/],
    [[write(1, 5, { endMs: 4 })], /must not end before/],
    [[read('a', 0, [], { values: undefined })], /needs 'values'/],
  ] as const)
    t.throws(() => checkHistory(history), { code: 'LAB_INVALID_ARGUMENT', message });
});

t.test(
  '100,000 operations take near-linear work, even if a replica lacks every value',
  async (t) => {
    const countAccesses = (writes: number) => {
      let accesses = 0;
      const values = Array.from({ length: writes }, (_, i) => i);
      const history: History = [
        ...values.flatMap(
          (i): History => [write(i, 4 * i), { ...read('b', 4 * i + 2, []), changes: [] }],
        ),
        { ...read('a', 4 * writes, []), changes: values.map((value) => [value, 1]) },
      ];
      const get = (target: object, key: string) => {
        accesses++;
        return Reflect.get(target, key);
      };
      const { anomalies } = findAnomalies(
        history.map((one) => new Proxy<typeof one>(one, { get })),
      );
      t.equal(anomalies.filter(({ kind }) => kind === 'stale').length, writes);
      return accesses;
    };
    t.ok(countAccesses(50_000) < 15 * countAccesses(5_000));
  },
);

t.test("only this run's values count in a listing", async (t) => {
  for (const [listing, kinds] of [
    ['1) 5000001 at 1798761600\n2) 5000002 4999999 5000000', ''],
    ['k5000001=5000001 k5000002=5000002', ''],
    ['k5000001=5000001 k5000002=5000002 k5000002=5000002', 'duplicated'],
    ['5000001 5000002 5000003', 'unexpected'],
    ['5000001 50000020', 'lost'],
  ] as const) {
    const ledger = new WriteLedger(5_000_000);
    ledger.ignore(5_000_000);
    for (const value of [5_000_001, 5_000_002]) ledger.addWrite(write(value, 0));
    ledger.addRead(read('a', 5, []), listing);
    t.equal(
      ledger
        .audit('a', [])
        .anomalies?.map(({ kind }) => kind)
        .join(),
      kinds,
      listing,
    );
  }
});

t.test("the export follows Jepsen's rules for processes", async (t) => {
  const history = compactHistory([
    write(1, 0, { outcome: 'unknown' }),
    write(2, 2, { outcome: 'failed', endMs: 5 }),
    read('a', 3, [1, 1]),
    read('a', 6, []),
  ]);
  t.equal(
    [...formatJepsenHistory({ ...emptyRecording(), history, faults: [faultOf('"x"', 1)] })].join(
      '',
    ),
    `{:index 0, :time 0, :process 0, :type :invoke, :f :add, :value 1, :place "a"}
{:index 1, :time 1000000, :process 0, :type :info, :f :add, :value 1, :place "a"}
{:index 2, :time 2000000, :process 1, :type :invoke, :f :add, :value 2, :place "a"}
{:index 3, :time 3000000, :process 2, :type :invoke, :f :read, :value nil, :place "a"}
{:index 4, :time 4000000, :process 2, :type :ok, :f :read, :value [1 1], :place "a"}
{:index 5, :time 5000000, :process 1, :type :fail, :f :add, :value 2, :place "a"}
{:index 6, :time 6000000, :process 1, :type :invoke, :f :read, :value nil, :place "a"}
{:index 7, :time 7000000, :process 1, :type :ok, :f :read, :value [], :place "a"}
{:index 8, :time 2100000000, :process :nemesis, :type :info, :f :start, :value "\\"x\\""}
{:index 9, :time 2100000000, :process :nemesis, :type :info, :f :start, :value "\\"x\\""}
{:index 10, :time 3500000000, :process :nemesis, :type :info, :f :stop, :value "\\"x\\""}
{:index 11, :time 3500000000, :process :nemesis, :type :info, :f :stop, :value "\\"x\\""}
`,
  );
});

t.test('Jepsen finds the faults of an export, also if they overlap', async () => {
  const windows = fc.array(fc.tuple(fc.nat(8), fc.nat(4)), { maxLength: 5 });
  await fc.assert(
    fc.property(windows, (plan) => {
      const faults = plan.map(([fromMs, lengthMs], i) => ({
        ...faultOf(`fault ${i}`, 1),
        fromMs,
        toMs: fromMs + lengthMs,
      }));
      const intervals = findNemesisIntervals(formatJepsenHistory({ ...emptyRecording(), faults }));
      for (const { fault, fromMs, toMs } of faults) {
        const own = intervals.filter(({ text }) => text === fault.text);
        assert.deepEqual(
          [fromMs, ...own.map((one) => one.toMs)],
          [...own.map((one) => one.fromMs), toMs],
          'its intervals cover it without a gap',
        );
        assert.ok(own.length > 0);
      }
    }),
    { numRuns: fuzzRuns(200), seed: 1 },
  );
});

t.test('a read is final only if it starts after the last write has ended', async (t) => {
  const early = [write(1, 0), write(2, 10, { endMs: 20 }), read('a', 19, [1], { endMs: 30 })];
  t.throws(() => checkHistory(early), /no read succeeded after/);
  t.strictSame(checkHistory([...early, read('b', 20, [1, 2])]), {
    anomalies: [],
    finalPlaces: ['b'],
  });
});

t.test('a history keeps only what has changed since the last read of a place', async (t) => {
  const history = compactHistory([
    read('a', 0, [1, 2]),
    read('a', 2, [], { outcome: 'failed' }),
    read('a', 4, [2, 3, 3]),
  ]);
  t.strictSame(
    history.map((one) => one.kind === 'read' && one.changes.join(' ')),
    ['1,1 2,1', '', '3,2 1,0'],
  );
  t.strictSame(findAnomalies(history), {
    anomalies: [],
    rejected: [],
    finalPlaces: ['a'],
    inconclusive: 'no write was acknowledged',
  });
});
