/** `leaky-owner.ts MODE`: creates resources, prints them as JSON, and never removes them itself. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { disownAll, makeTempDir, ownProcesses } from './index.ts';

const [, self = '', mode] = process.argv;

if (mode === 'parent') {
  ownProcesses();
  spawn(process.execPath, [...process.execArgv, self, 'wait'], {
    detached: true,
    stdio: ['ignore', 1, 2],
  });
} else {
  const paths = [makeTempDir('shoal-leak-'), process.env['SHOAL_TEST_LEDGER']];
  // An orphan, and a descendant without our environment.
  const script =
    'orphan=$(sleep 120 >/dev/null & echo $!); env -i sleep 120 & echo $$ $orphan $!; wait';
  const { stdout } = spawn('sh', ['-c', script], {
    detached: true,
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  const pids = String(await once(stdout, 'data'))
    .split(' ')
    .map(Number);
  if (mode === 'keep') disownAll();
  process.stdout.write(`${JSON.stringify({ paths, pids })}\n`);
  if (mode === 'throw') throw new Error('planted');
  if (mode === 'keep') process.exit(0);
  if (mode === 'timeout') {
    const { default: t } = await import('tap');
    t.setTimeout(1);
    t.test('hangs', () => new Promise(() => {}));
  }
}
