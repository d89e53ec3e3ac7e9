// @covers src/agent/trust src/agent/swarm/own-records.ts src/control/dispatch
/** Honest endpoints that lack a current grant must keep working. */
import { join } from 'node:path';
import t from 'tap';
import { buildReleased, hasReleasedSource } from '../chaos/released.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { type Endpoint, scratch, shoalArgv, TestLab } from './support/lab.ts';
import { EVENT_TIMEOUT_MS } from './support/process.ts';

const skip =
  skipUnless('lab', 'ping', 'curl') || (!hasReleasedSource('0.7') && 'needs the git history');
const WAIT_MS = 4 * EVENT_TIMEOUT_MS;

t.test('a swarm that enforces trust', { skip }, async (t) => {
  const lab = await TestLab.up(t, { nodes: 2, managers: 1 });
  const shoal = (...args: string[]) => lab.on('node1', ...shoalArgv, ...args);
  await lab.createNetwork('back');
  const client = await lab.addEndpoint(t, 'node1', 'back', { name: 'client' });
  const attach = (name: string) => lab.addEndpoint(t, 'node2', 'back', { name });
  const untilReached = ({ address }: Endpoint) =>
    until(`${address} responds`, WAIT_MS, async () => (await client.netns.ping(address)) > 0);

  await t.test('reaches the old and new endpoints of a downgraded worker', async (t) => {
    const restart = async (version: string, command?: string[]) => {
      await lab.lab.stopAgent('node2');
      await lab.lab.startAgent('node2', { command });
      await until(
        `node2 runs ${version}, and both nodes have the same records`,
        WAIT_MS,
        async () => {
          const both = await Promise.all(
            ['node1', 'node2'].map((node) => lab.network(node, 'back')),
          ).catch(() => []);
          return new Set(both.map(({ recordsDigest }) => recordsDigest)).size === 1;
        },
      );
    };
    const get = () =>
      lab.on(
        'node1',
        'curl',
        '-s',
        '--noproxy',
        '*',
        '-m',
        '10',
        `http://${lab.address('node1')}:8080/`,
      );
    const before = await attach('before');
    await restart('0.7', [process.execPath, join(buildReleased('0.7'), 'dist/main.js')]);
    await untilReached(before);
    const after = await attach('after');
    await untilReached(after);
    const flags = ['--name', 'web', '--constraint', 'node.hostname==node2', '-p', '8080:80'];
    await shoal('service', 'create', ...flags, 'host', 'shoal', 'hello', '80');
    t.match(await get(), /on node2/);
    await restart('this build');
    await untilReached(after);
    t.match(await get(), /on node2/);
    t.notMatch(JSON.stringify(await lab.status('node1')), /rejected (?:endpoints|gossip)/);
  });

  await t.test('reaches an attachment that a restored snapshot lacks', async (t) => {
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
});
