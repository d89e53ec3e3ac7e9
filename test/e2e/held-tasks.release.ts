import { spawn } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { builtProgram } from '../../src/base/io/package-root.ts';
import { AgentClient } from '../../src/cli/client/agent-client.ts';
import { SwarmApi } from '../../src/cli/client/swarm-api.ts';
import { addFaults, removeFaults } from '../../src/faults/cli.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { TestLab } from './support/lab.ts';

const WAIT_MS = 180_000;
const skip = skipUnless('lab', 'docker');

t.test('a hold outlasts a move, and never its fault', { skip, timeout: 900_000 }, async (t) => {
  const lab = await TestLab.up(t, { nodes: 2, managers: 1 }, () => ['--allow-faults']);
  const { socket } = lab.lab.node('node1');
  const client = new AgentClient(socket);
  const api = new SwarmApi(client);
  const setAvailability = (node: string, value: string) =>
    lab.dockerMust('node1', 'node', 'update', '--availability', value, node);
  const names = new Map((await api.overview()).nodes.map(({ id, name }) => [id, name]));
  const listWanted = async () => {
    const tasks = await api.tasks({ service: ['db'] });
    const newest = tasks
      .toSorted((a, b) => Date.parse(a.CreatedAt) - Date.parse(b.CreatedAt))
      .at(-1);
    const isHeld = newest?.Status.Message === 'held down by a fault';
    return `${isHeld ? 'held' : newest?.Status.State} on ${names.get(newest?.NodeID ?? '')}`;
  };
  const reaches = (state: string) =>
    t.resolves(
      until(state, WAIT_MS, async () => (await listWanted()) === state),
      state,
    );
  const hold = () => addFaults(client, [{ fault: 'stop task:db.1', for: '1h' }]);

  await lab.dockerMust(
    'node1',
    ...'service create --name db --update-monitor 1ms --detach host sleep 1000'.split(' '),
  );
  await setAvailability('node2', 'drain');
  await reaches('running on node1');
  await hold();
  await reaches('held on node1');
  await setAvailability('node2', 'active');
  await setAvailability('node1', 'drain');
  await reaches('held on node2');
  await removeFaults(client, []);
  await reaches('running on node2');

  await setAvailability('node1', 'active');
  await hold();
  await reaches('held on node2');
  await lab.lab.stopAgent('node2', 'SIGKILL');
  await reaches('held on node1');
  await lab.shoal('node1', 'fault', 'rm', '--all');
  await reaches('running on node1');

  await lab.dockerMust('node1', 'node', 'rm', '--force', 'node2');
  const path = join(lab.dir, 'hold.json');
  const scenario = { load: { run: 'true' }, steps: [{ fault: 'crash task:db.1', for: '30s' }] };
  writeFileSync(path, JSON.stringify(scenario));
  const args = [builtProgram('main.js'), 'gameday', '--socket', socket, path];
  const runner = spawn(process.execPath, args, { stdio: ['ignore', 'ignore', 'inherit'] });
  t.teardown(() => runner.kill('SIGKILL'));
  await reaches('held on node1');
  runner.kill('SIGKILL');
  await reaches('running on node1');
});
