import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { run } from '../e2e/support/process.ts';

const SCRIPT = 'scripts/test-mutants.mjs';
const TIMEOUT_MS = 600_000;
const command = (...args: string[]) =>
  run([process.execPath, SCRIPT, ...args], { timeoutMs: TIMEOUT_MS });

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

t.test('a test that has begun to fail since it was measured detects nothing', async (t) => {
  const line = locate('src/control/raft/core/quorum.ts', 'Math.floor(voters / 2) + 1');
  const args = [line, '--tests', 'test/control/raft/core/quorum.test.ts', '--jobs=1'];
  // This stands for an outside cause, which the cache of the previous test's run cannot know.
  const preload = `if (/quorum.test.ts$/.test(process.argv.at(-1))) process.exit(1);`;
  const path = join(t.testdir({ 'fail.cjs': preload }), 'fail.cjs');
  const argv = ['env', `NODE_OPTIONS=--require=${path}`, process.execPath, SCRIPT, ...args];
  const { code, stdout } = await run(argv, { timeoutMs: TIMEOUT_MS });
  t.match(stdout, /^survived /m);
  t.match(stdout, /^left out, because it fails without a mutant: \S+quorum\.test\.ts: exit 1$/m);
  t.match(stdout, /^0 of 2 mutants detected$/m);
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
