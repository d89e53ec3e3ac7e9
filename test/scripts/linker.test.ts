import { readdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { run } from '../e2e/support/process.ts';

t.test('the code cache is reused, but never hides a change or an error', async (t) => {
  const js = {
    'main.js': 'console.log((await import("./value.js")).default);',
    'value.js': 'export default 1;',
  };
  const dir = join(t.testdir({ '.tap': { js } }), '.tap/js');
  const loader = ['--experimental-vm-modules', 'scripts/test-loader/run-copy.mjs'];
  const runMain = () => run([process.execPath, ...loader, join(dir, 'main.js')]);

  t.match(await runMain(), { code: 0, stdout: /^1\n/, stderr: /^$/ });
  const cache = join(dir, readdirSync(dir).find((name) => name.endsWith('.cache'))!);
  const { ino } = statSync(cache);
  t.match(await runMain(), { code: 0, stdout: /^1\n/ });
  t.equal(statSync(cache).ino, ino, 'the second run accepts the cache');

  writeFileSync(join(dir, 'value.js'), 'export default 2;');
  t.match(await runMain(), { code: 0, stdout: /^2\n/ }, 'a change that keeps the length');
  writeFileSync(cache, 'x');
  t.match(await runMain(), { code: 0, stdout: /^2\n/ }, 'a damaged cache');
  writeFileSync(join(dir, 'value.js'), "throw new Error('planted');");
  t.match(await runMain(), { code: 1, stderr: /Error: planted/ });
});
