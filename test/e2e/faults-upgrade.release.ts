// @covers src/faults/node
import { join } from 'node:path';
import t from 'tap';
import { buildReleased, hasReleasedSource } from '../chaos/released.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { TestLab } from './support/lab.ts';
import { EVENT_TIMEOUT_MS } from './support/process.ts';

const skip =
  skipUnless('lab', 'docker', 'c++') || (!hasReleasedSource('0.8') && 'needs the git history');

t.test('a worker of 0.8 is named in the refusal', { skip, timeout: 600_000 }, async (t) => {
  const command = [process.execPath, join(buildReleased('0.8'), 'dist/main.js')];
  const lab = await TestLab.up(t, { nodes: 2, managers: 1, command }, () => ['--allow-faults']);
  await lab.lab.replaceAgent('node1');
  await until('the manager serves', EVENT_TIMEOUT_MS, () =>
    lab.call('node1', 'GET', '/nodes').catch(() => undefined),
  );
  await lab.createNetwork('net');
  for (const role of ['manager', 'worker'])
    await lab.dockerMust(
      'node1',
      ...['service', 'create', '--name', role, '--network', 'net', '--update-monitor', '1ms'],
      ...['--constraint', `node.role==${role}`, 'host', 'sleep', '1000'],
    );
  const add = (name: string) =>
    lab.shoal('node1', 'fault', 'add', 'dns-timeout', `service:${name}`);
  const reason = /node node2: dns-timeout needs Shoal 0\.9 or later/;
  const refused = await add('worker');
  t.not(refused.code, 0);
  t.match(refused.stderr, reason);
  t.notMatch(
    (await lab.shoal('node1', 'fault', 'ls')).stdout,
    'dns-timeout',
    'nothing has started',
  );
  const added = await add('manager');
  t.equal(added.code, 0, 'a node without a named task only gives a warning');
  t.match(added.stderr, reason);
  await lab.shoal('node1', 'fault', 'rm', '--all');
  for (const kind of ['stop', 'crash']) {
    const { code, stderr } = await lab.shoal('node1', 'fault', 'add', kind, 'task:worker.1');
    t.not(code, 0);
    t.match(
      stderr,
      /node node2: .*(?:does not support this fault|needs Shoal 0\.9 or later): upgrade/,
    );
  }
  t.notMatch((await lab.shoal('node1', 'fault', 'ls')).stdout, 'worker.1', 'nothing is held');
});
