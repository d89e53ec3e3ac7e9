import { join } from 'node:path';
import t from 'tap';
import { MEMORY_MIB_MIN } from '../../src/base/io/memory-settings.ts';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { skipWithoutBpf } from '../support/bpf.ts';
import { hasMemoryGroups, MemoryGroup } from '../support/memory-group.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { scratch, TestLab } from './support/lab.ts';

const skip =
  skipUnless('lab') || skipWithoutBpf() || (!hasMemoryGroups() && 'needs memory cgroups');
const TASKS = 10;

t.setTimeout(300_000);

t.test('a worker runs ten tasks with the minimum of memory', { skip }, async (t) => {
  const group = new MemoryGroup(scratch(t), MEMORY_MIB_MIN);
  // Teardowns run in the reverse order, so the lab has ended by then.
  t.teardown(() => group.remove());
  const lab = await TestLab.up(t, { nodes: 1 });
  await lab.lab.up({ nodes: 2, command: [...group.prefix, join(packageRoot(), 'bin/shoal')] });
  await lab.createNetwork('mesh');
  await lab.call('node1', 'POST', '/services/create', {
    Name: 'small',
    TaskTemplate: {
      ContainerSpec: { Image: 'host', Command: ['sleep', '600'] },
      Placement: { Constraints: ['node.role==worker'] },
      Networks: [{ Target: 'mesh' }],
    },
    Mode: { Replicated: { Replicas: TASKS } },
  });
  const listStates = async () =>
    ((await lab.call('node1', 'GET', '/tasks')) as { Status: { State: string } }[]).map(
      ({ Status }) => Status.State,
    );
  await until(
    'the tasks run',
    180_000,
    async () => (await listStates()).filter((state) => state === 'running').length === TASKS,
  );
  const used = group.read();
  t.comment(JSON.stringify(used));
  t.equal((await listStates()).length, TASKS, 'no task was replaced');
  t.equal((await lab.status('node2')).dataPath.driver, 'kernel');
  t.equal(used.kills, 0);
  t.ok(used.kernelMib < 40, 'the maps follow the limit');
});
