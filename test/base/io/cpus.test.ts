import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import t from 'tap';
import { usableCpus } from '../../../src/base/io/cpus.ts';
import { makeTempDir } from '../../support/cleanup/index.ts';

const V1 = '4:memory:/m\n3:cpuset:/\n2:cpu,cpuacct:/a\n0::/\n';
const v1 = (quota: string) => ({
  'cpu,cpuacct/a/cpu.cfs_quota_us': quota,
  'cpu,cpuacct/a/cpu.cfs_period_us': '100000',
});
const CASES: [what: string, cgroup: string, files: Record<string, string>, usable: number][] = [
  ['no cgroups', '', {}, 16],
  ['no quota', '0::/a/b\n', { 'a/b/cpu.max': 'max 100000' }, 16],
  ['a quota', '0::/a/b\n', { 'a/b/cpu.max': '250000 100000' }, 3],
  ['a larger quota', '0::/a/b\n', { 'a/b/cpu.max': '9900000 100000' }, 16],
  ["an ancestor's", '0::/a/b\n', { 'a/b/cpu.max': '800 100', 'a/cpu.max': '20 100' }, 1],
  ["a container's", '0::/\n', { 'cpu.max': '400000 100000' }, 4],
  ['version 1', V1, v1('200000'), 2],
  ['version 1 without a quota', V1, v1('-1'), 16],
];

for (const [what, cgroup, files, usable] of CASES)
  t.test(what, async (t) => {
    const root = makeTempDir('shoal-processors-');
    t.teardown(() => rmSync(root, { recursive: true }));
    const write = (path: string, text: string) => {
      mkdirSync(dirname(join(root, path)), { recursive: true });
      writeFileSync(join(root, path), text);
    };
    write('proc/self/cgroup', cgroup);
    for (const [path, text] of Object.entries(files)) write(`sys/fs/cgroup/${path}`, `${text}\n`);
    t.equal(usableCpus(root, 16), usable);
  });
