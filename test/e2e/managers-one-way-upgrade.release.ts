// @covers src/control/leadership
import { join } from 'node:path';
import t from 'tap';
import { buildReleased, hasReleasedSource } from '../chaos/released.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { closePort, untilReplaced } from './support/control-port.ts';
import { TestLab } from './support/lab.ts';
import { ALL_REACHABLE, leaderOf, MANAGERS, untilManagers } from './support/managers.ts';

const skip = skipUnless('lab', 'c++') || (!hasReleasedSource('0.8') && 'needs the git history');

t.test(
  'one upgraded manager replaces a leader of 0.8 that cannot be dialled, and hands over to one',
  { skip, timeout: 600_000 },
  async (t) => {
    const command = [process.execPath, join(buildReleased('0.8'), 'dist/main.js')];
    const lab = await TestLab.up(t, { nodes: 3, managers: 3, command });
    const older = await leaderOf(lab, 'node1');
    const upgraded = MANAGERS.find((node) => node !== older)!;
    await lab.lab.replaceAgent(upgraded);
    await untilManagers(lab, upgraded, ALL_REACHABLE);
    t.equal(await leaderOf(lab, upgraded), older);

    for (const leader of [older, upgraded]) {
      const open = await closePort(lab, leader);
      const successor = await untilReplaced(lab, leader);
      t.equal(successor === upgraded, leader === older, `${successor} replaces ${leader}`);
      for (const node of MANAGERS)
        await lab.call(node, 'POST', '/configs/create', { Name: leader + node, Data: 'eA==' });
      await open();
      await untilManagers(lab, successor, ALL_REACHABLE);
    }
  },
);
