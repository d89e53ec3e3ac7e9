// Measures `lab up` and `lab down` in a cgroup, which also counts the processes that they detach.
import { existsSync, mkdirSync, readFileSync, rmSync } from 'node:fs';
import { basename, join } from 'node:path';
import { statOf } from '../../src/base/io/process-stat.ts';
import { removeCgroup } from '../../src/lab/cgroups.ts';
import { Lab } from '../../src/lab/lab.ts';
import { makeTempDir, own } from '../../test/support/cleanup/index.ts';
import { processesIn } from '../../test/support/proc.ts';
import { outputOf } from '../../test/support/run.ts';

const TIMEOUT_MS = 180_000;

function createCgroup(name: string): string {
  const roots = ['/sys/fs/cgroup', '/sys/fs/cgroup/unified'];
  const root = roots.find((path) => existsSync(join(path, 'cgroup.controllers')));
  if (root === undefined) throw new Error("the part 'lab' needs cgroup v2: omit it from --parts");
  own('cgroup', name);
  mkdirSync(join(root, name));
  return join(root, name);
}

/** Starts and removes a lab of three nodes. @returns The CPU time of all its processes, in ms. */
export async function cycleLab(
  program: string,
  whileUp?: (labDir: string) => Promise<void>,
): Promise<number> {
  const dir = makeTempDir('shoal-start-');
  const [labDir, cgroup] = [join(dir, 'lab'), createCgroup(basename(dir))];
  const read = (file: string) => readFileSync(join(cgroup, file), 'utf8');
  const enter = ['sh', '-c', 'echo $$ >"$0/cgroup.procs" && exec "$@"', cgroup];
  const runLab = (word: string) =>
    outputOf([...enter, program, 'lab', word, '--dir', labDir], { timeoutMs: TIMEOUT_MS });
  try {
    await runLab('up');
    const pids = processesIn(new Lab({ dir: labDir }).nodes.map(({ netns }) => netns));
    const counted = read('cgroup.procs').split('\n').map(Number);
    const escaped = pids.find((pid) => !counted.includes(pid) && statOf(pid).length > 0);
    if (escaped) throw new Error(`process ${escaped} of the lab has left the measured cgroup`);
    await whileUp?.(labDir);
  } finally {
    await runLab('down');
  }
  const micros = Number(/^usage_usec (\d+)/.exec(read('cpu.stat'))?.[1]);
  removeCgroup(basename(dir));
  rmSync(dir, { recursive: true, force: true });
  return micros / 1000;
}
