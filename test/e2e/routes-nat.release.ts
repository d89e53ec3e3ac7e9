/** Routes whose gateways are behind NAT, and whose devices send nothing unless they are asked. */
import { setTimeout as delay } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { driver } from './support/lab.ts';
import { ask, serve, untilReply, WAIT_MS } from './support/route-lab.ts';
import { Topology } from './support/topology.ts';

const options = { skip: skipUnless('lab', 'nft'), timeout: 600_000 };
const DEVICE = '192.168.1.50';
/** A new path is probed often for this long, which would repair it regardless of the route. */
const SETTLE_MS = 40_000;

async function addSite(t: Test, lab: Topology, site: string, gateways: string): Promise<void> {
  await lab.addDevice(site, `${site}-device`, [DEVICE]);
  serve(t, lab.netnsPathOf(`${site}-device`), site, [DEVICE]);
  await lab.createNetwork(site, { Labels: { 'shoal.routes': `192.168.1.0/24 via ${gateways}` } });
}

/** Opens a connection every 100 ms until one gets the wanted reply, and checks that no other server replies. */
async function checkRecovery(t: Test, netns: string, wanted: string): Promise<void> {
  const [results, startMs] = [new Set<string>(), performance.now()];
  await until(`"${wanted}" replies`, { timeoutMs: WAIT_MS, pollMs: 100 }, () => {
    if (results.has(wanted)) return true;
    void ask(netns, DEVICE, { timeoutMs: 900 }).then((result) => results.add(result));
    return false;
  });
  const replies = [...results].filter((one) => one !== 'silent' && one !== 'rejected');
  t.strictSame(replies, [wanted], `recovered in ${Math.round(performance.now() - startMs)} ms`);
}

t.test('an idle gateway on a metered link gets a new public address', options, async (t) => {
  const sites = { plant: { nodes: ['edge'], nat: 'port-restricted' } } as const;
  const lab = await Topology.build(t, { nodes: ['cloud'], sites });
  await lab.lab.startAgent('edge', { driver, extraFlags: ['--link-profile', 'wan'] });
  await lab.startAgents();
  await lab.init();
  await lab.join('edge');
  await addSite(t, lab, 'plant', 'edge');
  const { netns } = await lab.addEndpoint(t, 'cloud', 'plant', { name: 'client' });
  await untilReply(netns.path, DEVICE, 'plant 192.168.1.1');
  await delay(SETTLE_MS);
  await lab.changePublicAddress('plant', '203.0.113.201');
  await checkRecovery(t, netns.path, 'plant 192.168.1.1');
});

t.test('a client at another site fails over through a relay', options, async (t) => {
  const lab = await Topology.swarm(t, {
    nodes: ['cloud'],
    sites: {
      plant: { nodes: ['plant1', 'plant2'], nat: 'symmetric' },
      depot: { nodes: ['depot1'], nat: 'symmetric' },
    },
  });
  await addSite(t, lab, 'plant', 'plant1 plant2');
  await addSite(t, lab, 'depot', 'depot1');
  const { netns } = await lab.addEndpoint(t, 'depot1', 'plant', { name: 'client' });
  await until('both gateways are relayed', WAIT_MS, async () => {
    const { paths } = await lab.status('depot1');
    return paths.filter(({ transport }) => transport === 'relay').length === 2;
  });
  // The preferred gateway takes over after a minute if the other one was reached first.
  await until('plant1 is in use', 2 * WAIT_MS, async () => {
    return (await ask(netns.path, DEVICE)) === 'plant 192.168.1.1';
  });
  await lab.ip('plant', 'link set p-plant1 nomaster');
  await checkRecovery(t, netns.path, 'plant 192.168.1.2');
});
