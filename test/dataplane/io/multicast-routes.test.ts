import t, { type Test } from 'tap';
import { configureEgressLink, egressMacOf } from '../../../src/dataplane/io/egress-link.ts';
import { addMulticastLink, routeMulticast } from '../../../src/dataplane/io/multicast-routes.ts';
import { withNetlink } from '../../../src/dataplane/io/netlink/socket.ts';
import { makeNetns } from '../../support/netns-fixture.ts';
import { skipUnless } from '../../support/prerequisites.ts';

const skip = skipUnless('root', 'ip', 'nft');
const EGRESS = '172.31.0.2/21';

/** Makes a task's namespace with the egress link `eth9`. */
async function makeTask(t: Test) {
  const { path, ip } = makeNetns(t);
  const run = (line: string) => ip(...line.split(' '));
  const addLink = (name: string, ...cidrs: string[]) => {
    run(`link add ${name} up type veth peer name to-${name}`);
    run(`link set to-${name} up`);
    for (const cidr of cidrs) run(`address add ${cidr} dev ${name}`);
  };
  addLink('eth9');
  run(`link set eth9 address ${egressMacOf(EGRESS)}`);
  await withNetlink(path, (netlink) => configureEgressLink(netlink, 'eth9', EGRESS, '172.31.0.1'));
  const addOverlay = (name: string, ...cidrs: string[]) => {
    addLink(name, ...cidrs);
    return addMulticastLink(path, name);
  };
  const linkTo = (address: string) => /dev (\S+)/.exec(run(`route get ${address}`))?.[1];
  return { path, run, addLink, addOverlay, linkTo };
}

// This comes first, because later tasks get a copy of the first one's rules without nft.
t.test('without nft, multicast keeps reaching the host', { skip }, async (t) => {
  const { path, addLink, linkTo } = await makeTask(t);
  addLink('eth0', '10.0.1.2/24');
  const { PATH } = process.env;
  process.env['PATH'] = '/nonexistent';
  await t.rejects(addMulticastLink(path, 'eth0'), /install nftables/);
  process.env['PATH'] = PATH;
  t.equal(linkTo('239.1.1.1'), 'eth9');
  await routeMulticast(path);
  t.equal(linkTo('239.1.1.1'), 'eth0', 'the next attempt with nft succeeds');
});

t.test('each family takes its first overlay, and stays on it', { skip }, async (t) => {
  const { path, run, addOverlay, linkTo } = await makeTask(t);
  const links = () => ['239.1.1.1', '255.255.255.255', 'ff05::c'].map(linkTo);
  await addOverlay('eth1', '10.0.1.2/24');
  await addOverlay('eth10', '10.0.2.2/24', 'fd00:2::2/64');
  await addOverlay('eth2', '10.0.3.2/24', 'fd00:3::2/64');
  t.strictSame(links(), ['eth1', 'eth1', 'eth10']);
  run('link delete eth1');
  await routeMulticast(path);
  t.strictSame(links(), ['eth2', 'eth2', 'eth10']);
});

t.test("the namespace's own choices take precedence", { skip }, async (t) => {
  const { path, run, addLink, addOverlay, linkTo } = await makeTask(t);
  addLink('eth0', '10.0.1.2/24');
  await routeMulticast(path);
  t.equal(linkTo('239.1.1.1'), 'eth9', 'an overlay that was there before is left alone');
  await addOverlay('eth1', '10.0.2.2/24');
  run('route add 224.0.0.0/4 dev eth0');
  t.equal(linkTo('239.1.1.1'), 'eth0', 'a route that the task adds');
  run('route delete 224.0.0.0/4 dev eth0');
  run('route add default via 10.0.2.1 metric 100');
  await routeMulticast(path);
  t.match(run('route'), '224.0.0.0/4 dev eth1', "an overlay's default route changes nothing");
  addLink('lan', '192.168.1.2/24');
  run('route add default via 192.168.1.1');
  await routeMulticast(path);
  t.equal(linkTo('239.1.1.1'), 'lan', 'another default route');
});
