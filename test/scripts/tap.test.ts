import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { run } from '../e2e/support/process.ts';

const RUNNER = new URL('../../scripts/tap.mjs', import.meta.url).href;
const PROCESSES = new URL('test-processes.mjs', RUNNER).href;
const MAIN = `const { runTests } = await import('${RUNNER}');
process.exitCode = await runTests(process.argv.slice(1), { mayRepeatLabs: true });`;

t.test('reports every way in which a test file fails', async (t) => {
  const test = (body: string) => `import t from 'tap'; t.test('x', async (t) => { ${body} });`;
  const files = {
    'good.ts': test('t.pass()'),
    'assertion.ts': test("t.test('inner', async (t) => t.equal(1, 2))"),
    'rejection.ts': test("throw new Error('thrown')"),
    'unfinished.ts': test('await new Promise(() => {})'),
    'signal.ts': test("process.kill(process.pid, 'SIGKILL')"),
    'code.ts': "console.log('ok 1\\n1..1'); process.exitCode = 3;",
    'empty.ts': '',
  };
  const folder = t.testdir(files);
  const paths = Object.keys(files).map((name) => join(folder, name));
  const { code, stdout } = await run(
    [process.execPath, '--input-type=module', '-e', MAIN, ...paths],
    { timeoutMs: 120_000 },
  );
  t.equal(code, 1);
  for (const [i, path] of paths.entries()) t.match(stdout, `${i === 0 ? 'ok  ' : 'FAIL'} ${path} `);
  t.match(stdout, /fileName: \S*assertion.ts/);
  t.match(stdout, /^2 passed, 6 failed$/m);
});

t.test('after a signal the runner waits for cleanup, and starts no more files', async (t) => {
  const folder = t.testdir({
    'waits.ts': `const runner = process.ppid;
setTimeout(() => {}, 60_000);
process.once('SIGTERM', () => {
  process.kill(runner, 'SIGINT');
  setTimeout(() => { console.error('runner is waiting:', process.ppid === runner); process.exit(); }, 500);
});
process.kill(runner, 'SIGINT');`,
    'next.ts': "console.error('started');",
  });
  const main = MAIN.replace('mayRepeatLabs: true', 'jobs: 1');
  const paths = ['waits.ts', 'next.ts'].map((name) => join(folder, name));
  const argv = [process.execPath, '--input-type=module', '-e', main, ...paths];
  const { code, stdout, stderr } = await run(argv, { timeoutMs: 120_000 });
  t.strictSame({ code, stdout }, { code: 1, stdout: '' });
  t.match(stderr, /^interrupted: .*\nrunner is waiting: true\n$/);
});

t.test('a child that ignores the signal is killed after the grace period', async (t) => {
  const main = `import { spawn } from 'node:child_process';
const { stopChildrenOnSignal, supervise } = await import('${PROCESSES}');
stopChildrenOnSignal(0.1);
await supervise(spawn('sh', ['-c', 'trap "" TERM; kill $PPID; exec sleep 200', 'stubborn'], { stdio: 'inherit' }));`;
  const argv = [process.execPath, '--input-type=module', '-e', main];
  const { code, stderr } = await run(argv, { timeoutMs: 120_000 });
  t.equal(code, 1);
  t.match(stderr, /\nkilled before its cleanup finished: stubborn\n$/);
});

const runFiles = (paths: readonly string[], env: Record<string, string>) =>
  run([process.execPath, '--input-type=module', '-e', MAIN, ...paths], { env, timeoutMs: 120_000 });

t.test('in CI a skip at any level is a failure', async (t) => {
  const files = {
    'test.ts': "t.test('outer', { skip: 'needs a' }, async () => {});",
    'subtest.ts':
      "t.test('outer', async (t) => t.pass('inner', { skip: 'the kernel has no ifb' }));",
    'file.ts': "t.plan(0, 'needs c');",
  };
  const entries = Object.entries(files).map(([name, text]) => [
    name,
    `import t from 'tap'; ${text}`,
  ]);
  const folder = t.testdir(Object.fromEntries(entries));
  const paths = Object.keys(files).map((name) => join(folder, name));
  t.match(await runFiles(paths, { CI: '' }), {
    code: 0,
    stdout: /\n1 passed, 0 failed, 3 skipped\n$/,
  });
  t.match(await runFiles(paths, { CI: 'true' }), { code: 1, stdout: /\n1 passed, 3 failed\n$/ });
});

t.test('a run repeats two labs at most, and shows their first failures with logs', async (t) => {
  const failsOnce = `import { appendFileSync, readFileSync } from 'node:fs';
import { keepLog } from ${JSON.stringify(new URL('../support/logs.ts', import.meta.url).href)};
const runs = process.argv[1] + '.runs';
appendFileSync(runs, 'x');
keepLog('node1', 'early\\n' + 'line\\n'.repeat(100) + 'last words\\n');
console.log(readFileSync(runs).length === 1 ? 'not ok 1 - too slow\\n1..1' : 'ok 1\\n1..1');`;
  const e2e = { 'a.ts': failsOnce, 'b.ts': failsOnce, 'c.ts': failsOnce, 'd.ts': failsOnce };
  const folder = t.testdir({ test: { e2e, 'unit.ts': failsOnce } });
  const path = (name: string) => join(folder, 'test', `${name}.ts`);
  const runCommand = async (...names: string[]) => {
    const ended = await runFiles(names.map(path), {});
    for (const [kept] of ended.stdout.matchAll(/\.shoal\/failed\/[^/]+/g))
      rmSync(kept, { recursive: true });
    return ended;
  };
  const countRuns = (name: string) => readFileSync(`${path(name)}.runs`).length;

  const first = await runCommand('e2e/a');
  t.match(first, {
    code: 0,
    stdout: /\nrepeated: \S+a.ts: not ok 1 - too slow\n1 passed, 0 failed\n$/,
  });
  t.equal(first.stdout.match(/last words/g)?.length, 1, 'only the failed attempt shows its log');
  t.notMatch(first.stdout, /early/);

  t.match(await runCommand('unit', 'e2e/b', 'e2e/c', 'e2e/d'), {
    code: 1,
    stdout: /\n2 passed, 2 failed\n$/,
  });
  t.equal(countRuns('unit'), 1);
  t.equal(countRuns('e2e/b') + countRuns('e2e/c') + countRuns('e2e/d'), 5);
});
