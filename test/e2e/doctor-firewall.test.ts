import { createSocket } from 'node:dgram';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import dns from 'dns-packet';
import t from 'tap';
import { MEMORY_FLAGS } from '../../src/base/io/memory-settings.ts';
import { openUdpInNetns } from '../../src/dataplane/io/index.ts';
import { netnsPath } from '../../src/lab/tools.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { commandsOf, differences, findingsOf } from './support/diagnose.ts';
import { scratch, shoalArgv } from './support/lab.ts';
import { EVENT_TIMEOUT_MS, must } from './support/process.ts';
import { Topology } from './support/topology.ts';

const skip = skipUnless(
  'lab',
  'nft',
  'iptables',
  'python3',
  'docker',
  'prlimit',
  'setpriv',
  'getent',
);
const FEW_FILES = /^warning descriptor_limit a: .* only 1024 files.* => raise its hard limit/;

/** Opens connections, keeps them open, and then needs an answer on each. */
const CLIENTS = `
import socket
clients = [socket.create_connection(('127.0.0.1', 8080), 20) for _ in range(100)]
for client in clients: client.send(b'x')
print(sum(client.recv(1) == b'x' for client in clients))`;
const ECHO = `
import socket, threading
server = socket.create_server(('', 80), backlog=256)
while True: threading.Thread(target=lambda one: (one.send(one.recv(1)), one.close()), args=server.accept()[:1]).start()`;

t.test('one node with few files, a stub resolver and a firewall', { skip }, async (t) => {
  const lab = await Topology.build(t, { nodes: ['a'] });
  const resolvConf = join(scratch(t), 'resolv.conf');
  writeFileSync(resolvConf, 'nameserver 127.0.0.53\n');
  const command = [
    ...'prlimit --nofile=1024:1024 setpriv --bounding-set -sys_resource'.split(' '),
    ...['unshare', '--mount', '--propagation', 'slave', 'sh', '-c'],
    ...['mount --bind "$0" /etc/resolv.conf && exec "$@"', resolvConf],
    ...[process.execPath, ...MEMORY_FLAGS, ...shoalArgv.slice(1)],
  ];
  await lab.startAgents({ command });
  await lab.init();
  const stub = createSocket('udp4', (query, { port, address }) => {
    const { id, questions = [] } = dns.decode(query);
    const answers = questions.flatMap(({ name, type }) =>
      type === 'A' ? { type, name, data: '192.0.2.77' } : [],
    );
    const flags = dns.RECURSION_AVAILABLE;
    stub.send(dns.encode({ id, type: 'response', flags, questions, answers }), port, address);
  });
  stub.bind({ fd: openUdpInNetns(netnsPath(lab.lab.node('a').netns), '127.0.0.53', 53) });
  t.teardown(() => void stub.close());
  const create = (flags: string, ...argv: string[]) =>
    lab.dockerMust('a', ...`service create -d ${flags} --user root host`.split(' '), ...argv);
  await create('--name web -p 8080:80', 'python3', '-c', ECHO);
  const resolve = 'while sleep 0.3; do getent ahostsv4 outside.test | head -1; done';
  await create('--name bare --stop-signal KILL', 'sh', '-c', resolve);
  const onHost = (script: string) => must(lab.argvOn('a', ['sh', '-ec', script]));
  const answers = async () =>
    (await lab.dockerMust('a', 'service', 'logs', 'bare')).split('192.0.2.77').length - 1;
  const doctor = async () => findingsOf(await lab.shoal('a', 'doctor', '--json'));

  await t.test('a task without a network resolves names', async () => {
    await until('the task has an answer', EVENT_TIMEOUT_MS, async () => (await answers()) > 0);
  });

  await t.test('the proxy serves many clients, and the log names the limit', async (t) => {
    await until('the port has a task', EVENT_TIMEOUT_MS, async () =>
      /"readyTasks": ?1/.test((await lab.shoal('a', 'top', 'services', '--json')).stdout),
    );
    t.equal((await must(lab.argvOn('a', ['python3', '-c', CLIENTS]))).trim(), '100');
    const log = readFileSync(lab.lab.node('a').logFile, 'utf8');
    t.strictSame(log.match(/file descriptor limit [\w ]+/g), ['file descriptor limit is low']);
  });

  await t.test('doctor names each chain that drops, and its rules cure that', async (t) => {
    await onHost(`
      nft 'table ip office { chain through { type filter hook forward priority 0; policy drop; }; }'
      iptables -A OUTPUT -o lo -j ACCEPT; iptables -P OUTPUT DROP; iptables -A OUTPUT -o eth0 -j ACCEPT
      iptables -N DOCKER-USER; iptables -A DOCKER-USER -i eth0 -j DROP`);
    const found = await doctor();
    const expected = [
      /^warning no_egress a: .* to 203.0.113.254 do not leave .* in chain through of table ip office => run 'nft add rule/,
      /^failure published_port_unserved a: .*8080\/tcp \(published by web\).* in chain OUTPUT of table filter \(iptables\) => run 'iptables -. OUTPUT -o shoal-ingress/,
      /^warning docker_user a: .*8080\/tcp \(web\).* => run 'iptables -I INPUT/,
    ];
    t.strictSame(differences(found, [FEW_FILES, ...expected]), []);
    for (const line of found)
      if (expected.some((pattern) => pattern.test(line))) await onHost(commandsOf(line));
    t.strictSame(differences(await doctor(), [FEW_FILES]), []);
    t.notMatch(await onHost('nft list tables'), 'shoal_trace');
  });

  await t.test('the next agent keeps the resolver, and examines adopted tasks', async (t) => {
    await lab.lab.stopAgent('a');
    await lab.startAgents({ command });
    await onHost(`nft insert rule ip office through ct state established drop`);
    const lost = /^warning no_egress a: .* get replies .* in chain through .* 'nft insert rule/;
    await until('doctor finds the lost answers', 3 * EVENT_TIMEOUT_MS, async () =>
      (await doctor()).some((line) => lost.test(line)),
    );
    const before = await answers();
    await until('answers go on', EVENT_TIMEOUT_MS, async () => (await answers()) > before + 1);
    await lab.dockerMust('a', 'service', 'rm', 'bare');
    await until('the resolver is closed', EVENT_TIMEOUT_MS, async () => {
      const { names } = (await lab.status('a')) as unknown as { names: { servers: number } };
      return names.servers === 1;
    });
    t.pass();
  });
});
