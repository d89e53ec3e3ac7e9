import t from 'tap';
import { builtProgram } from '../../src/base/io/package-root.ts';
import type { CaseResult } from '../chaos/cases.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { run } from './support/process.ts';

t.test(
  'short outages and the loss of a manager move no task',
  { skip: skipUnless('lab', 'ss') },
  async (t) => {
    const program = builtProgram('test/chaos/chaos.js');
    const argv = [process.execPath, program, 'hiccups', '--short', '--json'];
    // Long enough for the program to remove its lab itself.
    const { code, stdout, stderr } = await run(argv, { timeoutMs: 280_000 });
    const results = JSON.parse(stdout || '[]') as CaseResult[];
    for (const { name, isGood, text } of results) t.ok(isGood, `${name}: ${text}`);
    t.strictSame([code, results.length], [0, 5], stderr);
  },
);
