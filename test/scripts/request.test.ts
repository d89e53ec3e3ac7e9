import { spawnSync } from 'node:child_process';
import t from 'tap';

t.test('bad arguments are rejected with the usage', async (t) => {
  for (const line of [
    '--no-such-flag',
    'docs',
    '--gate --all',
    '--force',
    '--all --status --grep x',
    '--all --minutes 1h',
  ]) {
    const args = ['scripts/test.mjs', '--list', ...line.split(' ')];
    const { status, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8' });
    t.equal(status, 2, line);
    t.match(stderr, /^.+\nusage: npm test/);
  }
});
