import { createSocket } from 'node:dgram';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import dns from 'dns-packet';
import t from 'tap';
import { MEMORY_FLAGS } from '../../src/base/io/memory-settings.ts';
import { openUdpInNetns } from '../../src/dataplane/io/index.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { scratch, shoalArgv } from './support/lab.ts';
import { Netns } from './support/netns.ts';
import { EVENT_TIMEOUT_MS, must } from './support/process.ts';
import { Topology } from './support/topology.ts';

const skip = skipUnless('lab', 'nft', 'curl', 'docker', 'getent');

t.test('egress is compared with the host before any task exists', { skip }, async (t) => {
  const lab = await Topology.build(t, { nodes: ['a'] });
  const router = await Netns.make(t);
  const onHost = (script: string) => must(lab.argvOn('a', ['sh', '-ec', script]));
  const onRouter = (script: string) => router.must(['sh', '-ec', script]);
  await onHost(`ip link add wan-0 index 700 up type veth peer eth0 netns ${router.path}
    ip address add 2001:db8:7::2/64 dev wan-0 nodad; ip -4 route flush default; ip -6 route flush default`);
  await onRouter(`ip link set lo up; ip link set eth0 up
    ip address add 2001:db8:7::1/64 dev eth0 nodad; ip address add fe80::1/64 dev eth0 nodad`);
  const resolvConf = join(scratch(t), 'resolv.conf');
  writeFileSync(resolvConf, '');
  const command = [
    ...['unshare', '--mount', '--propagation', 'slave', 'sh', '-c'],
    ...['mount --bind "$0" /etc/resolv.conf && exec "$@"', resolvConf],
    ...[process.execPath, ...MEMORY_FLAGS, ...shoalArgv.slice(1)],
  ];
  await lab.startAgents({ command });
  await lab.init();
  const curl = ['curl', '-sS', '--unix-socket', lab.lab.node('a').socket, '--json', '{}'];
  const check = () => must([...curl, 'http://agent/shoal/v1/diagnose/egress']).then(JSON.parse);
  const drop = (hook: string, match: string) =>
    `nft 'table ip6 own { chain ${hook} { type filter hook ${hook} priority 0; ${match} drop; }; }'`;

  t.strictSame(await check(), [], 'a host without gateway and name server');
  await onHost('ip route add default via fe80::1 dev wan-0');
  writeFileSync(resolvConf, 'nameserver 2001:db8:7::1\n');
  t.strictSame(await check(), [], 'a healthy host');

  await onRouter(drop('input', 'tcp dport 53 ip6 hoplimit 63'));
  t.match(await check(), [{ cause: 'no_egress', text: /2001:db8:7::1 answers the host, but not/ }]);
  await onRouter(drop('input', 'tcp dport 53'));
  t.strictSame(await check(), [], 'a server that is silent for the host too');
  await onHost(drop('forward', ''));
  t.match((await lab.shoal('a', 'doctor')).stdout, /no egress: .* chain forward of table ip6 own/);
  await onHost(drop('output', 'tcp dport 53'));
  t.strictSame(await check(), [], 'a server that is closed to the host too');
  await until(
    'the scratch namespaces are gone',
    EVENT_TIMEOUT_MS,
    async () => (await onHost('ip link show master shoal-out')) === '',
  );

  const server = createSocket('udp6', (query, { port, address }) => {
    const { id, questions = [] } = dns.decode(query);
    const answers = questions.flatMap(({ name, type }) =>
      type === 'A' ? { type, name, data: '192.0.2.77' } : [],
    );
    const response = dns.encode({
      id,
      type: 'response',
      flags: dns.RECURSION_AVAILABLE,
      questions,
      answers,
    });
    server.send(response, port, address.replace(/%.*/, ''));
  });
  server.bind({ fd: openUdpInNetns(router.path, '::', 53) });
  t.teardown(() => void server.close());
  writeFileSync(resolvConf, 'nameserver fe80::1%700\n');
  const resolve = 'while sleep 0.3; do getent ahostsv4 outside.test; done';
  await lab.dockerMust(
    'a',
    ...'service create -d --name bare --user root host sh -c'.split(' '),
    resolve,
  );
  await until(
    'a task without a network uses a link-local name server',
    EVENT_TIMEOUT_MS,
    async () => (await lab.dockerMust('a', 'service', 'logs', 'bare')).includes('192.0.2.77'),
  );
});
