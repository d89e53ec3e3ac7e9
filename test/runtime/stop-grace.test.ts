import { spawn } from 'node:child_process';
import { constants } from 'node:os';
import t from 'tap';
import { readOrEmpty } from '../../src/base/io/read-or-empty.ts';
import { chooseGraceMs } from '../../src/runtime/io/stop-grace.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';

const python = (code: string) => ['python3', '-c', `from signal import *; ${code}`];
const READY = "open('/proc/self/comm', 'w').write('ready')";

t.test(
  'only a process that can notice its signal gets the longer time',
  { skip: skipUnless('root', 'unshare', 'python3') },
  async (t) => {
    for (const [what, code, expected] of [
      ['no handler', `${READY}; pause()`, 10],
      ['ignored', `signal(SIGTERM, SIG_IGN); ${READY}; pause()`, 10],
      ['a handler', `signal(SIGTERM, print); ${READY}; pause()`, 120],
      ['blocked', `pthread_sigmask(SIG_BLOCK, [SIGTERM]); ${READY}; pause()`, 120],
      ['awaited', `pthread_sigmask(SIG_BLOCK, [SIGTERM]); ${READY}; sigwait([SIGTERM])`, 120],
    ] as const) {
      const child = spawn('unshare', ['--pid', '--fork', '--kill-child', ...python(code)]);
      t.teardown(() => void child.kill('SIGKILL'));
      const pid = await until(`${what} sleeps`, 30_000, () => {
        const first = Number(readOrEmpty(`/proc/${child.pid}/task/${child.pid}/children`));
        return /\(ready\) S/.test(readOrEmpty(`/proc/${first}/stat`)) && first;
      });
      const grace = { graceMs: 120, ignoredGraceMs: 10 };
      t.equal(chooseGraceMs(grace, pid, constants.signals.SIGTERM), expected, what);
      t.equal(
        chooseGraceMs({ graceMs: 30 }, pid, constants.signals.SIGTERM),
        30,
        'an explicit time',
      );
    }
  },
);
