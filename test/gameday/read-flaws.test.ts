/** A flawed read gets a hint instead of a report of data loss, and a real loss is never blamed on the read. */
import assert from 'node:assert/strict';
import t from 'tap';
import { findReformatted } from '../../src/gameday/core/read-formats.ts';
import { listDisturbances } from '../../src/gameday/core/read-limits.ts';
import { emptyRecording, type Window } from '../../src/gameday/core/recording.ts';
import { WriteLedger } from '../../src/gameday/core/write-ledger.ts';
import { parseScenario } from '../../src/gameday/scenario.ts';
import { evaluateRun } from '../../src/gameday/verdicts.ts';
import { fuzzRuns } from '../support/fuzz.ts';
import { fc } from '../support/properties.ts';
import { faultOf, recordingOf } from './recordings.ts';

const FIRST = 1_234_567_001;
const FAULT = { fromMs: 50, toMs: 70 };

/** Returns the offsets that are listed at a time. The write of the offset `i` runs at the time `i`. */
type Listing = (written: number[], nowMs: number) => number[];

interface Run {
  readonly list?: Listing;
  readonly format?: (values: number[]) => string;
  readonly readsDuringSteps?: boolean;
  readonly writes?: number;
  readonly disturbances?: readonly Window[];
  /** What a second replica lists. */
  readonly other?: Listing;
}

function audit({ list = (all) => all, format = String, writes = 93, other, ...run }: Run) {
  const ledger = new WriteLedger(FIRST);
  const written = [0, 1];
  for (const offset of written) ledger.ignore(FIRST + offset);
  const read = (nowMs: number) => {
    for (const [place, of] of Object.entries({ a: list, ...(other && { b: other }) }))
      ledger.addRead(
        { place, startMs: nowMs + 0.6, endMs: nowMs + 0.9, outcome: 'ok' },
        format(of(written, nowMs).map((offset) => FIRST + offset)),
      );
  };
  for (let i = 2; i < writes; i++) {
    written.push(i);
    ledger.addWrite({ place: 'a', value: FIRST + i, startMs: i, endMs: i + 0.5, outcome: 'ok' });
    if (run.readsDuringSteps && i % 3 === 0) read(i);
  }
  for (const nowMs of [200, 210]) read(nowMs);
  return { ...ledger.audit('a', run.disturbances ?? [FAULT]), history: ledger.history };
}

const each = (print: (value: number) => string) => (values: number[]) =>
  values.map(print).join('\n');
const FORMATS: Record<string, (values: number[]) => string> = {
  commas: each((value) => value.toLocaleString('en-US')),
  'a list with commas': (values) => values.map((one) => one.toLocaleString('en-US')).join(),
  points: each((value) => value.toLocaleString('en-US').replaceAll(',', '.')),
  'narrow spaces': each((value) => value.toLocaleString('en-US').replaceAll(',', '\u202f')),
  lakhs: each((value) => `${value}`.replace(/(\d)(\d\d)(\d\d)(\d\d)/, '$1,$2,$3,$4,')),
  'an exact exponent': each((value) => value.toExponential(9)),
  "Java's doubles": each((value) => value.toExponential().replace('e+', 'E')),
  "awk's rounding": each((value) => value.toExponential(5).replace('e+', 'e+0')),
  'three digits': each((value) => value.toExponential(2).replace('+', '')),
  '32-bit floats': each((value) => Math.fround(value).toExponential(7)),
  hexadecimal: each((value) => `0x${value.toString(16)}`),
  base64: each((value) => `{"value":"${btoa(`${value}`)}"}`),
  'no separator': (values) => values.join(''),
};

t.test('another notation is named, and only a real loss is reported beside it', async (t) => {
  for (const [name, format] of Object.entries(FORMATS)) {
    const { inconclusive, lost } = audit({ format });
    t.match(inconclusive, /^the read prints values as '[^']+': make it print plain digits/, name);
    t.strictSame(lost, []);
    const lossy = audit({ format, list: (all) => all.filter((offset) => offset % 4 > 0) });
    t.equal(lossy.inconclusive, undefined, name);
    t.match(lossy.hint, /prints values as .*, and lacks \d+ in any notation/);
  }
});

t.test('quotes, fractions and padding need no hint', async (t) => {
  for (const pattern of ['"#"', "'#'", '#.0', '#.000000', '000#', '(integer) #', '| # |', '#L'])
    t.match(
      audit({ format: each((value) => pattern.replace('#', `${value}`)) }),
      { inconclusive: undefined, anomalies: { length: 0 } },
      pattern,
    );
});

t.test('other numbers in a listing do not excuse a loss', async (t) => {
  const noise = 'bytes 1.23e9, rows 1,234,567,890, id 4996ffff';
  for (const list of [(all) => all.slice(0, -3), () => []] as Listing[])
    t.equal(audit({ list, format: (values) => `${values} ${noise}` }).inconclusive, undefined);
});

const oldest =
  (size: number): Listing =>
  (all) =>
    all.slice(0, size);
const newest =
  (size: number): Listing =>
  (all) =>
    all.slice(-size);
const unordered: Listing = (all) =>
  all.toSorted((a, b) => ((a * 37) % 101) - ((b * 37) % 101)).slice(0, 20);

function verdictOf(run: Run) {
  const { inconclusive, hint, lost } = audit(run);
  if (inconclusive?.includes('paged') && lost.length === 0) return 'paged';
  assert.ok(lost.length > 0);
  return hint?.includes('paged') ? 'lost, with a hint' : 'lost';
}

