import { existsSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { Deadline, parseDeadline } from '../../scripts/test-deadline.mjs';
import { run } from '../e2e/support/process.ts';

const SCRIPTS = new URL('../../scripts/', import.meta.url).href;
const PASSES = "console.log('ok 1\\n1..1');";
const FAILS = "console.log('not ok 1 - wrong\\n1..1');";
/** Has the runner's deadline pass, and reacts to its cancellation as tap does. */
const OVERRUNS = `import { writeFileSync } from 'node:fs';
setTimeout(() => {}, 100_000);
process.on('SIGTERM', () => {
  console.log('not ok 2 - timeout!\\n1..2');
  setTimeout(() => { writeFileSync(process.argv[1] + '.cleaned', ''); process.exit(1); }, 100);
});
process.kill(process.ppid, 'SIGUSR2');`;

/** Runs the files in order, one at a time. A path with `e2e` is a lab. */
async function runFiles(t: Test, files: Record<string, string>, seconds: number, lists = {}) {
  const directory = t.testdir({ test: { e2e: files } });
  const path = (name: string) => join(directory, 'test/e2e', name);
  const options = {
    ...{ jobs: 1, isRanked: true, mayRepeatLabs: true },
    ...Object.fromEntries(
      Object.entries<string[]>(lists).map(([key, names]) => [key, names.map(path)]),
    ),
  };
  const main = `const { runTests } = await import('${SCRIPTS}tap.mjs');
const { Deadline } = await import('${SCRIPTS}test-deadline.mjs');
const deadline = new Deadline(${seconds});
// The delay lets the runner read what the file wrote before the signal.
process.on('SIGUSR2', () => setTimeout(() => deadline.reserve(${seconds}), 100));
process.exitCode = await runTests(process.argv.slice(1), { ...${JSON.stringify(options)}, deadline });`;
  const argv = [process.execPath, '--input-type=module', '-e', main];
  const { code, stdout } = await run([...argv, ...Object.keys(files).map(path)], {
    timeoutMs: 120_000,
  });
  const lines = stdout
    .replaceAll(`${path('')}/`, '')
    .replace(/ # time=.*/g, '')
    .split('\n');
  return { code, lines: lines.filter((line) => /^\S/.test(line)), path };
}

t.test('the deadline cancels optional files, which count neither way', async (t) => {
  const files = {
    'a.ts': PASSES,
    'b.ts': `console.log('ok 1');${OVERRUNS}`,
    'c.ts': PASSES,
    'd.ts': PASSES,
  };
  const { code, lines, path } = await runFiles(t, files, 10_000, { mandatory: ['d.ts'] });
  t.strictSame(lines, [
    'ok   a.ts',
    'cancelled b.ts',
    'ok   d.ts',
    'deferred: b.ts',
    'deferred: c.ts',
    'files deferred by the deadline: 2',
    '2 passed, 0 failed',
  ]);
  t.equal(code, 0);
  t.ok(existsSync(`${path('b.ts')}.cleaned`));
});

t.test('a failure before the cancellation counts, and its retry has no deadline', async (t) => {
  const file = `import { existsSync } from 'node:fs';
if (existsSync(process.argv[1] + '.cleaned')) { ${FAILS} process.exit(1); }
console.log('not ok 1 - early');${OVERRUNS}`;
  const { code, lines } = await runFiles(t, { 'a.ts': file }, 10_000);
  t.strictSame(lines.slice(-3), [
    'failed: a.ts: not ok 1 - wrong',
    'repeated: a.ts: not ok 1 - early',
    '0 passed, 1 failed',
  ]);
  t.equal(code, 1);
});

t.test('without any time, checks and mandatory files still run', async (t) => {
  const files = { 'optional.ts': FAILS, 'core.ts': PASSES, 'check.ts': PASSES };
  const { code, lines } = await runFiles(t, files, 0, {
    mandatory: ['core.ts'],
    checks: ['check.ts'],
  });
  t.strictSame(lines.slice(0, 3), ['ok   check.ts', 'ok   core.ts', 'deferred: optional.ts']);
  t.equal(code, 0);
});

t.test('a failed check stops the run after the other checks', async (t) => {
  const files = { 'other.ts': PASSES, 'bad.ts': FAILS, 'good.ts': PASSES };
  const { code, lines } = await runFiles(t, files, 10_000, { checks: ['bad.ts', 'good.ts'] });
  t.strictSame(lines, [
    'FAIL bad.ts',
    'ok   good.ts',
    'files not run, because a check failed: 1',
    'failed: bad.ts: not ok 1 - wrong',
    '1 passed, 1 failed',
  ]);
  t.equal(code, 1);
});

t.test('work must fit before the deadline and its reserve', async (t) => {
  const deadline = new Deadline(process.uptime() + 3000);
  const fits = () => [0, 2000, 3000].map((seconds) => deadline.hasRoomFor(seconds));
  t.strictSame(fits(), [true, true, false]);
  deadline.reserve(1000);
  t.strictSame(fits(), [true, false, false]);
  t.equal(parseDeadline('1000.5')?.hasRoomFor(50_000), true);
  for (const text of ['', '-1', '1h', '1e3', '99999'])
    t.throws(() => parseDeadline(text), /--minutes takes a number from 0 to 10080/, text);
});
