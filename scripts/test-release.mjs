// `npm run test:release`: every test, on every engine, Node, kernel and architecture. A skip is a failure.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { root, setup } from './setup.mjs';
import { addToTally, printSummary, readTally } from './tally.mjs';
import { installTools } from './tools.mjs';

/** The platforms that CI leaves out. */
const listPlatforms = () =>
  readdirSync(join(root, 'test/engines'))
    .filter((name) => name.endsWith('.release.ts'))
    .map((name) => `test/engines/${name}`);

installTools({ isForRelease: true });
setup();
const folder = mkdtempSync(join(tmpdir(), 'shoal-release-'));
process.on('exit', () => rmSync(folder, { recursive: true }));
process.env['CI'] = 'true';
process.env['SHOAL_TEST_TALLY'] = join(folder, 'tally');

/** @type {string[]} */
const endings = [];

/** @param {string[]} words */
async function run(...words) {
  const name = `npm run ${words.join(' ')}`;
  const startMs = performance.now();
  process.stdout.write(`== ${name}\n`);
  const child = spawn('npm', ['run', '--silent', ...words], { cwd: root, stdio: 'inherit' });
  const [code, signal] = await once(child, 'close');
  const seconds = Math.round((performance.now() - startMs) / 1000);
  endings.push(`${code === 0 ? 'ok  ' : 'FAIL'} ${name} # time=${seconds}s\n`);
  // A command may fail before its first test.
  if (code !== 0 && readTally().every(({ failed }) => failed === 0))
    addToTally([{ name, passed: 0, failed: 1, skipped: [], failure: `exit ${code ?? signal}` }]);
}

await run('test');
// The guests have a low priority and clocks that count instructions, so they can take what the labs leave idle.
const kernels = run('test:kernels').then(() => run('test:kernels', '--', '--arch', 'arm64'));
await run('test:labs');
// Each of these commands has one lab at a time.
await Promise.all([kernels, run('test:hosts'), run('test:problems')]);
await run('chaos', '--', 'volumes');
await run('chaos', '--', 'releases');
await run('chaos', '--', 'calm', '--busy', '4');
// The guest with Debian 13 keeps real time, and its manager takes it for down if it must share the processors.
await run('test', '--', '--jobs=1', '--timeout=3600', ...listPlatforms());
process.stdout.write(`== the whole run\n${endings.join('')}`);
process.exitCode = printSummary(readTally());
