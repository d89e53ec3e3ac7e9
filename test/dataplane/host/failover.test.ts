import { once } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';
import t from 'tap';
import { tcpSocketIn } from '../../../src/data-process/ingress-driver.ts';
import { ask, serve } from '../../e2e/support/route-lab.ts';
import { linkByVeth, makeNetns } from '../../support/netns-fixture.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { until } from '../../support/until.ts';
import { hold, makeSite, shell } from './site.ts';

const skip = skipUnless('root', 'nft');
const [INTERNET, INTERNET6] = ['198.51.100.9', '2001:db8:99::9'];
const [FIBRE, FIBRE6] = ['fibre 192.0.2.1', 'fibre 2001:db8:1::1'];
const [LTE, LTE6] = ['lte 10.1.0.1', 'lte 2001:db8:2::1'];
/** Private addresses behind both default routes. */
const [VLAN, VLAN6] = ['192.168.2.12', 'fd00:2::12'];
const ON_BACKUP = 'failover eth0:no_reply,eth1:working:active';
const ON_FIBRE = 'failover eth0:working:active,eth1:working';

/** Both of the host's neighbours have the addresses of the internet. Only the first task has failover. */
async function makeUplinks(t: Parameters<typeof makeSite>[0]) {
  const site = await makeSite(t);
  const { host, client, server, task } = site;
  for (const [name, peer] of Object.entries({ fibre: client, lte: server })) {
    shell(peer, `ip address add ${INTERNET} dev lo; ip address add ${INTERNET6} dev lo nodad`);
    shell(peer, `ip address add ${VLAN} dev lo; ip address add ${VLAN6} dev lo nodad`);
    serve(t, peer.path, name, [INTERNET, INTERNET6, VLAN, VLAN6]);
  }
  shell(
    host,
    `sysctl -qw net.ipv4.conf.all.rp_filter=1 net.ipv6.conf.all.forwarding=1
    ip route add default via 192.0.2.2 metric 100; ip route add default via 2001:db8:1::2 metric 100
    ip route add default via 10.1.0.2 metric 700; ip route add default via 2001:db8:2::2 metric 700`,
  );
  const sees = (wanted: string, address = INTERNET, from = task) =>
    until(`${address} gives "${wanted}"`, 30_000, async () => {
      return (await ask(from.path, address, { timeoutMs: 2500 })) === wanted;
    });
  return { ...site, sees };
}

t.test('a task follows the active uplink, and nothing else does', { skip }, async (t) => {
  const { host, client, task, sees, startAgent, snapshot, leave } = await makeUplinks(t);
  const other = makeNetns(t);
  serve(t, client.path, 'lan', ['192.0.2.2']);
  const before = snapshot();
  const agent = await startAgent();
  await agent.ask(`join ${(await hold(t, other)).pid}`);
  const open = async (address: string) => {
    const socket = tcpSocketIn(task.path, address).connect({ host: address, port: 80 });
    t.teardown(() => void socket.destroy());
    await once(socket, 'data');
    const failure = once(socket, 'error').then(([error]) => Promise.reject(error));
    failure.catch(() => {});
    return () => {
      socket.write('x');
      return Promise.race([failure, once(socket, 'data')]);
    };
  };
  await agent.ask(ON_FIBRE);
  await sees(FIBRE6, INTERNET6);
  const [toInternet, toInternet6, toLan] = [
    await open(INTERNET),
    await open(INTERNET6),
    await open('192.0.2.2'),
  ];
  shell(
    host,
    `ip address del 192.0.2.1/24 dev eth0; ip address add 192.0.2.1/24 dev eth0
    ip route add default via 192.0.2.2 metric 100`,
  );
  await t.resolves(toInternet() as Promise<unknown>, 'a DHCP renewal resets nothing');
  await toLan();
  // The backup must not see segments of the old connections, which a carrier would drop silently.
  shell(
    host,
    `nft 'table inet carrier { chain out { type filter hook postrouting priority 0
    oifname eth1 ct state new tcp flags & syn == 0 drop; }; }'`,
  );

  await agent.ask(ON_BACKUP);
  t.equal(await ask(task.path, INTERNET), LTE);
  t.equal(await ask(task.path, INTERNET, { protocol: 'udp' }), LTE);
  await sees(LTE6, INTERNET6);
  await t.rejects(toInternet() as Promise<unknown>, { code: 'ECONNRESET' });
  await t.rejects(toInternet6() as Promise<unknown>, { code: 'ECONNRESET' });
  await t.resolves(toLan() as Promise<unknown>, 'a connection to the LAN survives');
  await sees(FIBRE, INTERNET, other);
  await sees(FIBRE6, INTERNET6, other);
  await sees(FIBRE, INTERNET, host);

  const overLte = await open(INTERNET);
  await agent.kill();
  const next = await startAgent();
  await next.ask('failover ');
  t.equal(await ask(task.path, INTERNET), LTE, 'a new process waits for its first report');
  const { problems, log } = await next.ask(ON_BACKUP);
  t.strictSame([problems, log], [[], []]);
  await t.resolves(overLte() as Promise<unknown>, 'and keeps the connections');
  await next.ask(ON_FIBRE);
  t.equal(await ask(task.path, INTERNET), FIBRE);
  t.notMatch(shell(host, 'ip rule; ip -6 rule; ip route show table all'), /9476|suppress/);
  await t.rejects(overLte() as Promise<unknown>, { code: 'ECONNRESET' });

  await next.ask(ON_BACKUP);
  await next.kill();
  shell(host, 'nft delete table inet carrier');
  t.equal(leave(), '');
  t.equal(snapshot(), before, 'leaving on the backup restores the host');
});

