import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import pMap from 'p-map';
import type { Test } from 'tap';
import { until } from '../../support/until.ts';
import { shoalArgv, type TestLab } from './lab.ts';
import { launch } from './process.ts';

const PIPE_BYTES = 65_536;

/** A command's arguments, and the end of its output. */
type Case = readonly [line: string, end: RegExp];

/** Runs a script in which `shoal` is the built command, connected to the lab. */
export function shellOf(lab: TestLab, script: string) {
  const shoal = `shoal() { "${shoalArgv.join('" "')}" "$@"; }`;
  const argv = lab.lab.commandIn('node1', ['bash', '-c', `set -o pipefail; ${shoal}; ${script}`]);
  return [argv, { env: { ...lab.lab.envOf('node1'), HOME: lab.dir } }] as const;
}

/** Runs a command whose pipe is already full, and reads only when the command has exited or waits. */
export async function throughFullPipe(lab: TestLab, line: string) {
  const base = join(mkdtempSync(join(lab.dir, 'pipe-')), 'run');
  const writer = `head -c ${PIPE_BYTES} /dev/zero; echo $BASHPID >${base}.pid; exec "${shoalArgv.join('" "')}" ${line} 2>&1`;
  const reader = `read -r <${base}.go; tail -c +${PIPE_BYTES + 1}`;
  const running = launch(...shellOf(lab, `mkfifo ${base}.go; { ${writer}; } | { ${reader}; }`));
  const read = (path: string) => {
    try {
      return readFileSync(path, 'utf8').trim();
    } catch {
      return '';
    }
  };
  const pid = await until('the command starts', 20_000, () => read(`${base}.pid`) || undefined);
  // State and CPU time, see proc_pid_stat(5).
  const activity = () =>
    read(`/proc/${pid}/stat`)
      .split(' ')
      .filter((_, at) => [2, 13, 14].includes(at))
      .join();
  for (let before = 'R'; before.startsWith('R') || before !== activity(); await delay(200))
    before = activity();
  writeFileSync(`${base}.go`, '\n');
  return running.finished;
}

/** Runs the commands concurrently, and checks that each writes all its output to a full pipe. */
export async function checkSlowReader(
  t: Test,
  lab: TestLab,
  cases: readonly Case[],
): Promise<void> {
  await pMap(
    cases,
    async ([line, end]) => {
      const { code, stdout } = await throughFullPipe(lab, line);
      const isRight = (code === 0 || line.startsWith('doctor')) && end.test(stdout);
      t.ok(isRight, line, { code, end: stdout.slice(-300) });
    },
    { concurrency: 3 },
  );
}

/** For commands that would change this host or end the swarm, and therefore only print their help. */
export const listHelpCases = (commands: readonly string[]): Case[] =>
  commands.map((name) => [
    name.replace(/\S+$/, 'help $&'),
    /^(Usage: shoal|shoal bench) [\s\S]*\n$/,
  ]);
