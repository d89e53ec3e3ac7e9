import t from 'tap';
import { CASES, SAMPLE } from '../compatibility/differential/cases.ts';
import { compareWithRelease } from '../compatibility/differential/compare.ts';
import { missingTools } from '../compatibility/differential/run-cases.ts';

const cases = CASES.filter(({ name }) => SAMPLE.includes(name));

t.test(
  'a sample of stacks and scripts does what it did on the newest release',
  { skip: missingTools, timeout: 840_000 },
  (t) => compareWithRelease(t, cases),
);
