import { readdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import t from 'tap';
import { CHANGES, LISTED_RELEASES } from '../../../src/migrate/changes/table.ts';
import { RELEASES } from '../../chaos/released.ts';
import { CASES, SAMPLE } from './cases.ts';
import { CORRECTIONS } from './corrections.ts';
import {
  Baseline,
  type Correction,
  digestCase,
  type Outcome,
  RECORDING_PATH,
  readRecording,
} from './outcomes.ts';
import { sh } from './script.ts';

const CASE = { name: 'web', steps: [sh('a'), sh('b')] };
const RECORDED = { a: 'exit 0', b: 'exit 0' };
const createBaseline = (...corrections: Correction[]) =>
  new Baseline(
    { release: '0.1', cases: { web: { digest: digestCase(CASE), outcome: RECORDED } } },
    corrections,
  );
const correct = (web: Outcome, reason = 'It had failed.') => ({ reason, cases: { web } });

t.test('every case is recorded on the newest release', async (t) => {
  const recording = readRecording();
  t.equal(recording.release, RELEASES.at(-1));
  t.strictSame([...new Baseline(recording, CORRECTIONS).validate(CASES)], []);
  const names = new Set(CASES.map(({ name }) => name));
  t.equal(names.size, CASES.length, 'names are unique');
  t.strictSame(
    SAMPLE.filter((name) => !names.has(name)),
    [],
    'the sample names only cases',
  );
});

t.test('every correction is listed as a change of the next release', async (t) => {
  for (const { change, reason } of CORRECTIONS)
    t.equal(CHANGES[change]?.release, LISTED_RELEASES.at(-1), reason);
});

// Such a file exists while a release is verified, but has no commit yet.
const directory = dirname(RECORDING_PATH);
for (const file of readdirSync(directory).filter((name) => name.startsWith('recorded-')))
  t.test(`${file} differs from the newest release by exactly the corrections`, async (t) => {
    const next = readRecording(join(directory, file));
    const baseline = new Baseline(readRecording(), CORRECTIONS);
    t.not(next.release, RELEASES.at(-1), 'once released, it replaces recorded.json');
    t.strictSame([...new Baseline(next, []).validate(CASES)], []);
    t.strictSame(
      Object.entries(next.cases).flatMap(([name, { outcome }]) =>
        baseline.compare(name, outcome).map((line) => `${name}: ${line}`),
      ),
      [],
    );
  });

t.test('any difference from the recording is reported', async (t) => {
  const baseline = createBaseline();
  t.strictSame(baseline.compare('web', RECORDED), []);
  t.strictSame(baseline.compare('web', { ...RECORDED, b: 'exit 1' }), [
    "b: got 'exit 1', but 0.1 gave 'exit 0'",
  ]);
  t.equal(baseline.compare('web', { a: 'exit 0' }).length, 1, 'a missing step');
  t.equal(baseline.compare('other', RECORDED).length, 2, 'a case without a recording');
});

t.test('a correction requires exactly its result', async (t) => {
  const baseline = createBaseline(correct({ b: 'exit 1' }));
  t.strictSame(baseline.compare('web', { ...RECORDED, b: 'exit 1' }), []);
  t.strictSame(baseline.compare('web', RECORDED), [
    "b: got 'exit 0' as in 0.1, but a correction expects 'exit 1'",
  ]);
  t.strictSame(baseline.compare('web', { a: 'exit 1', b: 'exit 2' }), [
    "a: got 'exit 1', but 0.1 gave 'exit 0'",
    "b: got 'exit 2', but a correction expects 'exit 1'",
  ]);
});

t.test('stale cases and corrections are found without a run', async (t) => {
  const validate = (cases: (typeof CASE)[], ...corrections: Correction[]) =>
    [...createBaseline(...corrections).validate(cases)].join('\n');
  t.equal(validate([CASE], correct({ b: 'exit 1' })), '');
  t.match(validate([{ ...CASE, steps: [sh('a'), sh('c')] }]), /has changed/);
  t.match(validate([]), /has no case/);
  t.match(validate([CASE], correct({ b: 'exit 0' })), /equals the recording/);
  t.match(validate([CASE], correct({ c: 'exit 1' })), /has no recording/);
  t.match(validate([CASE], correct({ b: 'exit 1' }, ' ')), /has no reason/);
  t.match(validate([CASE], correct({ b: 'exit 1' }), correct({ b: 'exit 2' })), /contradicts/);
});
