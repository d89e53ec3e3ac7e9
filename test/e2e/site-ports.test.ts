/** Two sites publish the same port and floating address, and neither's clients reach the other's tasks. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { readTextIfAny } from '../../src/base/io/read-or-empty.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { succeeded } from './support/assertions.ts';
import {
  askEcho,
  findDataProcesses,
  findHolders,
  readOverview,
  untilAnswer,
} from './support/floating.ts';
import { scratch, TestLab } from './support/lab.ts';
import { Netns } from './support/netns.ts';
import { EVENT_TIMEOUT_MS, must, type Teardown } from './support/process.ts';
import { createAtSite, isListening, moveToSite } from './support/site-ports.ts';

const skip = skipUnless('lab', 'docker', 'nft', 'bash');
const SITE_OF = { node2: 'berlin', node3: 'berlin', node4: 'paris' } as const;
const FLOATING = '192.168.77.100';

/** Connects the nodes to a LAN of their own, whose subnet is that of all shops. @returns A client on it. */
async function addLan(t: Teardown, lab: TestLab, ...nodes: string[]): Promise<Netns> {
  const client = await Netns.make(t);
  const ip = (line: string) => must(client.argv(['ip', ...line.split(' ')]));
  await ip('link add lan up type bridge');
  await ip('address add 192.168.77.200/24 dev lan');
  for (const [n, node] of nodes.entries()) {
    await ip(
      `link add ${node} up master lan type veth peer name lan netns ${lab.lab.node(node).netns}`,
    );
    await lab.on(node, 'ip', 'address', 'add', `192.168.77.${n + 2}/24`, 'dev', 'lan');
    await lab.on(node, 'ip', 'link', 'set', 'lan', 'up');
  }
  return client;
}

/** Both services are only on the shared network. `till` keeps writing one line of addresses for each name. */
const sharedCompose = (folder: string) => `
x-task: &task {image: host, user: root, stop_signal: SIGKILL, deploy: {update_config: {monitor: 200ms}}}
services:
  db: {<<: *task, command: [sleep, '1000'], networks: [shared]}
  till:
    <<: *task
    networks: [shared]
    command:
      - sh
      - -c
      - |
        while sleep 0.2; do
          for name in shop-\${SITE}_db db tasks.db shop-paris_db; do
            echo $$(getent hosts $$name | cut -d ' ' -f 1)
          done >${folder}/\${SITE}.new
          mv ${folder}/\${SITE}.new ${folder}/\${SITE}
        done
networks:
  shared: {external: true}
`;

