import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { ADDRESS_PREFIX_BITS } from '../../src/lab/state.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import {
  echoService,
  findDataProcesses,
  findHolders,
  inNode,
  readOverview,
  startLoad,
  untilAnswer,
  untilHolder,
} from './support/floating.ts';
import { scratch, shoalArgv, TestLab } from './support/lab.ts';
import { EVENT_TIMEOUT_MS, run } from './support/process.ts';

const skip = skipUnless('lab', 'docker', 'nft', 'bash');
const [WEB, SITE] = ['10.213.0.100', '10.213.0.101'];
const MOVE_TABLES = /shoal_move_/;
/** A data process that starts waits for the verifier, which takes long on a starved machine. */
const START_TIMEOUT_MS = 3 * EVENT_TIMEOUT_MS;

/** Takes the floating addresses out of the manager's subnet, so that it can run the task and is never the holder. */
async function excludeManager(lab: TestLab): Promise<void> {
  for (const command of [
    'address add 10.213.0.11/27',
    `address del 10.213.0.11/${ADDRESS_PREFIX_BITS}`,
    'route add 10.213.0.0/24',
  ])
    await inNode(lab, 'node1', 'ip', ...command.split(' '), 'dev', 'eth0');
}

for (const ingressDriver of ['auto', 'portable'])
  t.test(`faults of the holder, with the ingress driver ${ingressDriver}`, { skip }, async (t) => {
    const flags = ['--ingress-driver', ingressDriver];
    const lab = await TestLab.up(t, { nodes: 3 }, () => flags);
    const client = await lab.addHost(t, '10.213.0.200/24');
    const docker = (...args: readonly string[]) => lab.dockerMust('node1', ...args);
    await excludeManager(lab);
    await docker(...echoService('web', WEB, '--constraint', 'node.role==manager'));
    await untilAnswer(client, WEB, 'web');
    await untilAnswer(client, WEB, 'web', 'udp');
    const untilStandby = () =>
      until('a standby is ready', START_TIMEOUT_MS, async () => {
        const { addresses, problems } = await readOverview(lab);
        return addresses?.[0]?.standbys.length === 1 && problems.length === 0;
      });

    await t.test('a new data process adopts the address', async (t) => {
      const holder = await untilHolder(lab, WEB);
      const end = await startLoad(t, client, WEB);
      const before = await findDataProcesses(lab, holder);
      await lab.lab.replaceAgent(holder, { extraFlags: [...flags, '--ingress-threads', '3'] });
      // The agent answers, and the overview is in order, while the former data process still serves.
      await until('the new data process serves', START_TIMEOUT_MS, async () => {
        const { proxies = [] } = await lab.status(holder);
        return proxies.some(({ pid, retired }) => !retired && !before.includes(pid));
      });
      await untilStandby();
      t.strictSame(await findHolders(lab, WEB), [holder]);
      t.match(await end(), { failures: { length: 0 }, lastingAnswers: 1 });
    });

    await t.test('a shutdown fails no new connection', async (t) => {
      const holder = await untilHolder(lab, WEB);
      const end = await startLoad(t, client, WEB);
      const { dataDir } = lab.lab.node(holder);
      t.match(await lab.shoal(holder, 'shutdown', '--data-dir', dataDir), { code: 0 });
      await untilHolder(lab, WEB, holder);
      t.strictSame((await end()).failures, []);
      t.notMatch(await inNode(lab, holder, 'ip', 'address'), WEB, 'the address is gone at once');
      t.notMatch(await inNode(lab, holder, 'nft', 'list', 'tables'), MOVE_TABLES);
      await lab.lab.startAgent(holder, { extraFlags: flags });
      await untilStandby();
    });

    // The rest does not depend on the driver.
    if (ingressDriver !== 'auto') return;

    await t.test('no address stays behind when all processes are killed', async (t) => {
      const holder = await untilHolder(lab, WEB);
      await lab.lab.stopAgent(holder, 'SIGKILL');
      const pids = await findDataProcesses(lab, holder);
      for (const pid of pids) process.kill(pid, 'SIGSTOP');
      for (const pid of pids) process.kill(pid, 'SIGKILL');
      await untilHolder(lab, WEB, holder);
      await untilAnswer(client, WEB, 'web');
      t.notMatch(await inNode(lab, holder, 'ip', 'address'), WEB);
      await lab.lab.startAgent(holder, { extraFlags: flags });
      await untilStandby();
    });

    await t.test(
      'a holder that loses its own address does not take the floating one for it',
      async (t) => {
        const holder = await untilHolder(lab, WEB);
        const { address } = lab.lab.node(holder);
        const script = `ip address del ${address}/${ADDRESS_PREFIX_BITS} dev eth0; sleep 0.5; ip address add 10.213.0.20/24 dev eth0`;
        await inNode(lab, holder, 'sh', '-c', script);
        const moved = await until('the node has a new address', EVENT_TIMEOUT_MS, async () => {
          const now = (await readOverview(lab)).nodes.find(({ name }) => name === holder)?.address;
          return now !== address && now;
        });
        t.equal(moved, '10.213.0.20');
        await untilAnswer(client, WEB, 'web');
      },
    );

    await t.test('a holder that leaves the swarm fails no new connection', async (t) => {
      await untilStandby();
      const holder = await untilHolder(lab, WEB);
      const end = await startLoad(t, client, WEB);
      await lab.dockerMust(holder, 'swarm', 'leave');
      await untilHolder(lab, WEB, holder);
      t.strictSame((await end()).failures, []);
    });

    await docker('service', 'rm', 'web');
    await until('the address and the tables are gone', EVENT_TIMEOUT_MS, async () => {
      const lists = lab.lab.nodes.map(({ name }) =>
        inNode(lab, name, 'sh', '-c', 'ip a; nft list tables'),
      );
      return (await Promise.all(lists)).every(
        (text) => !text.includes(WEB) && !MOVE_TABLES.test(text),
      );
    });
  });