t.test("failover follows the host's links, routes and rules", { skip }, async (t) => {
  const { host, client, server, sees, startAgent } = await makeUplinks(t);
  const agent = await startAgent();
  shell(client, 'ip link set eth0 down');
  await agent.ask('failover eth0:no_carrier,eth1:working:active');
  await sees(LTE);
  t.pass('the host has kept a route without carrier');
  shell(client, 'ip link set eth0 up');
  await agent.ask(ON_BACKUP);

  shell(host, 'ip route flush table 9476; ip rule del priority 32765');
  await sees(LTE);
  shell(server, 'ip address add 10.1.0.3/24 dev eth0');
  shell(host, 'ip route replace default via 10.1.0.3 metric 700 mtu 1400');
  await until('a new gateway', 30_000, () =>
    /via 10\.1\.0\.3 .*mtu 1400/.test(shell(host, 'ip route show table 9476')),
  );

  shell(host, 'ip link del eth1');
  linkByVeth(host.name, 'eth1', server.name, 'eth0');
  shell(server, 'ip link set eth0 up; ip route add default dev eth0');
  shell(
    host,
    'ip address add 10.2.0.7/32 dev eth1; ip link set eth1 up; ip route add default dev eth1 metric 700',
  );
  await sees('lte 10.2.0.7');
  t.pass('the modem has returned under a new index and address, without a gateway');
  await sees('rejected', INTERNET6);
  t.pass('IPv6 is rejected, because the backup has none');

  shell(
    host,
    'ip route del default metric 700; ip route add default dev eth1 table 7; ip rule add from 10.2.0.7 lookup 7 priority 2000',
  );
  await agent.ask('list');
  await sees('lte 10.2.0.7');
  t.pass("the backup's route is in a table that its address selects");
  shell(host, 'ip route add default via 192.0.2.2 table 8; ip rule add lookup 8 priority 3000');
  await agent.ask('list');
  await sees('lte 10.2.0.7');
  t.pass("the host's default route is outside the main table");
  shell(host, `ip route add ${INTERNET} via 192.0.2.2 table 9; ip rule add lookup 9 priority 2500`);
  await agent.ask('list');
  await sees(FIBRE);
  t.pass('a specific route in another table stays');

  shell(host, 'ip rule del priority 2500');
  await sees('lte 10.2.0.7');
  await agent.ask('failover wan0:no_reply,eth1:working:active');
  await sees(FIBRE);
  t.pass('a default route through a link that is not listed, such as a VPN, stays');
  t.strictSame((await agent.ask('list')).problems, []);
});

