import { spawnSync } from 'node:child_process';
import t from 'tap';
import { portableScriptsOf } from '../../../src/runtime/host/core/portable-script.ts';
import { skipUnless } from '../../support/prerequisites.ts';

t.test('a mount that vanishes while it is detached does not fail the task', async (t) => {
  const lines = portableScriptsOf([['x', 'proc']])?.setup.split('\n') ?? [];
  const step = lines.findIndex((line) => line.startsWith("detach_all 'proc'"));
  const script = ['umount() { echo tried; return 32; }', ...lines.slice(0, step + 1), 'echo done'];
  const { stdout } = spawnSync('sh', ['-c', script.join('\n')], { encoding: 'utf8' });
  t.match(stdout, /^(tried\n)+done\n$/);
});

t.test(
  'init forwards signals as soon as it reports the start',
  { skip: skipUnless('root') },
  async (t) => {
    const run = portableScriptsOf([
      ['A', 'sleep'],
      ['A', '10'],
    ])?.run;
    // The script reports with `echo`, so this signal arrives at the earliest moment that an agent could send it.
    const script = `exec 3>&1\necho() { kill -TERM $$; }\n${run}`;
    const { status } = spawnSync('unshare', ['--pid', '--fork', 'sh', '-c', script]);
    t.equal(status, 143);
  },
);
