import t from 'tap';
import { importImage } from '../support/image.ts';
import { findPortableNode } from '../support/portable-node.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { connectIn, GREETER } from './support/flow-clients.ts';
import { addClient, PRESERVED, STAND_IN, TIMEOUT_MS } from './support/host-mode.ts';
import { TestLab } from './support/lab.ts';
import { must } from './support/process.ts';

const IMAGE = 'localhost/ports:1';
const skip = skipUnless('lab', 'engine', 'nft');

t.test(
  'a standalone container on an overlay sees its clients',
  { skip, timeout: 600_000 },
  async (t) => {
    const lab = await TestLab.up(t, {
      nodes: 1,
      ipv6: true,
      engine: 'docker',
      machineEngine: 'none',
    });
    importImage([lab.lab.engine('node1').socket], IMAGE, { programs: [findPortableNode()] });
    const docker = (line: string, ...more: string[]) =>
      lab.dockerMust('node1', ...line.split(' '), ...more);
    const run = (name: string, port: number, script = GREETER) =>
      docker(
        `run -d --name ${name} --network mesh -p ${port}:80 -p ${port}:80/udp ${IMAGE} node -e`,
        script,
      );
    await lab.createNetwork('mesh');
    const client = await addClient(t, lab);
    const connect = (port: number) => connectIn(t, client.path, lab.address('node1'), port);
    await run('web', 8001);
    const onOverlay = `$&, require('os').hostname()`;
    await run(
      'local',
      8002,
      GREETER.replace('udp6', 'udp4').replaceAll(/(bind|listen)\(number/g, onOverlay),
    );
    await client.untilSeen('node1', 8001);
    t.strictSame(await client.seenAt('node1', 8001), PRESERVED);
    await t.resolves(
      client.untilSeen('node1', 8002, STAND_IN),
      'a program that listens only on its overlay address',
    );
    t.notMatch(await docker('inspect web ingress'), '169.254.');

    await t.test('clients do not notice a restart of the agent', async (t) => {
      const open = await connect(8001);
      await lab.lab.stopAgent('node1', 'SIGKILL');
      await must(['docker', '-H', `unix://${lab.lab.engine('node1').socket}`, 'kill', 'local']);
      let isBack = false;
      const restart = async () => {
        await lab.lab.startAgent('node1');
        await until('the port of the exited container is free', TIMEOUT_MS, () =>
          run('later', 8002).catch(() => docker('rm -f later').then(() => false)),
        );
        await client.untilSeen('node1', 8002, PRESERVED);
      };
      const restarted = restart().finally(() => {
        isBack = true;
      });
      const seen = new Set<string>();
      await until('the agent is back', { timeoutMs: TIMEOUT_MS, pollMs: 100 }, async () => {
        seen.add(String(await client.seenAt('node1', 8001).catch(String)));
        return isBack;
      });
      await restarted;
      t.strictSame([...seen], [String(PRESERVED)]);
      t.ok(await open.echoes());
    });

    await t.test('the link follows the container', async (t) => {
      const countLinks = async () => (await lab.on('node1', 'ip', '-o', 'link')).split('\n').length;
      const before = await countLinks();
      await docker('stop -t 0 web');
      await until('the port is closed', TIMEOUT_MS, () =>
        connect(8001).then(
          () => false,
          () => true,
        ),
      );
      for (const command of ['start', 'restart -t 0']) {
        await docker(`${command} web`);
        await t.resolves(client.untilSeen('node1', 8001, PRESERVED), command);
      }
      await until('no link is left over', TIMEOUT_MS, async () => (await countLinks()) <= before);
    });
  },
);
