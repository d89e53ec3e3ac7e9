import { join } from 'node:path';
import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { scratch, TestLab } from './support/lab.ts';
import { untilDocker, untilManagers } from './support/managers.ts';
import { EVENT_TIMEOUT_MS } from './support/process.ts';

const skip = skipUnless('lab', 'docker');

t.test('former managers that start together follow the restored swarm', { skip }, async (t) => {
  const lab = await TestLab.up(t, { nodes: 4, managers: 3 });
  const former = ['node2', 'node3'];
  const file = join(scratch(t), 'swarm.snapshot');
  const restore = async (node: string) => {
    const { code, stderr } = await lab.shoal(node, 'snapshot', 'restore', file, '--force');
    t.equal(code, 0, stderr);
  };
  await lab.shoal('node1', 'snapshot', 'save', file);
  await lab.dockerMust('node1', 'config', 'create', 'undone', '/etc/hostname');
  for (const node of former) await lab.lab.stopAgent(node);
  await restore('node1');
  await Promise.all(former.map((node) => lab.lab.startAgent(node)));
  await untilManagers(lab, 'node1', ['Leader', '', '', '']);
  // A node joins as a worker before its own manager has finished stopping.
  for (const node of former)
    await until(`${node} has set its state aside`, EVENT_TIMEOUT_MS, async () =>
      /was moved to .*set-aside/.test((await lab.docker(node, 'info')).stderr),
    );
  await untilDocker(lab, 'node1', 'node', 'promote', 'node2');
  t.notMatch(await untilDocker(lab, 'node2', 'config', 'ls'), / undone /);

  // A new node cannot prove that it may replace the managers, so both sides report the split.
  await lab.dockerMust('node4', 'swarm', 'leave');
  await restore('node4');
  for (const [node, side] of [
    ['node4', 'without'],
    ['node1', 'after'],
  ] as const)
    await until(`${node} reports the split`, 4 * EVENT_TIMEOUT_MS, async () =>
      (await lab.shoal(node, 'status', '--all')).stdout.includes(
        `runs it too, ${side} the latest recovery`,
      ),
    );
  for (const node of ['node1', 'node2']) await lab.lab.stopAgent(node);
  await until('the workers change over', 6 * EVENT_TIMEOUT_MS, async () => {
    const { stdout } = await lab.docker(
      'node4',
      'node',
      'ls',
      '--format',
      '{{.Hostname}} {{.Status}}',
    );
    return stdout.includes('node3 Ready') && stdout.includes('node4 Ready');
  });
});
