import { readFileSync } from 'node:fs';
import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { TestLab } from './support/lab.ts';
import { EVENT_TIMEOUT_MS } from './support/process.ts';

const skip = skipUnless('lab', 'docker');

function isRunning(pid: string): boolean {
  try {
    // Empty for a zombie.
    return readFileSync(`/proc/${pid}/cmdline`).length > 0;
  } catch {
    return false;
  }
}

t.test('nodes removed while they were down say so and stop their tasks', { skip }, async (t) => {
  const lab = await TestLab.up(t, { nodes: 4, managers: 3 });
  const create = ['service', 'create', '-d', '--mode', 'global', '--stop-grace-period', '0s'];
  await lab.dockerMust('node1', ...create, 'host', 'sleep', '1000');
  for (const [node, role] of [
    ['node4', 'worker'],
    ['node3', 'manager'],
  ] as const) {
    const id = await until(
      'the task runs',
      EVENT_TIMEOUT_MS,
      async () => (await lab.dockerMust(node, 'ps', '-q')) || undefined,
    );
    const pid = await lab.dockerMust(node, 'inspect', '-f', '{{.State.Pid}}', id);
    await lab.lab.stopAgent(node, 'SIGKILL');
    await until('the node is removed', EVENT_TIMEOUT_MS, async () => {
      if (role === 'manager') await lab.docker('node1', 'node', 'demote', node);
      return (await lab.docker('node1', 'node', 'rm', '--force', node)).code === 0;
    });
    t.ok(isRunning(pid), 'the task outlives its agent');

    await lab.lab.startAgent(node);
    await until(`the task of the ${role} stops`, 2 * EVENT_TIMEOUT_MS, () => !isRunning(pid));
    t.match(
      await lab.dockerMust(node, 'info', '-f', '{{.Swarm.LocalNodeState}}: {{.Swarm.Error}}'),
      /^error: this node was removed from the swarm/,
      role,
    );
    t.equal((await lab.docker(node, 'swarm', 'leave')).code, 0);
  }
});
