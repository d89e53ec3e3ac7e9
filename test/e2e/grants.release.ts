/** Honest endpoints that lack a current grant must keep working. */
import { join } from 'node:path';
import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { type Endpoint, scratch, shoalArgv, TestLab } from './support/lab.ts';
import { EVENT_TIMEOUT_MS } from './support/process.ts';

const skip = skipUnless('lab', 'ping');
const WAIT_MS = 4 * EVENT_TIMEOUT_MS;

t.test('an attachment that a restored snapshot lacks is reached again', { skip }, async (t) => {
  const lab = await TestLab.up(t, { nodes: 2, managers: 1 });
  const shoal = (...args: string[]) => lab.on('node1', ...shoalArgv, ...args);
  await lab.createNetwork('back');
  const client = await lab.addEndpoint(t, 'node1', 'back', { name: 'client' });
  const attach = (name: string) => lab.addEndpoint(t, 'node2', 'back', { name });
  const untilReached = ({ address }: Endpoint) =>
    until(`${address} responds`, WAIT_MS, async () => (await client.netns.ping(address)) > 0);

  const file = join(scratch(t), 'snapshot');
  await shoal('snapshot', 'save', file);
  const late = await attach('late');
  await shoal('snapshot', 'restore', '--force', file);
  await until('the managers have the attachment again', WAIT_MS, async () =>
    (await lab.shoal('node1', 'history', '--json', '--object', 'attachment')).stdout.includes(
      '"late"',
    ),
  );
  await untilReached(late);
  t.ok((await client.netns.ping(late.address, { count: 10 })) > 0);
});
