// @covers src/control/dispatch src/control/manager/manager-session.ts
import { join } from 'node:path';
import t from 'tap';
import { buildReleased, hasReleasedSource } from '../chaos/released.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { askEcho, untilAnswer } from './support/floating.ts';
import { TestLab } from './support/lab.ts';
import { EVENT_TIMEOUT_MS } from './support/process.ts';
import { createAtSite, isListening, moveToSite } from './support/site-ports.ts';

const skip =
  skipUnless('lab', 'docker', 'bash', 'c++') ||
  (!hasReleasedSource('0.8') && 'needs the git history');

t.test(
  "a worker of 0.8 opens no site's port until it is upgraded",
  { skip, timeout: 600_000 },
  async (t) => {
    const command = [process.execPath, join(buildReleased('0.8'), 'dist/main.js')];
    const lab = await TestLab.up(t, { nodes: 3, managers: 1, command });
    const client = await lab.addHost(t, '10.213.0.200/24');
    for (const node of ['node1', 'node2']) await lab.lab.replaceAgent(node);
    await moveToSite(lab, 'node1', 'paris');
    for (const node of ['node2', 'node3']) await moveToSite(lab, node, 'berlin');
    await until('the level allows sites', EVENT_TIMEOUT_MS, () =>
      createAtSite(lab, 'paris').then(
        () => true,
        () => false,
      ),
    );
    await createAtSite(lab, 'berlin');
    await untilAnswer(client, lab.address('node1'), 'paris');
    await untilAnswer(client, lab.address('node2'), 'berlin');

    await lab.dockerMust(
      'node1',
      'service',
      'create',
      '--detach',
      '--name',
      'later',
      '--publish',
      '7001:80',
      'host',
      'sleep',
      '1000',
    );
    await until('the old worker follows later changes', EVENT_TIMEOUT_MS, async () =>
      (await lab.on('node3', 'ss', '-Hltn', 'sport', '7001')).includes('7001'),
    );
    t.notOk(await isListening(lab, 'node3'));
    t.equal(await askEcho(client, lab.address('node3')), '');

    await lab.lab.replaceAgent('node3');
    await untilAnswer(client, lab.address('node3'), 'berlin');
  },
);
