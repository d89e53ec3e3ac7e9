import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { TestEngine } from '../support/engine.ts';
import { importImage } from '../support/image.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { CUTS, DualUplinkSite, type SiteOptions, UPLINK_FLAGS } from './support/dual-uplink.ts';
import { shoalArgv } from './support/lab.ts';
import { run, start } from './support/process.ts';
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
/** tap modifies the options of a test, so each needs its own. */
const options = () => ({ skip, timeout: 1_200_000 });

const SITES: Record<string, SiteOptions> = {
  'behind NAT': {},
  'with VXLAN on the fibre': { isRouted: true },
  'metered, with the native driver': {
    driver: 'native',
    nodes: { shop: [...UPLINK_FLAGS, '--link-profile', 'wan'] },
  },
  'over IPv6, with the portable driver': { ipv6: true, driver: 'portable' },
};

for (const [name, plan] of Object.entries(SITES))
  t.test(`each cut of each uplink, ${name}`, options(), async (t) => {
    const site = await DualUplinkSite.build(t, plan);
    await site.formSwarm();
    await site.untilOn('eth0');
    const traffic = await startUplinkTraffic(t, site);
    for (const how of CUTS)
      for (const [uplink, other] of [
        ['eth0', 'wwan0'],
        ['wwan0', 'eth0'],
      ] as const) {
        const repair = await site.cut(uplink, how);
        await traffic.deploy();
        await site.untilOn(other);
        await traffic.untilFlowing();
        t.equal(traffic.countMqttSessions(), 2, `${how} on ${uplink}`);
        await repair();
      }
  });

t.test('a node joins while its fibre is dead', options(), async (t) => {
  const site = await DualUplinkSite.build(t);
  await site.startAgent('shop');
  const refused = {
    ListenAddr: '0.0.0.0',
    RemoteAddrs: [site.lab.address('cloud')],
    JoinToken: 'x',
  };
  await t.rejects(site.lab.call('shop', 'POST', '/swarm/join', refused), /token/);
  t.equal(await site.lab.on('shop', 'sysctl', '-n', 'net.ipv4.conf.wwan0.rp_filter'), '1');
  const repair = await site.cut('eth0', 'silent drop');
  await site.formSwarm();
  const traffic = await startUplinkTraffic(t, site);
  await repair();
  await site.untilOn('eth0');
  await traffic.deploy();
  t.equal(traffic.countMqttSessions(), 2);
});

t.test('a node fails over where UDP is blocked', options(), async (t) => {
  const site = await DualUplinkSite.build(t);
  for (const router of ['fibre', 'lte'])
    await site.lab.nft(
      router,
      'table ip closed { chain through { type filter hook forward priority 0; ip protocol udp drop; }; }',
    );
  await site.formSwarm();
  await site.untilOn('eth0');
  const traffic = await startUplinkTraffic(t, site);
  const repair = await site.cut('eth0', 'silent drop');
  await traffic.deploy();
  await traffic.untilFlowing();
  await repair();
  await site.untilOn('eth0');
  t.equal(traffic.countMqttSessions(), 2);
});

t.test('a captive portal does not pass for a manager', options(), async (t) => {
  const site = await DualUplinkSite.build(t);
  const { lab } = site;
  await lab.drop('lte', 'forward', 'ip protocol udp');
  await lab.drop('fibre', 'forward', 'iifname lan');
  start(t, lab.argvOn('fibre', ['busybox', 'httpd', '-f', '-p', '8080', '-h', t.testdir()]));
  await lab.nft(
    'fibre',
    'table ip portal { chain in { type nat hook prerouting priority -110; iifname lan ip protocol tcp redirect to :8080; }; }',
  );
  const manager = `http://${lab.address('cloud')}:2377/`;
  await until('the portal responds', 30_000, async () =>
    /404/.test(
      (await run(lab.argvOn('shop', ['busybox', 'wget', '-Y', 'off', '-O-', manager]))).stderr,
    ),
  );
  await site.formSwarm();
  await site.untilOn('wwan0');
  await lab.lab.stopAgent('shop');
  await site.startAgent('shop');
  await site.untilOn('wwan0');
  await lab.untilReady();
  t.match(await site.uplinks(), [{ name: 'eth0', state: 'failed' }]);
});

t.test('an uplink that loses only TCP or UDP is found', options(), async (t) => {
  const site = await DualUplinkSite.build(t);
  const { lab } = site;
  await site.formSwarm();
  await site.untilOn('eth0');
  const doctor = async () => (await lab.shoal('cloud', 'doctor')).stdout;
  for (const [protocol, text] of [
    ['udp', 'gets no replies'],
    ['tcp', 'carries no TCP'],
  ]) {
    await lab.drop('lte', 'forward', `ip protocol ${protocol}`);
    t.match(await doctor(), `wwan0 of shop ${text}`);
    await lab.allow('lte');
    t.notMatch(await doctor(), 'wwan0');
  }
  const traffic = await startUplinkTraffic(t, site);
  await lab.drop('fibre', 'forward', 'ip protocol tcp');
  await traffic.deploy();
  t.match(await site.uplinks(), [{ cause: 'no_tcp' }, { isActive: true }]);
  await lab.allow('fibre');
  await site.untilOn('eth0');
});

t.test('the example', { ...options(), skip: skip || skipUnless('engine') }, async (t) => {
  const example = join(packageRoot(), 'examples/dual-uplink');
  const site = await DualUplinkSite.build(t, {
    nodes: { shop: ['--config', join(example, 'agent.json')] },
  });
  const { lab } = site;
  for (const node of ['cloud', 'shop']) {
    const engine = new TestEngine({ netns: lab.netnsPathOf(node) });
    t.teardown(() => engine.remove());
    await engine.start();
    importImage([engine.socket], 'eclipse-mosquitto:2.0', {
      programs: ['mosquitto', 'mosquitto_pub', 'mosquitto_sub'],
    });
    await site.startAgent(node, '--engine-socket', engine.socket);
  }
  await site.formSwarm();
  const shoal = (line: string) => lab.on('cloud', ...shoalArgv, ...line.split(' '));
  const receive = () =>
    shoal('service exec sales_broker mosquitto_sub -h 127.0.0.1 -t sales -C 3 -W 60');
  await shoal('node update --label-add site=shop shop');
  await shoal(`stack deploy --wait --resolve-image never -c ${example}/compose.yml sales`);
  await receive();
  await shoal('fault add uplink-down eth0 shop --for 5m');
  await until('status shows the backup', 60_000, async () =>
    (await lab.shoal('cloud', 'status', '--all')).stdout.includes('backup uplink wwan0'),
  );
  await receive();
  const { stdout, stderr } = await lab.shoal('cloud', 'service', 'logs', 'sales_broker');
  t.equal((stdout + stderr).match(/ as till /g)?.length, 1, 'the till has connected only once');
});