for (const [protocol, omittedPort] of [
  ['tcp', '7000:80/udp'],
  ['udp', '7000:80'],
] as const)
  t.test(`a stale holder gives up a service with only a ${protocol} port`, { skip }, async (t) => {
    const lab = await TestLab.up(t, { nodes: 3 });
    const client = await lab.addHost(t, '10.213.0.200/24');
    await excludeManager(lab);
    // With this label, the update does not wait for the frozen agent.
    const flags = ['--constraint', 'node.role==manager', '--label', 'shoal.ready-timeout=off'];
    const create = echoService('web', WEB, ...flags);
    await lab.dockerMust('node1', ...create.toSpliced(create.indexOf(omittedPort) - 1, 2));
    await untilAnswer(client, WEB, 'web', protocol);
    await until('a standby is ready', START_TIMEOUT_MS, async () => {
      const { addresses } = await readOverview(lab);
      return addresses?.[0]?.standbys.length === 1;
    });
    const holder = await untilHolder(lab, WEB);

    await lab.lab.signalAgent(holder, 'SIGSTOP');
    try {
      await lab.dockerMust('node1', 'service', 'update', '--detach', '--force', 'web');
      t.equal(await untilHolder(lab, WEB, holder), holder === 'node2' ? 'node3' : 'node2');
      await untilAnswer(client, WEB, 'web', protocol);
    } finally {
      await lab.lab.signalAgent(holder, 'SIGCONT');
    }
  });

t.test('the game day moves the address twice', { skip }, async (t) => {
  const folder = scratch(t);
  const config = join(folder, 'agent.json');
  writeFileSync(config, '{"allow-faults": true}');
  mkdirSync(join(folder, 'bin'));
  writeFileSync(join(folder, 'bin/shoal'), `#!/bin/sh\nexec ${shoalArgv.join(' ')} "$@"`, {
    mode: 0o755,
  });
  const lab = await TestLab.up(t, { nodes: 3, managers: 3 }, () => ['--config', config]);
  const server = "require('http').createServer((_, response) => response.end()).listen(80)";
  await lab.dockerMust(
    'node1',
    ...['service', 'create', '--name', 'site', '--mode', 'global', '--publish', '80:80'],
    ...[
      '--label',
      `shoal.address=${SITE}`,
      '--detach',
      '--user=root',
      'host',
      process.execPath,
      '-e',
      server,
    ],
  );
  const env = { ...lab.lab.envOf('node1'), PATH: `${folder}/bin:${process.env['PATH']}` };
  const play = (...flags: string[]) =>
    run(lab.lab.commandIn('node1', [...shoalArgv, 'gameday', 'address-moved', ...flags]), {
      env,
      timeoutMs: 180_000,
    });
  t.match(await play(), { code: 2, stderr: /no default for 'address': add --set address=VALUE/ });
  t.match((await play('--set', 'address=10.213.0.99')).stdout, /no node holds 10.213.0.99/);
  await untilHolder(lab, SITE);
  const { stdout, stderr } = await play('--set', `address=${SITE}`, '--set', 'for=3s', '--json');
  const [{ stoppedBy, measurements }] = JSON.parse(stdout).scenarios;
  t.equal(stoppedBy, undefined, 'it runs to its end', { stderr });
  // Its assertions are about time, and need a machine that is not shared.
  t.comment(JSON.stringify(measurements));
  const logs = lab.lab.nodes.map(({ logFile }) => readFileSync(logFile, 'utf8')).join('');
  t.ok(Number(logs.match(/floating address taken/g)?.length) >= 3, 'it has had three holders');
});
