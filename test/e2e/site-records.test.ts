/** A site's service works among its nodes, although other sites learn nothing of it. */
import { join } from 'node:path';
import t from 'tap';
import { builtProgram } from '../../src/base/io/package-root.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { succeeded } from './support/assertions.ts';
import { TestLab } from './support/lab.ts';
import { startLosslessLoad } from './support/lossless-load.ts';

const WAIT_MS = 60_000;
const SITES = { node2: 'berlin', node3: 'berlin', node4: 'paris' };
const NODES = 4;

t.test("a site's records", { skip: skipUnless('lab', 'node', 'curl') }, async (t) => {
  const lab = await TestLab.up(t, { nodes: NODES });
  const shoal = async (...args: string[]) => succeeded(t, await lab.shoal('node1', ...args));
  const untilKnown = (node: string, tasks: number) =>
    until(`${node} knows ${tasks} tasks`, WAIT_MS, async () => {
      return (await lab.network(node, 'ingress')).endpoints === NODES + tasks;
    });
  const untilServed = (node: string) =>
    until(`${node} serves the port`, WAIT_MS, () =>
      lab
        .on('node1', 'curl', '-sf', '-m', '2', `http://${lab.address(node)}:8080/`)
        .catch(() => ''),
    );
  const networksOf = async (node: string) =>
    (await lab.status(node)).networks.map(({ name }) => name).sort();

  for (const [node, site] of Object.entries(SITES))
    await shoal('node', 'update', '--label-add', `site=${site}`, node);
  await shoal('network', 'create', '--label', 'shoal.site=site=berlin', 'back');
  await shoal(
    ...['service', 'create', '--name', 'web', '--replicas', '2', '--publish', '8080:80'],
    ...['--label', 'shoal.site=site=berlin', '--constraint', 'node.labels.site==berlin'],
    ...['--constraint', 'node.hostname==node2', '--network', 'back', '--update-monitor', '200ms'],
    ...[
      '--user=root',
      'host',
      process.execPath,
      join(builtProgram('test/chaos/programs'), 'http-server.js'),
    ],
  );
  await untilServed('node3');

  await t.test("an update loses no request at the site's other node", async (t) => {
    const targets = [`${lab.address('node3')}:8080`];
    const stop = await startLosslessLoad(t, lab, {
      targets,
      rate: 100,
      downloads: 0,
      downloadMs: 0,
    });
    for (let n = 0; n < 3; n++) await shoal('service', 'update', '--force', 'web');
    await stop();
  });

  await t.test('the other site has neither the network nor the records', async (t) => {
    await untilKnown('node3', 2);
    await untilKnown('node4', 0);
    t.strictSame(await networksOf('node3'), ['back', 'ingress']);
    t.strictSame(await networksOf('node4'), ['ingress']);
  });

  await t.test('without the label, the running tasks serve on all nodes', async (t) => {
    await shoal('service', 'update', '--label-rm', 'shoal.site', 'web');
    await untilKnown('node4', 2);
    t.ok(await untilServed('node4'));
    t.ok(await untilServed('node3'));
  });
});
