import t from 'tap';
import type { ProblemList } from '../../src/health/problems/index.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { DualUplinkSite } from './support/dual-uplink.ts';
import { shoalArgv } from './support/lab.ts';
import { run } from './support/process.ts';
import { startUplinkTraffic } from './support/uplink-traffic.ts';

const skip = skipUnless(
  'lab',
  'nft',
  'busybox',
  'python3',
  'mosquitto',
  'mosquitto_pub',
  'mosquitto_sub',
);
const WAIT_MS = 90_000;

t.test('a site with two uplinks', { skip, timeout: 900_000 }, async (t) => {
  const site = await DualUplinkSite.build(t);
  const { lab } = site;
  const shoal = (...args: string[]) => lab.on('cloud', ...shoalArgv, ...args);
  const untilProblem = (code: string, summary: RegExp) =>
    until(`the problem ${summary}`, WAIT_MS, async () => {
      const { problems } = (await lab.call('cloud', 'GET', '/shoal/v1/problems')) as ProblemList;
      return problems.some((one) => one.code === code && summary.test(one.summary)) && problems;
    });
  const readRoute = () => lab.on('shop', 'ip', 'route', 'get', lab.address('cloud'));
  const readFilters = () => lab.on('shop', 'sysctl', '-ar', 'conf.(eth0|wwan0).rp_filter');
  const [route, filters] = [await readRoute(), await readFilters()];
  await site.formSwarm();
  await site.untilOn('eth0');
  const traffic = await startUplinkTraffic(t, site);

  await lab.nft(
    'shop',
    'table ip seen { chain in { type filter hook input priority 0; icmp type echo-request counter; }; }',
  );
  await lab.ip('lte', 'address add 192.168.1.77/32 dev lo');
  for (const source of ['192.168.1.77', '100.64.0.254'])
    await run(lab.argvOn('lte', ['ping', '-c1', '-W1', '-I', source, '100.64.0.1']));
  t.match(
    await lab.nft('shop', 'list table ip seen'),
    'packets 1 ',
    'a spoofed source is still dropped',
  );

  const repairStandby = await site.cut('wwan0', 'removed route');
  await untilProblem('uplink_down', /standby uplink wwan0 of shop has no default route/);
  await repairStandby();

  await lab.nft(
    'shop',
    'table inet wall { chain in { type filter hook prerouting priority mangle; fib saddr . iif oif missing drop; }; }',
  );
  await lab.shoal('cloud', 'doctor');
  await untilProblem('uplink_down', /wwan0 of shop .* firewall has a strict reverse-path rule/);
  // The remedy stays in place for the failovers below.
  await lab.nft('shop', 'insert rule inet wall in ct state established,related accept');

  await t.rejects(shoal('fault', 'add', 'uplink-down', 'eth7', 'shop'), /use eth0 or wwan0/);
  await t.rejects(shoal('fault', 'add', 'uplink-down', 'eth0', 'cloud'), /lists no uplinks/);
  await shoal('fault', 'add', 'uplink-down', 'eth0', 'shop', '--for', '10m');
  await site.untilOn('wwan0');
  await traffic.untilFlowing();
  await traffic.deploy();
  await untilProblem('uplink_backup', /shop runs on its backup uplink wwan0, because eth0 gets no/);
  t.match(await shoal('trace', 'on-shop:80'), /cloud to shop \(uplink wwan0\)/);
  t.equal(await readRoute(), route, "the host's own route is unchanged");
  await shoal('fault', 'rm', '--all');
  await site.untilOn('eth0');
  await traffic.untilFlowing();

  const prefer = (name: string) =>
    shoal('node', 'update', '--label-add', `shoal.preferred-uplink=${name}`, 'shop');
  await t.rejects(prefer('eth0,wwan0'), /the name of an interface/);
  await prefer('eth7');
  await untilProblem('label_ignored', /names eth7, but its agent lists eth0 and wwan0/);
  await prefer('wwan0');
  await site.untilOn('wwan0');
  await traffic.untilFlowing();
  await Promise.all(['cloud', 'shop'].map((node) => lab.lab.stopAgent(node)));
  await site.startAgent('shop');
  await site.untilOn('wwan0');
  t.match(await site.uplinks(), [{ name: 'wwan0' }], 'the preference needs no manager');
  await site.startAgent('cloud');
  await lab.untilReady();
  await shoal('node', 'update', '--label-rm', 'shoal.preferred-uplink', 'shop');
  await site.untilOn('eth0');

  await Promise.all(['cloud', 'shop'].map((node) => lab.lab.stopAgent(node, 'SIGKILL')));
  await site.cut('eth0', 'silent drop');
  await traffic.untilFlowing();
  t.pass('the overlay moves without any agent');
  await Promise.all(['cloud', 'shop'].map((node) => site.startAgent(node)));
  await untilProblem('uplink_backup', /eth0 gets no replies/);
  await site.cut('eth0', 'carrier loss');
  const problems = await untilProblem('uplink_backup', /eth0 is down or has no carrier/);
  t.notMatch(JSON.stringify(problems), 'link_down', 'the node is not reported as offline');
  await traffic.untilFlowing();
  t.equal(traffic.countMqttSessions(), 2, 'no connection was reset');

  await lab.call('shop', 'POST', '/swarm/leave');
  t.equal(await readFilters(), filters, 'leaving restores the reverse path filter');
});
