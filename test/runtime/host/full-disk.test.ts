import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { silentLogger } from '../../../src/base/logger.ts';
import { openHostRuntime } from '../../../src/runtime/index.ts';
import { newTaskId } from '../../conformance/runtime.ts';
import { scratch } from '../../e2e/support/lab.ts';
import { skipUnless } from '../../support/prerequisites.ts';

const skip = skipUnless('lab');

t.test('a start and an exit are seen although the disk refuses them', { skip }, async (t) => {
  const dataDir = scratch(t);
  execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=2m', 'tmpfs', dataDir]);
  using _mount = { [Symbol.dispose]: () => void execFileSync('umount', ['--lazy', dataDir]) };
  const runtime = await openHostRuntime({ dataDir, log: silentLogger });
  const id = newTaskId();
  const task = {
    ...{ id, name: 'task', labels: {}, network: 'isolated' as const, hosts: [] },
    ...{ secrets: new Map(), configs: new Map() },
    container: { image: 'host', args: ['sleep', '1000'] },
  };
  try {
    await runtime.prepare(task, new AbortController().signal);
    const fill = () => writeFileSync(join(dataDir, 'filler'), Buffer.alloc(4 << 20));
    t.throws(fill, { code: 'ENOSPC' });
    t.ok((await runtime.start(id)).pid > 0);
    await runtime.stop(id, { signal: 'SIGKILL', graceMs: 60_000 });
    t.has(await runtime.list(), [{ state: 'exited', exitCode: 137 }]);
  } finally {
    await runtime.remove(id);
    await runtime.close();
  }
});
