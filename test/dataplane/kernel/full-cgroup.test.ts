import { truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../../src/base/io/package-root.ts';
import { scratch } from '../../cli/shoal.ts';
import { skipWithoutBpf } from '../../support/bpf.ts';
import { hasMemoryGroups, MemoryGroup } from '../../support/memory-group.ts';
import { outputOf } from '../../support/run.ts';

const skip = skipWithoutBpf() || (!hasMemoryGroups() && 'needs memory cgroups');
const LIMIT_MIB = 256;
const ENTRIES = '10000';

t.test('a map grows in a cgroup that the page cache has filled', { skip }, async (t) => {
  const folder = scratch(t);
  const group = new MemoryGroup(folder, LIMIT_MIB);
  t.teardown(() => group.remove());
  const file = join(folder, 'sparse');
  writeFileSync(file, '');
  truncateSync(file, 2 * LIMIT_MIB * 2 ** 20);
  const program = join(packageRoot(), 'test/dataplane/kernel/fill-map.ts');
  const argv = [...group.prefix, 'node', program, file, ENTRIES];
  t.equal((await outputOf(argv)).trim(), ENTRIES);
});
