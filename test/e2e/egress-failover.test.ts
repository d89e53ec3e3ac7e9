import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import type { ProblemList } from '../../src/health/problems/index.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { findLines } from '../support/remedies.ts';
import { until } from '../support/until.ts';
import { DualUplinkSite, UPLINK_FLAGS } from './support/dual-uplink.ts';
import { driver, scratch, shoalArgv } from './support/lab.ts';
import { serveNames } from './support/name-server.ts';
import { run } from './support/process.ts';
import { ask, serve, untilReply, WAIT_MS } from './support/route-lab.ts';

const skip = skipUnless('lab', 'nft', 'dig');
const PARTNER = '203.0.113.254';
const [BY_FIBRE, BY_LTE] = ['partner 203.0.113.101', 'partner 203.0.113.102'];
/** Each name server replies with its own value, which shows who has resolved a name. */
const ANSWERS = {
  stub: '192.0.2.1',
  carrier: '192.0.2.2',
  modem: '192.0.2.3',
  cloud: '192.0.2.4',
  site: '192.0.2.5',
  apn: '192.0.2.6',
};
/** Private servers: one in another VLAN of the site, and one that only the modem reaches. */
const [SITE_DNS, APN_DNS] = ['192.168.2.12', '10.177.0.34'];
/** Gives an agent its own /etc/resolv.conf, and its own files of systemd-resolved. */
const MOUNTS = `mount --bind "$0/stub.conf" /etc/resolv.conf; mkdir -p /run/systemd; mount -t tmpfs tmpfs /run/systemd
  ln -s "$0" /run/systemd/resolve; exec "$@"`;

async function resolve(netns: string, name = 'pay.example.com', server = '127.0.0.11') {
  const dig = ['dig', '+short', '+tries=1', '+time=5', `@${server}`, name];
  const { code, stdout } = await run(['nsenter', `--net=${netns}`, ...dig]);
  return code === 0 ? stdout.trim() : '';
}

const untilResolved = (netns: string, by: keyof typeof ANSWERS, name?: string) =>
  until(`${by} resolves`, WAIT_MS, async () => (await resolve(netns, name)) === ANSWERS[by]);

