// @covers src/cli/stack src/cli/service src/cli/remote src/control/orchestrate src/agent/readiness src/runtime/core
// @covers src/features/https src/features/volumes
import t from 'tap';
import { CASES } from './cases.js';
import { compareWithRelease } from './compare.js';
import { missingTools } from './run-cases.js';

t.test(
  'stacks and scripts do what they did on the newest release',
  { skip: missingTools, timeout: 3_000_000 },
  (t) => compareWithRelease(t, CASES),
);
