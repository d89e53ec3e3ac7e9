// `npm run test:release`: every test, on every engine, Node and kernel. A skip is a failure.
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { root } from './setup.mjs';
import { addToTally, printSummary, readTally } from './tally.mjs';
import { installTools } from './tools.mjs';

/** The platforms that CI leaves out. */
const PLATFORMS = readdirSync(join(root, 'test/engines'))
  .filter((name) => name.endsWith('.release.ts'))
  .map((name) => `test/engines/${name}`);
const COMMANDS = [
  ['test'],
  ['test:labs'],
  ['test:hosts'],
  ['test:problems'],
  ['test:kernels'],
  ['test', '--', '--jobs=2', '--timeout=3600', ...PLATFORMS],
];

installTools({ isForRelease: true });
const folder = mkdtempSync(join(tmpdir(), 'shoal-release-'));
process.on('exit', () => rmSync(folder, { recursive: true }));
process.env['CI'] = 'true';
process.env['SHOAL_TEST_TALLY'] = join(folder, 'tally');

const durations = COMMANDS.map((words) => {
  const name = `npm run ${words.join(' ')}`;
  const [startMs, resultCount] = [performance.now(), readTally().length];
  process.stdout.write(`== ${name}\n`);
  const { status } = spawnSync('npm', ['run', '--silent', ...words], {
    cwd: root,
    stdio: 'inherit',
  });
  const hasFailedTest = readTally()
    .slice(resultCount)
    .some(({ failed }) => failed > 0);
  if (status !== 0 && !hasFailedTest)
    addToTally([{ name, passed: 0, failed: 1, skipped: [], failure: `exit ${status}` }]);
  return `${String(Math.round((performance.now() - startMs) / 1000)).padStart(5)} s  ${name}\n`;
});
process.stdout.write(`== the whole run\n${durations.join('')}`);
process.exitCode = printSummary(readTally());
