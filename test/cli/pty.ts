import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { shoalCommand, type Teardown } from './shoal.ts';

/**
 * Runs a shell script on a pseudo-terminal of 80 by 24, through script(1).
 *
 * @param script In it, `$SHOAL` is the command.
 */
export function startOnTerminal(t: Teardown, script: string, env: NodeJS.ProcessEnv) {
  const own = { PATH: process.env['PATH'], TERM: 'xterm', SHELL: '/bin/sh' };
  const child = spawn('script', ['-qefc', `stty cols 80 rows 24; ${script}`, '/dev/null'], {
    env: { ...own, SHOAL: shoalCommand.join(' '), ...env },
  });
  t.teardown(() => child.kill('SIGKILL'));
  let output = '';
  child.stdout.setEncoding('utf8').on('data', (text: string) => {
    output += text;
  });
  return {
    output: () => output,
    type: (keys: string) => child.stdin.write(keys),
    finished: once(child, 'close').then(([code]) => ({ code, output })),
  };
}
