import { existsSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { readOrEmpty } from '../../src/base/io/read-or-empty.ts';
import { recordProcess } from '../../src/lab/process.ts';
import { hasMemoryGroups } from '../support/memory-group.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { scratch } from './support/lab.ts';
import type { Leaks } from './support/leaky-lab.ts';
import { start } from './support/process.ts';

const OWNER = fileURLToPath(new URL('./support/leaky-lab.ts', import.meta.url));
const CGROUPS = '/sys/fs/cgroup';
const skip = skipUnless('engine', 'losetup') || (!hasMemoryGroups() && 'needs memory cgroups');

const cgroupExists = (name: string): boolean =>
  ['', ...readdirSync(CGROUPS)].some((controller) => existsSync(join(CGROUPS, controller, name)));

t.test('a test that is killed leaves nothing behind', { skip }, async (t) => {
  const ours = scratch(t);
  writeFileSync(join(ours, 'file'), '');
  const owner = start(t, [process.execPath, ...process.execArgv, OWNER, ours]);
  const line = await until('everything is running', 180_000, () => {
    if (owner.child.exitCode !== null) throw new Error(owner.output());
    return /^\{.*\}$/m.exec(owner.output())?.[0];
  });
  const { pids, paths, cgroups, loop } = JSON.parse(line) as Leaks;
  const listLeft = () => ({
    paths: paths.filter(existsSync),
    cgroups: cgroups.filter(cgroupExists),
    hasLoop: readOrEmpty(`/sys/block/${loop.device}/loop/backing_file`).startsWith(loop.file),
  });
  t.strictSame(listLeft(), { paths, cgroups, hasLoop: true });
  t.ok(pids.filter(recordProcess).length >= 8, 'the agent, the engine and their tasks are running');

  t.equal((await owner.stop('SIGKILL')).stderr, '');
  t.strictSame(listLeft(), { paths: [], cgroups: [], hasLoop: false });
  t.strictSame(pids.filter(recordProcess), []);
  t.strictSame(readdirSync(ours), ['file'], 'the files behind a bind mount stay');
});
