import t from 'tap';
import { builtProgram } from '../../src/base/io/package-root.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { run } from './support/process.ts';

/** This plan freezes an agent, and meanwhile gives the addresses that it knows to the tasks of other services. */
const FLAGS = ['--seed', '12', '--steps', '11'];

interface Report {
  readonly text: string;
  readonly right: number;
  readonly wrong: number;
}

t.test(
  'no answer comes from another service',
  { skip: skipUnless('lab', 'ss', 'cc') },
  async (t) => {
    const argv = [
      process.execPath,
      builtProgram('test/chaos/chaos.js'),
      'mixed',
      ...FLAGS,
      '--json',
    ];
    // Long enough for the program to remove its lab itself.
    const { code, stdout, stderr } = await run(argv, { timeoutMs: 110_000 });
    const [report] = JSON.parse(stdout || '[]') as Report[];
    t.equal(code, 0, report?.text ?? stderr);
    t.equal(report?.wrong, 0);
    t.ok((report?.right ?? 0) > 100, 'the clients got answers');
  },
);
