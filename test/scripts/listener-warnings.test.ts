import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { run } from '../e2e/support/process.ts';
import { makeTempDir } from '../support/cleanup/index.ts';

/** Runs a test file that adds `count` listeners to one signal. */
function runWithListeners(count: number) {
  const copy = join(makeTempDir('shoal-listeners-'), 'leak.mjs');
  writeFileSync(
    copy,
    `import { createRequire } from 'node:module';
    const t = createRequire(process.cwd() + '/')('tap');
    t.test('listens', async (t) => {
      const { signal } = new AbortController();
      (await import('node:events')).setMaxListeners(10, signal);
      for (let i = 0; i < ${count}; i++) signal.addEventListener('abort', () => {});
      await new Promise((resolve) => setImmediate(resolve));
      t.pass('has added them');
    });`,
  );
  return run([process.execPath, 'scripts/test-loader/run-copy.mjs', copy, 'leak.test.ts']);
}

t.test('a test fails if it exceeds a listener limit', async (t) => {
  const { code, stdout } = await runWithListeners(11);
  t.equal(code, 1);
  t.match(stdout, /not ok .*11 abort listeners/);
});

t.test('a test passes at the limit', async (t) => {
  t.hasStrict(await runWithListeners(10), { code: 0, stderr: '' });
});
