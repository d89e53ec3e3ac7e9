// @covers src/dataplane/paths src/agent/peers src/data-process
/** Release 0.7 passes envelopes between its two processes in another format, but sends the same stream to peers. */
import { join } from 'node:path';
import t from 'tap';
import { buildReleased, hasReleasedSource } from '../chaos/released.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { transferTcp } from '../support/transfer.ts';
import { blockAllBetterThan, untilTransport } from '../support/transports.ts';
import { until } from '../support/until.ts';
import { shoalArgv, TestLab } from './support/lab.ts';

const timeout = 900_000;
const WAIT_MS = 60_000;
const skip = skipUnless('lab', 'ping', 'nft') || (!hasReleasedSource('0.7') && 'needs git history');

t.setTimeout(timeout);
t.test(
  'the tcp transport works after an upgrade beside 0.7, and after a downgrade',
  { skip, timeout },
  async (t) => {
    const released = [process.execPath, join(buildReleased('0.7'), 'dist/main.js')];
    const lab = await TestLab.up(t, { nodes: 2, managers: 1, command: released });
    await lab.createNetwork('mesh');
    const first = await lab.addEndpoint(t, 'node1', 'mesh', { name: 'first' });
    const second = await lab.addEndpoint(t, 'node2', 'mesh', { name: 'second' });
    await blockAllBetterThan(lab.lab, 'tcp');
    await untilTransport(lab.lab, 'tcp');

    for (const command of [shoalArgv, released]) {
      await lab.lab.replaceAgent('node2', { command });
      await until('node2 is active', WAIT_MS, async () => (await lab.status('node2')).counters);
      await untilTransport(lab.lab, 'tcp');
      const { netns, address } = second;
      await until('the peer replies', WAIT_MS, async () => (await first.netns.ping(address)) === 1);
      // The transport's rate limit drops packets, so retransmissions are expected.
      await t.resolves(transferTcp({ client: first.netns.name, server: netns.name, address }));
    }
  },
);
