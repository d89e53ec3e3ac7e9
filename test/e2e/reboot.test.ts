import { join } from 'node:path';
import t from 'tap';
import { STATE_FILE, StateFile } from '../../src/agent/host/state-file.ts';
import { endTasks } from '../../src/lab/agent.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import {
  ALL_REACHABLE,
  MANAGERS,
  managersUp,
  untilAddresses,
  untilManagers,
} from './support/managers.ts';
import { must, run } from './support/process.ts';

const SERVER = "require('http').createServer((_, response) => response.end('up')).listen(80)";

t.test(
  'the swarm returns after all nodes boot without network',
  { skip: skipUnless('lab', 'docker', 'curl') },
  async (t) => {
    const lab = await managersUp(t);
    const ip = (node: string, ...lines: string[]) =>
      must(lab.lab.commandIn(node, ['ip', '-batch', '-']), { input: `${lines.join('\n')}\n` });
    const untilServed = async () => {
      for (const node of MANAGERS) {
        const curl = lab.lab.commandIn(node, ['curl', '-sm2', '--noproxy', '*', '127.0.0.1:8080']);
        await until(`${node} answers`, 90_000, async () => (await run(curl)).stdout === 'up');
      }
    };
    await lab.dockerMust(
      'node1',
      'service',
      'create',
      '-d',
      '--restart-delay=1s',
      '-p',
      '8080:80',
      '--user=root',
      'host',
      process.execPath,
      '-e',
      SERVER,
    );
    await untilServed();

    await Promise.all(MANAGERS.map((node) => lab.lab.stopAgent(node, 'SIGKILL')));
    for (const node of MANAGERS) {
      await endTasks(lab.lab.node(node).dataDir);
      // The bridge of a container engine is the only interface with an address.
      await ip(
        node,
        'address flush dev eth0',
        'link add docker0 up type bridge',
        'address add 172.17.0.1/16 dev docker0',
      );
    }
    for (const node of ['node1', 'node2'])
      await ip(node, 'link add vpn0 up type bridge', 'address add 10.99.0.2/24 dev vpn0');
    // The lab names each node's address. Without that, the VPN stands in.
    const stateOf = (node: string) => new StateFile(join(lab.lab.node(node).dataDir, STATE_FILE));
    const saved = stateOf('node2').swarm!;
    stateOf('node2').setSwarm({ ...saved, home: { ...saved.home!, isExplicit: false } });
    await Promise.all(MANAGERS.map((node) => lab.lab.startAgent(node)));
    for (const node of MANAGERS)
      await until(
        `${node} runs alone`,
        60_000,
        async () => (await lab.status(node)).state === 'active',
      );

    t.strictSame(
      MANAGERS.map((node) => stateOf(node).swarm?.advertise.address),
      ['10.213.0.11', '10.99.0.2', '10.213.0.13'],
    );

    // node3 gets a new lease.
    const addresses = ['10.213.0.11', '10.213.0.12', '10.213.0.99'];
    for (const [i, node] of MANAGERS.entries())
      await ip(node, 'link set eth0 mtu 1400', `address add ${addresses[i]}/16 dev eth0`);
    for (const node of MANAGERS)
      await until(`${node} uses the MTU of its network`, 60_000, async () => {
        const status = await lab.status(node);
        return status.state === 'active' && status.dataPath.underlayMtuBytes === 1400;
      });
    await untilManagers(lab, 'node1', ALL_REACHABLE);
    await untilAddresses(lab, 'node1', addresses);
    await untilServed();
    t.match(await lab.docker('node3', 'network', 'create', '-d', 'overlay', 'after'), { code: 0 });
  },
);
