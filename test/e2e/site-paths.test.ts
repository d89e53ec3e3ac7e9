/** Neighbours keep the overlay, gossip and records between them, whatever fails outside. sim/site-paths has the variants. */
import { setTimeout as delay } from 'node:timers/promises';
import t, { type Test } from 'tap';
import type { PathStatus } from '../../src/model/path-status.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { DualUplinkSite, UPLINK_FLAGS } from './support/dual-uplink.ts';
import { must } from './support/process.ts';
import { Topology } from './support/topology.ts';

const options = () => ({ skip: skipUnless('lab', 'nft', 'ping'), timeout: 900_000 });
const WAIT_MS = 120_000;
const NODES = ['server', 'till'] as const;

async function connect(t: Test, lab: Topology, state = 'direct') {
  await lab.createNetwork('app');
  const db = await lab.addEndpoint(t, 'server', 'app', { name: 'db' });
  const pos = await lab.addEndpoint(t, 'till', 'app', { name: 'pos' });
  const spare = await lab.addEndpoint(t, 'server', 'app', { name: 'spare' });
  const pathOf = async (node: string, peer: string) => {
    const { paths } = (await lab.call(node, 'GET', '/shoal/v1/status')) as { paths?: PathStatus[] };
    return paths?.find(({ hostname }) => hostname === peer);
  };
  const digests = () =>
    Promise.all(NODES.map(async (node) => (await lab.network(node, 'app')).recordsDigest));
  const untilConnected = () =>
    until('the neighbours are connected', WAIT_MS, async () => {
      const paths = [await pathOf('server', 'till'), await pathOf('till', 'server')];
      return (
        paths.every((path) => path?.state === state) &&
        new Set(await digests()).size === 1 &&
        (await pos.netns.ping(db.address)) === 1
      );
    });
  await untilConnected();
  return {
    pathOf,
    untilConnected,
    /** Sends 1 MB. @returns The number of the 400 pings that were answered. */
    async transfer() {
      const ping = ['ping', '-q', '-c400', '-i0.005', '-s1200', '-W5', db.address];
      return Number(/(\d+) received/.exec((await pos.netns.run(ping)).stdout)?.[1]);
    },
    /** Shows that the neighbours still exchange records. */
    async removeEndpoint() {
      const [before] = await digests();
      await lab.call('server', 'DELETE', `/shoal/v1/attachments/${spare.attached.id}`);
      await until('the till has the new records', WAIT_MS, async () => {
        const [own, other] = await digests();
        return own !== before && own === other;
      });
    },
  };
}

/** Plugs nodes into the switch of the site `vpn`. */
async function addVpn(lab: Topology, nodes: readonly string[]) {
  for (const [index, node] of nodes.entries()) {
    const { netns } = lab.lab.node(node);
    await lab.ip('vpn', `link add p-${node} up master lan type veth peer name vpn0 netns ${netns}`);
    await lab.ip(node, 'link set vpn0 up', `address add 10.99.0.${index + 1}/24 dev vpn0`);
  }
}

t.test('two VLANs of one router, and a metered modem on each node', options(), async (t) => {
  const flags = [...UPLINK_FLAGS, '--metered-uplinks', 'wwan0'];
  const site = await DualUplinkSite.build(t, { nodes: { server: flags, till: flags } });
  const { lab } = site;
  await must(
    lab.argvOn('fibre', [
      'sysctl',
      '-qw',
      ...['all', 'lan'].map((link) => `net.ipv4.conf.${link}.send_redirects=0`),
    ]),
  );
  await lab.ip('fibre', 'address add 192.168.2.254/24 dev lan');
  await lab.ip(
    'till',
    'address flush dev eth0',
    'address add 192.168.2.2/24 dev eth0',
    'route add default via 192.168.2.254',
  );
  await site.formSwarm();
  const pair = await connect(t, lab);
  const untilProfile = (profile: string | undefined) =>
    until(`the till has the link profile ${profile}`, WAIT_MS, async () => {
      const { Description, Status } = (await lab.call('cloud', 'GET', '/nodes/till')) as {
        Description: { Engine: { Labels?: Record<string, string> } };
        Status: { State: string };
      };
      return (
        Status.State === 'ready' && Description.Engine.Labels?.['shoal.link-profile'] === profile
      );
    });
  for (const node of NODES) await site.untilOn('eth0', node);

  const repairFibre = await site.cut('eth0', 'silent drop');
  for (const node of NODES) await site.untilOn('wwan0', node);
  await untilProfile('wan');
  const before = await site.bytesOn('wwan0', 'till');
  t.equal(await pair.transfer(), 400);
  t.ok((await site.bytesOn('wwan0', 'till')) - before < 100_000, 'local traffic stays off LTE');
  t.has(await pair.pathOf('till', 'server'), { transport: 'vxlan', uplink: 'eth0' });

  await site.cut('wwan0', 'silent drop');
  await lab.lab.stopAgent('till');
  await site.startAgent('till');
  await pair.untilConnected();
  await pair.removeEndpoint();
  t.equal(await pair.transfer(), 400, 'without any link');

  await repairFibre();
  await untilProfile(undefined);
  t.equal(await pair.transfer(), 400, 'after the return');
});