t.test('a till reaches its provider during an outage', { skip, timeout: 900_000 }, async (t) => {
  const site = await DualUplinkSite.build(t);
  const { lab } = site;
  const shoal = (...args: string[]) => lab.on('cloud', ...shoalArgv, ...args);
  const dirs = { cloud: scratch(t), shop: scratch(t) };
  const setLinkServers = (...servers: string[]) =>
    writeFileSync(
      join(dirs.shop, 'resolv.conf'),
      servers.map((one) => `nameserver ${one}\n`).join(''),
    );
  const startAgent = (node: keyof typeof dirs) => {
    writeFileSync(join(dirs[node], 'stub.conf'), 'nameserver 127.0.0.53\n');
    const unshare = ['unshare', '--mount', '--propagation', 'slave', 'sh', '-ec', MOUNTS];
    const command = [...unshare, dirs[node], ...shoalArgv];
    const extraFlags = node === 'shop' ? UPLINK_FLAGS : [];
    return lab.lab.startAgent(node, { driver, command, extraFlags });
  };
  const addTask = async (name: string, node: string, ...flags: string[]) => {
    const placement = ['--constraint', `node.hostname==${node}`];
    await shoal(
      'service',
      'create',
      '-d',
      '--name',
      name,
      ...placement,
      ...flags,
      'host',
      'sleep',
      '3600',
    );
    return until(`${name} has started`, WAIT_MS, async () => {
      const filters = encodeURIComponent(JSON.stringify({ service: [name] }));
      const [task] = (await lab.call('cloud', 'GET', `/tasks?filters=${filters}`)) as {
        Status: { State: string; ContainerStatus?: { PID: number } };
      }[];
      return task?.Status.State === 'running' && `/proc/${task.Status.ContainerStatus?.PID}/ns/net`;
    });
  };
  let isFibreUp = true;
  serveNames(t, lab.netnsPathOf('shop'), '127.0.0.53', (name) =>
    isFibreUp || name === 'printer.lan' ? ANSWERS.stub : undefined,
  );
  serveNames(t, lab.netnsPathOf('cloud'), '127.0.0.53', () => ANSWERS.cloud);
  serveNames(t, lab.netnsPathOf('backbone'), PARTNER, () => ANSWERS.carrier);
  let hasModemDns = true;
  serveNames(t, lab.netnsPathOf('lte'), '100.64.0.254', () =>
    hasModemDns ? ANSWERS.modem : undefined,
  );
  await lab.ip('fibre', `address add ${SITE_DNS} dev lo`);
  await lab.ip('lte', `address add ${APN_DNS} dev lo`);
  serveNames(t, lab.netnsPathOf('fibre'), SITE_DNS, (name) =>
    name.endsWith('.com') ? undefined : ANSWERS.site,
  );
  serveNames(t, lab.netnsPathOf('lte'), APN_DNS, () => ANSWERS.apn);
  serve(t, lab.netnsPathOf('backbone'), 'partner', [PARTNER]);
  serve(t, lab.netnsPathOf('fibre'), 'router', ['192.168.1.254', SITE_DNS]);
  for (const host of ['cloud', 'shop']) await lab.ip(host, 'link set lo up');
  setLinkServers('192.168.1.254', PARTNER);
  await Promise.all([startAgent('cloud'), startAgent('shop')]);
  await lab.init();
  await lab.join('shop');
  await lab.untilReady();
  await site.untilOn('eth0');
  await lab.createNetwork('app');
  await lab.createNetwork('exit', { Labels: { 'shoal.routes': '0.0.0.0/0 via cloud' } });
  await lab.createNetwork('lan', { Labels: { 'shoal.routes': '198.51.100.0/24 via cloud' } });
  const label = ['--label', 'shoal.egress=failover'];
  const till = await addTask('till', 'shop', '--network', 'app', ...label);
  const other = await addTask('other', 'shop', '--network', 'app');
  const routed = await addTask('routed', 'shop', '--network', 'exit');
  const inCloud = await addTask('in-cloud', 'cloud', '--network', 'lan', ...label);
  await t.rejects(
    shoal('service', 'update', '--label-add', 'shoal.egress=lte', 'till'),
    /host or failover/,
  );

  await untilReply(till, PARTNER, BY_FIBRE);
  await untilResolved(routed, 'stub');
  await untilReply(inCloud, PARTNER, 'partner 203.0.113.1');
  await untilResolved(inCloud, 'cloud');
  const gateway = await until('the route exists', WAIT_MS, async () => {
    const { stdout } = await run([
      'nsenter',
      `--net=${inCloud}`,
      'ip',
      'route',
      'show',
      '198.51.100.0/24',
    ]);
    return /via (\S+)/.exec(stdout)?.[1];
  });
  t.equal(await resolve(inCloud, undefined, gateway), '', 'only a default route has a resolver');

  await Promise.all(['cloud', 'shop'].map((node) => lab.lab.stopAgent(node, 'SIGKILL')));
  const repair = await site.cut('eth0', 'silent drop');
  isFibreUp = false;
  await untilReply(till, PARTNER, BY_LTE);
  await untilResolved(till, 'carrier');
  await untilResolved(routed, 'cloud');
  t.pass('connections and names move without any agent');
  await untilResolved(till, 'stub', 'printer.lan');
  t.equal(await ask(till, '192.168.1.254'), 'router 192.168.1.1', 'the LAN stays');
  t.equal(await ask(other, PARTNER, { timeoutMs: 1000 }), 'silent', 'other services stay');
  t.equal(await resolve(other), '', 'and so do their queries');
  setLinkServers('192.168.1.254');
  await untilResolved(till, 'modem');

  const setHostServers = (...servers: string[]) =>
    writeFileSync(
      join(dirs.shop, 'stub.conf'),
      servers.map((one) => `nameserver ${one}\n`).join(''),
    );
  setHostServers(APN_DNS, SITE_DNS);
  await untilResolved(till, 'site', 'plc.corp');
  await lab.nft(
    'shop',
    `table ip count { chain out { type filter hook postrouting priority 200; oifname wwan0 ip daddr ${SITE_DNS} counter; }; }`,
  );
  t.equal(await ask(till, SITE_DNS), 'router 192.168.1.1', 'another VLAN stays');
  hasModemDns = false;
  await untilResolved(till, 'apn');
  hasModemDns = true;
  t.match(
    await lab.on('shop', 'nft', 'list table ip count'),
    'packets 0 ',
    'nothing for the site takes the modem',
  );

  await Promise.all([startAgent('cloud'), startAgent('shop')]);
  const alone = await addTask('alone', 'shop', ...label);
  t.equal(await ask(alone, PARTNER), BY_LTE, 'a task that starts during the outage');
  await untilResolved(alone, 'modem');
  const problems = await until('the failures of the others are reported', WAIT_MS, async () => {
    const uses = [till, other, other].flatMap((one) => [
      ask(one, PARTNER, { timeoutMs: 1000 }),
      resolve(one),
    ]);
    await Promise.all(uses);
    const list = (await lab.call('cloud', 'GET', '/shoal/v1/problems')) as ProblemList;
    const text = JSON.stringify(list.problems);
    return (
      /tasks without failover on shop fail/.test(text) && /cannot resolve most/.test(text) && text
    );
  });
  t.notMatch(problems, /from tasks on shop fail|via wwan0/, 'the till is not among them');
  t.match(problems, 'only services with the label shoal.egress=failover ask');
  const doctor = await run(lab.lab.commandIn('cloud', [...shoalArgv, 'doctor']), {
    env: lab.lab.envOf('cloud'),
    timeoutMs: WAIT_MS,
  });
  t.notMatch(doctor.stdout, 'rules for forwarding', 'the doctor does not blame the firewall');

  const findLeft = (list: ProblemList['problems']) =>
    list.find(({ summary }) => summary.includes('tasks without failover'));
  const [line = ''] = findLines(findLeft(JSON.parse(problems))?.remedy ?? '');
  await shoal(...line.replace('SERVICE', 'other').split(' ').slice(1));
  await untilReply(other, PARTNER, BY_LTE);
  await until('the remedy ends the problem', { timeoutMs: WAIT_MS, pollMs: 1000 }, async () => {
    await ask(other, PARTNER);
    const list = (await lab.call('cloud', 'GET', '/shoal/v1/problems')) as ProblemList;
    return findLeft(list.problems) === undefined;
  });
  await shoal('service', 'update', '-d', '--label-rm', 'shoal.egress', 'other');
  await untilReply(other, PARTNER, 'silent');
  t.pass('the label applies to running tasks');

  await repair();
  isFibreUp = true;
  await site.untilOn('eth0');
  await untilReply(till, PARTNER, BY_FIBRE);
  await untilResolved(till, 'stub');
  await site.cut('eth0', 'carrier loss');
  await untilReply(till, PARTNER, BY_LTE);
  t.match(
    await lab.on('shop', 'ip', 'route', 'get', PARTNER),
    'dev eth0',
    "the host's route stays",
  );
  await lab.call('shop', 'POST', '/swarm/leave');
  t.notMatch(await lab.on('shop', 'sh', '-c', 'ip rule; ip route show table all'), /9476|shoal/);
});