t.test('each site has the port to itself', { skip, timeout: 300_000 }, async (t) => {
  const lab = await TestLab.up(t, { nodes: 4, managers: 1 });
  const client = await lab.addHost(t, '10.213.0.200/24');
  const docker = (...args: readonly string[]) => lab.dockerMust('node1', ...args);
  const update = (...args: readonly string[]) => docker('service', 'update', '--detach', ...args);
  const answersAt = async (node: string) => {
    const protocols = ['tcp', 'tcp', 'tcp', 'udp'];
    const answers = protocols.map((one) => askEcho(client, lab.address(node), one));
    return new Set(await Promise.all(answers));
  };
  const untilServed = async (node: string, site: string) => {
    await untilAnswer(client, lab.address(node), site);
    await untilAnswer(client, lab.address(node), site, 'udp');
    t.notOk(
      [...(await answersAt(node))].find((one) => ![site, ''].includes(one)),
      `${node}: only ${site}`,
    );
  };
  const listPortProblems = async () =>
    (await readOverview(lab)).problems.filter(({ code }) => /port|address/.test(code));
  for (const [node, site] of Object.entries(SITE_OF)) await moveToSite(lab, node, site);
  await docker('node', 'update', '--label-add', 'shoal.untrusted=true', 'node4');
  const file = join(scratch(t), 'secret');
  writeFileSync(file, 'of berlin');
  await docker('secret', 'create', 'key', file);
  await createAtSite(lab, 'berlin');
  await createAtSite(lab, 'paris', '--mode', 'global');
  const onNode3 = [
    '--constraint',
    'node.hostname==node3',
    '--constraint',
    'node.labels.site==berlin',
  ];
  await docker(
    ...['service', 'create', '--detach', '--name', 'vault', '--secret', 'key', ...onNode3],
    ...['--label', 'shoal.site=site=berlin', 'host', 'sleep', '1000'],
  );

  for (const [node, site] of Object.entries(SITE_OF)) await untilServed(node, site);
  t.notOk(await isListening(lab, 'node1'), 'a node without a site does not listen');
  t.strictSame(await answersAt('node1'), new Set(['']));

  await t.test('through the proxy, and without tasks', async (t) => {
    await update('--label-add', 'shoal.connections-max=100', 'berlin');
    await until('the proxy has the port', EVENT_TIMEOUT_MS, async () => {
      const ports = (await lab.call('node2', 'GET', '/shoal/v1/ports')) as { path: string }[];
      return ports.every(({ path }) => path === 'proxy');
    });
    await untilServed('node2', 'berlin');
    t.strictSame(await listPortProblems(), []);
    await update('--replicas', '0', 'berlin');
    await until('berlin is down', EVENT_TIMEOUT_MS, async () => (await answersAt('node2')).has(''));
    for (const flag of ['--label-add', '--label-rm']) {
      await update(flag, `shoal.connections-max${flag === '--label-add' ? '=99' : ''}`, 'berlin');
      for (const node of ['node2', 'node3']) t.notOk((await answersAt(node)).has('paris'), node);
    }
    await update('--replicas', '1', 'berlin');
  });

  await t.test('a relabelled node changes sides, even if it is paused', async (t) => {
    const saved = join(lab.lab.node('node3').dataDir, 'assignments.json');
    const hasSecret = () => JSON.parse(readFileSync(saved, 'utf8')).encryptedSecrets.length > 0;
    await until('node3 has the secret', EVENT_TIMEOUT_MS, hasSecret);
    await docker('node', 'update', '--availability', 'pause', 'node3');
    await moveToSite(lab, 'node3', 'paris');
    await untilServed('node3', 'paris');
    await until('the secret has left', EVENT_TIMEOUT_MS, () => !hasSecret());
    await untilServed('node2', 'berlin');
    await docker('node', 'update', '--label-rm', 'site', '--availability', 'active', 'node3');
    await until(
      'the port is closed',
      EVENT_TIMEOUT_MS,
      async () => !(await isListening(lab, 'node3')),
    );
    t.strictSame(await answersAt('node3'), new Set(['']));
    await docker('service', 'rm', 'vault');
    await moveToSite(lab, 'node3', 'berlin');
  });

  await t.test("on a shared network, a site's names lead to its own tasks", async (t) => {
    const folder = scratch(t);
    const compose = join(folder, 'compose.yml');
    writeFileSync(compose, sharedCompose(folder));
    await lab.createNetwork('shared');
    succeeded(
      t,
      await lab.shoal('node1', 'stack', 'deploy', '-c', compose, '--per', 'site', 'shop'),
    );
    const resolve = (site: string) =>
      until(`${site} has resolved its names`, EVENT_TIMEOUT_MS, () => {
        const lines = readTextIfAny(join(folder, site))?.split('\n') ?? [];
        return lines.length === 5 && !lines.slice(0, 4).includes('') && lines;
      });
    const [berlin, paris] = [await resolve('berlin'), await resolve('paris')];
    for (const [full, short] of [berlin, paris]) t.equal(short, full);
    t.not(berlin[2], paris[2], 'tasks.db');
    t.not(berlin[0], paris[0]);
    t.equal(berlin[3], paris[0], "the other site's full name");
  });

  const inParis = await addLan(t, lab, 'node4');
  await t.test('identical LANs have the same floating address', async (t) => {
    const inBerlin = await addLan(t, lab, 'node2', 'node3');
    for (const site of ['berlin', 'paris'])
      await update('--label-add', `shoal.address=${FLOATING}`, site);
    await untilAnswer(inBerlin, FLOATING, 'berlin');
    await untilAnswer(inParis, FLOATING, 'paris');
    const addresses = await until('each site has a holder', EVENT_TIMEOUT_MS, async () => {
      const { addresses = [] } = await readOverview(lab);
      return addresses.every(({ holders }) => holders.length === 1) && addresses;
    });
    t.strictSame(addresses.map(({ services }) => services.join()).sort(), ['berlin', 'paris']);
    t.match(
      (await findHolders(lab, FLOATING, 'lan', Object.keys(SITE_OF))).join(),
      /^node[23],node4$/,
    );
    t.strictSame(await listPortProblems(), []);
  });

  await t.test('a node that starts without a manager opens its port again', async (t) => {
    await lab.lab.stopAgent('node1', 'SIGKILL');
    const pids = await findDataProcesses(lab, 'node4');
    await lab.lab.stopAgent('node4', 'SIGKILL');
    for (const pid of pids) process.kill(pid, 'SIGKILL');
    await until(
      'the port is closed',
      EVENT_TIMEOUT_MS,
      async () => !(await isListening(lab, 'node4')),
    );
    await lab.lab.startAgent('node4');
    await until('the port is open', EVENT_TIMEOUT_MS, () => isListening(lab, 'node4'));
    t.ok(await untilAnswer(inParis, FLOATING, 'paris'));
  });
});
