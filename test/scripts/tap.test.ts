import { existsSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { run, until } from '../e2e/support/process.js';

const RUNNER = new URL('../../scripts/tap.mjs', import.meta.url).href;
const MAIN = `const { runTests } = await import('${RUNNER}');
process.exitCode = await runTests(process.argv.slice(1), {});`;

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

t.test('a signal to the runner reaches the file that runs', async (t) => {
  const folder = t.testdir({
    'waits.ts': `import { writeFileSync } from 'node:fs';
const timer = setTimeout(() => {}, 60_000);
process.once('SIGTERM', () => { writeFileSync(process.argv[1].replace(/waits.ts/, 'stopped'), ''); clearTimeout(timer); });
process.kill(process.ppid, 'SIGTERM');`,
  });
  const argv = [process.execPath, '--input-type=module', '-e', MAIN, join(folder, 'waits.ts')];
  const { code, stdout, stderr } = await run(argv, { timeoutMs: 120_000 });
  t.same({ code, stdout, stderr }, { code: 1, stdout: '', stderr: '' });
  await t.resolves(
    until('the file has stopped', 30_000, () => existsSync(join(folder, 'stopped'))),
  );
});