t.test('neighbours that advertise a VPN use their LAN while it is down', options(), async (t) => {
  const lab = await Topology.build(t, {
    nodes: ['cloud'],
    sites: { fibre: { nodes: NODES, nat: 'symmetric' }, vpn: { nodes: [], lan: '10.99.0' } },
  });
  await addVpn(lab, NODES);
  await lab.startAgents();
  await lab.init();
  for (const node of NODES) await lab.join(node, { AdvertiseAddr: 'vpn0' });
  await lab.untilReady();
  const pair = await connect(t, lab);
  t.has(await pair.pathOf('till', 'server'), { transport: 'vxlan', endpoint: '10.99.0.1:4789' });

  await lab.drop('fibre', 'forward', 'iifname wan', 'oifname wan');
  await lab.ip('vpn', 'link set p-server nomaster');
  await until('the till uses the LAN', WAIT_MS, async () => {
    const path = await pair.pathOf('till', 'server');
    return path?.endpoint === '192.168.1.1:4789';
  });
  await pair.untilConnected();
  t.equal(await pair.transfer(), 400);

  for (const node of NODES) await lab.lab.stopAgent(node);
  for (const node of NODES) await lab.lab.startAgent(node);
  await pair.untilConnected();
  await pair.removeEndpoint();

  await lab.ip('vpn', 'link set p-server master lan');
  await until('the till has returned to the advertised address', WAIT_MS, async () => {
    return (await pair.pathOf('till', 'server'))?.transport === 'vxlan';
  });
});

t.test('a worker reaches a manager whose advertised address is down', options(), async (t) => {
  const lab = await Topology.build(t, {
    nodes: ['cloud', 'till'],
    sites: { vpn: { nodes: [], lan: '10.99.0' } },
  });
  await addVpn(lab, ['cloud', 'till']);
  await lab.startAgents();
  await lab.init({ AdvertiseAddr: 'vpn0' });
  await lab.join('till', { AdvertiseAddr: 'vpn0', RemoteAddrs: ['10.99.0.1:2377'] });
  await lab.untilReady();
  await lab.ip('vpn', 'link set p-till nomaster');
  await lab.call('cloud', 'POST', '/networks/create', { Name: 'new', Driver: 'overlay' });
  await until('the worker has the new network', WAIT_MS, async () =>
    (await lab.status('till')).networks.some(({ name }) => name === 'new'),
  );
  t.equal((await lab.nodeStates()).get('till'), 'ready');
});

t.test('neighbours that both get new leases find each other', options(), async (t) => {
  const lab = await Topology.swarm(t, {
    nodes: ['cloud'],
    sites: { fibre: { nodes: NODES, nat: 'symmetric' } },
  });
  const pair = await connect(t, lab);
  await lab.drop('fibre', 'forward', 'iifname wan', 'oifname wan');
  for (const [index, node] of NODES.entries()) {
    await lab.lab.stopAgent(node);
    await lab.ip(
      node,
      'address flush dev eth0',
      `address add 192.168.1.${101 + index}/24 dev eth0`,
      'route add default via 192.168.1.254',
    );
  }
  for (const node of NODES) await lab.lab.startAgent(node);
  await pair.untilConnected();
  t.has(await pair.pathOf('till', 'server'), { endpoint: '192.168.1.101:4789' });
});

t.test('two sites whose modems share a subnet stay on their fixed lines', options(), async (t) => {
  const lab = await Topology.build(t, {
    nodes: ['cloud'],
    sites: {
      fibre: { nodes: ['server'], nat: 'symmetric' },
      dsl: { nodes: ['till'], lan: '192.168.7', nat: 'symmetric' },
      vpn: { nodes: [], lan: '10.99.0' },
    },
  });
  await addVpn(lab, NODES);
  await lab.startAgents();
  await lab.init();
  for (const node of NODES) await lab.join(node, { AdvertiseAddr: 'eth0' });
  await lab.untilReady();
  const pair = await connect(t, lab, 'relayed');
  const countPackets = async () => {
    const [{ stats64 }] = JSON.parse(
      await lab.on('till', 'ip', '-s', '-j', 'link', 'show', 'vpn0'),
    );
    return stats64.rx.packets + stats64.tx.packets;
  };
  await until('the modems are idle for 10 s, while data flows', WAIT_MS, async () => {
    const before = await countPackets();
    await Promise.all([pair.transfer(), delay(10_000)]);
    return (await countPackets()) === before;
  });
  t.has(await pair.pathOf('till', 'server'), { transport: 'relay' });
});