t.test("private destinations stay on the host's route", { skip }, async (t) => {
  const { host, sees, startAgent, snapshot, leave } = await makeUplinks(t);
  const before = snapshot();
  const agent = await startAgent();
  const seesPrivate = async (wanted: string, wanted6: string, why: string) => {
    await sees(wanted, VLAN);
    await sees(wanted6, VLAN6);
    t.pass(why);
  };
  await agent.ask(ON_BACKUP);
  await sees(LTE);
  await seesPrivate(FIBRE, FIBRE6, 'during an outage');
  await agent.ask('failover eth1:working:active,eth0:working');
  await seesPrivate(FIBRE, FIBRE6, 'with a preferred backup');
  await agent.ask('failover eth0:no_carrier,eth1:working:active');
  await seesPrivate(LTE, LTE6, 'without carrier the backup may try');
  await agent.ask('failover eth0:no_carrier,eth1:working:active eth1');
  await seesPrivate(FIBRE, FIBRE6, 'but not a metered one');
  await agent.ask('failover eth1:working:active,eth0:working eth0');
  await seesPrivate(LTE, LTE6, "they avoid a host's route that is metered");

  await agent.ask(`${ON_BACKUP} eth1`);
  shell(
    host,
    'ip route add 192.168.2.0/24 via 10.1.0.2; ip route add fd00:2::/64 via 2001:db8:2::2',
  );
  await seesPrivate(LTE, LTE6, 'a private APN with specific routes');
  shell(
    host,
    'ip route del 192.168.2.0/24; ip route del fd00:2::/64; ip -6 route del default metric 700',
  );
  await sees('rejected', INTERNET6);
  await seesPrivate(FIBRE, FIBRE6, 'in a family that the backup lacks');
  shell(host, 'ip route add default via 2001:db8:2::2 metric 700');
  await sees(LTE6, INTERNET6);

  shell(
    host,
    `ip route add default via 10.1.0.2 table 7; ip route add 192.168.0.0/16 via 10.1.0.2 table 7
    ip rule add from 10.1.0.1 lookup 7 priority 2000; ip route del default metric 700`,
  );
  await agent.ask('list');
  await seesPrivate(LTE, FIBRE6, "a specific route in the backup's own table");
  shell(
    host,
    'ip route add default via 10.1.0.2 metric 700; ip rule del priority 2000; ip route flush table 7',
  );
  await seesPrivate(FIBRE, FIBRE6, 'and without it');
  await agent.ask('log');
  const { problems, log } = await agent.ask('list');
  t.strictSame([problems, log], [[], []], 'nothing is repaired again and again');
  await agent.kill();
  t.equal(leave(), '');
  t.equal(snapshot(), before);
});

t.test('a switch resets connections that only receive', { skip }, async (t) => {
  const { host, client, server, task, sees, startAgent } = await makeUplinks(t);
  // Like a carrier's NAT, both providers drop the segments of unknown connections silently.
  for (const peer of [client, server])
    shell(
      peer,
      `nft 'table inet carrier { chain in { type filter hook input priority 0
        ct state new tcp flags & syn == 0 drop; }; }'`,
    );
  const agent = await startAgent();
  const open = async (address: string) => {
    const socket = tcpSocketIn(task.path, address).connect({ host: address, port: 80 });
    t.teardown(() => void socket.destroy());
    await once(socket, 'data');
    const error = new Promise((resolve) =>
      socket.on('error', ({ code }: NodeJS.ErrnoException) => resolve(code)),
    );
    // A delayed acknowledgment would cause the reset without any probe.
    await delay(300);
    return { socket, error };
  };
  const resets = async (why: string, addresses: readonly string[], change: () => unknown) => {
    const all = await Promise.all(addresses.map(open));
    await change();
    for (const { error } of all) t.equal(await error, 'ECONNRESET', why);
    // The next case must not profit from the repeated probes.
    await delay(1200);
  };
  await agent.ask(ON_FIBRE);
  await sees(FIBRE6, INTERNET6);
  const local = await Promise.all([VLAN, VLAN6].map(open));
  await resets('to the backup', [INTERNET, INTERNET6], () => agent.ask(ON_BACKUP));
  await resets('back', [INTERNET, INTERNET6], () => agent.ask(ON_FIBRE));
  await agent.ask(ON_BACKUP);
  await delay(1200);
  await resets('the backup gets another address', [INTERNET], () =>
    shell(
      host,
      `ip address del 10.1.0.1/24 dev eth1; ip address add 10.1.0.7/24 dev eth1
        ip route add default via 10.1.0.2 metric 700`,
    ),
  );
  for (const { socket } of local) {
    socket.write('x');
    await t.resolves(once(socket, 'data'), 'a connection within the site survives');
  }
  await agent.ask('log');
  const { problems, log } = await agent.ask('list');
  t.strictSame([problems, log], [[], []]);
});
