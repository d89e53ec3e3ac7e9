import { mkdirSync } from 'node:fs';
import t from 'tap';
import { BUILD_INFO } from '../../../src/base/io/build-info.ts';
import { CASES } from './cases.ts';
import { compareWithRelease } from './compare.ts';
import { writeRecording } from './outcomes.ts';
import { missingTools } from './run-cases.ts';

t.test(
  'stacks and scripts do what they did on the newest release',
  { skip: missingTools, timeout: 3_000_000 },
  async (t) => {
    const cases = await compareWithRelease(t, CASES);
    // See "Record a release" in docs/internals/develop.md.
    const release = BUILD_INFO.version.split('.', 2).join('.');
    mkdirSync('.shoal', { recursive: true });
    writeRecording(`.shoal/recorded-${release}.json`, { release, cases });
  },
);
