import { readFileSync } from 'node:fs';
import t from 'tap';
import { run } from '../e2e/support/process.js';

const command = (...args: string[]) =>
  run([process.execPath, 'scripts/test-mutants.mjs', ...args], { timeoutMs: 600_000 });

/** Returns `FILE:LINE` of the first line that contains a string. */
function locate(file: string, text: string) {
  const lines = readFileSync(file, 'utf8').split('\n');
  return `${file}:${lines.findIndex((line) => line.includes(text)) + 1}`;
}

t.test('a tested mutant is detected, and an untested one fails the minimum', async (t) => {
  const tested = locate('src/control/raft/core/quorum.ts', 'Math.floor(voters / 2) + 1');
  const untested = locate('src/control/store/core/capacity.ts', 'TASKS_MAX - taken');
  const tests = ['--tests', 'test/control/raft/core/quorum.test.ts'];
  const { code, stdout } = await command(
    tested,
    untested,
    ...tests,
    '--minimum',
    '100',
    '--jobs=1',
  );
  t.match(stdout, /^killed +\S+ +voters \/ 2 +=> +voters \* 2 +# \S+quorum\.test\.ts$/m);
  t.match(stdout, /^missed: \S+ +TASKS_MAX - taken +=> +TASKS_MAX \+ taken$/m);
  t.match(stdout, /^raft: 2 of 2\nstore: 0 of \d+\n2 of \d+ mutants detected\n$/m);
  t.equal(code, 1);
});

t.test('invalid arguments are refused with their cause', async (t) => {
  for (const [args, message] of [
    [['--sample', '0'], /--sample takes a whole number/],
    [['--minimum', '90%'], /--minimum takes a percentage/],
    [['--tests', 'test/missing'], /'test\/missing' is not a test file/],
    [['src/cli'], /'src\/cli' has no mutants/],
  ] as const)
    t.match(await command(...args), { code: 2, stdout: /^$/, stderr: message });
});