t.test('a page is recognized if no fault can explain its edge', async (t) => {
  // With reads during the steps, and with the final reads only.
  const cases: [string, Run, string, string][] = [
    ['the first 20', { list: oldest(20) }, 'paged', 'paged'],
    ['the first 7', { list: oldest(7) }, 'paged', 'lost, with a hint'],
    ['the first 32', { list: oldest(32) }, 'paged', 'paged'],
    ['the last 20', { list: newest(20) }, 'paged', 'lost, with a hint'],
    ['the last 50', { list: newest(50) }, 'paged', 'paged'],
    ['any 20', { list: unordered }, 'paged', 'lost, with a hint'],
    ['no fault', { list: newest(25), disturbances: [] }, 'paged', 'paged'],
    ['full during the fault', { list: oldest(50) }, 'lost, with a hint', 'lost, with a hint'],
  ];
  for (const [name, run, ...expected] of cases)
    t.strictSame(
      [true, false].map((readsDuringSteps) => verdictOf({ ...run, readsDuringSteps })),
      expected,
      name,
    );
});

/** From the time `atMs` on, the offsets from `from` up to `to` are gone. */
const loses =
  (from: number, to: number, atMs: number): Listing =>
  (all, nowMs) =>
    all.filter((offset) => nowMs < atMs || offset < from || offset >= to);

t.test('a real loss stays one, even if as many values remain as on a page', async (t) => {
  const cases: [string, Run][] = [
    ['a wiped replica', { list: loses(0, 68, 68) }],
    ['an old snapshot', { list: loses(7, 70, 70) }],
    ['a power failure without recovery', { list: loses(20, 99, 50), writes: 50 }],
    ['a split brain', { list: loses(50, 93, 80) }],
    ['writes that are dropped from the fault on', { list: loses(50, 99, 0) }],
    ['a stuck replica', { list: oldest(20), other: (all) => all }],
    ['random drops', { list: (all) => all.filter((offset) => offset % 3 === 0).slice(1) }],
    ['everything', { list: () => [] }],
  ];
  for (const [name, run] of cases)
    for (const readsDuringSteps of [true, false])
      t.match(verdictOf({ ...run, readsDuringSteps }), /^lost/, name);
  t.equal(verdictOf({ list: loses(55, 65, 70) }), 'lost', 'no hint without a reason');
  t.equal(verdictOf({ list: loses(55, 56, 70), writes: 101 }), 'lost', 'nor for one gap');
});

t.test('no loss that a fault causes is excused', async () => {
  const loss = fc.record({
    from: fc.nat(69),
    length: fc.integer({ min: 1, max: 99 }),
    atMs: fc.integer({ min: 50, max: 70 }),
    writes: fc.integer({ min: 72, max: 130 }),
    readsDuringSteps: fc.boolean(),
  });
  await fc.assert(
    fc.property(loss, ({ from, length, atMs, ...run }) => {
      // The lost range touches the fault. If it begins before it, the application stores writes again afterwards.
      const to = Math.min(from < 50 ? 70 : Infinity, Math.max(50, from) + length);
      assert.match(verdictOf({ ...run, list: loses(from, to, atMs) }), /^lost/);
    }),
    { numRuns: fuzzRuns(300), seed: 1 },
  );
});

t.test('a command of a step and a crash count as disturbances', async (t) => {
  const recording = emptyRecording();
  recording.faults.push({ ...faultOf('x', 0), fromMs: 1, toMs: 2 });
  recording.exits.push({ atMs: 5, task: 'db.1' });
  recording.changes.push({ atMs: 6, kind: 'tasks.replaced', text: '' });
  const command = { name: '', command: '', place: '', requirement: '', detail: '', output: '' };
  const check = { ...command, verdict: 'passed', attempts: 1, toMs: 9 } as const;
  recording.checks.push(
    { ...check, kind: 'setup', fromMs: -9 },
    { ...check, kind: 'run', step: 0, fromMs: 3 },
  );
  t.strictSame(
    listDisturbances(recording).map(({ fromMs }) => fromMs),
    [1, 3, 5, 6],
  );
});

t.test('a scenario with a flawed read fails, and its reason has the hint', async (t) => {
  const keys = { writes: { run: '{value}', read: { run: 'list' } }, steps: [{ wait: '1s' }] };
  const scenario = parseScenario(keys, 'x', {});
  for (const [run, reason] of [
    [{ list: oldest(20) }, /^the read seems to be paged, because it stops at 20 values/],
    [{ list: oldest(50) }, /^the final read lacks 43 .*: it has exactly 50 values/],
    [{ format: FORMATS['commas']! }, /^the read prints values as '1,234,567,003'/],
  ] as const) {
    const result = audit(run);
    const recording = { ...recordingOf('x'), audit: result, history: result.history };
    const options = { scenario, steps: [], recording, watchesTasks: false, isComplete: true };
    t.match(evaluateRun(options).verdicts.at(-1), { passed: false, reason });
  }
});

t.test('any listing can be searched', async (t) => {
  const piece = fc.constantFrom(
    '1',
    '234',
    ',',
    '.',
    'e',
    'e+09',
    ' ',
    'M',
    '==',
    '0x',
    'TIzNDU2Nzg5MA',
    '\n',
  );
  await fc.assert(
    fc.property(fc.array(piece, { size: 'medium' }), (pieces) => {
      const found = findReformatted(pieces.join(''), [1_234_234_234, 1_234_567_890]);
      assert.ok(found === undefined || found.count <= 2);
    }),
    { numRuns: fuzzRuns(500), seed: 1 },
  );
  for (const text of ['1', '0', '1,234', '1.', 'M'])
    t.equal(findReformatted(text.repeat(500_000), [FIRST]), undefined);
});
