import { createSocket } from 'node:dgram';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { openUdpInNetns } from '../../src/dataplane/io/index.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { scratch, shoalArgv } from './support/lab.ts';
import { Netns } from './support/netns.ts';
import { Topology } from './support/topology.ts';

const skip = skipUnless('lab', 'nft', 'nginx', 'curl', 'docker', 'python3');
const TIMEOUT_MS = 120_000;
const PEERS = ['198.51.100.2', '2001:db8:7::2'];

/** Streams `NAME PORT SENDER` from two ports to both peers. SENDER is the source of the last reply. */
const PBX = `
from socket import *
import os, select, time
streams = {}
for peer in ${JSON.stringify(PEERS)}:
    for port in (5000, 5001):
        s = socket(AF_INET6 if ':' in peer else AF_INET, SOCK_DGRAM)
        if ':' in peer: s.setsockopt(IPPROTO_IPV6, IPV6_V6ONLY, 1)
        s.bind(('', port))
        streams[s] = [peer, port, '-']
while True:
    for s, (peer, port, sender) in streams.items():
        s.sendto(f"{os.environ['NAME']} {port} {sender}".encode(), (peer, 4000))
    time.sleep(0.3)
    for s in select.select(list(streams), [], [], 0)[0]:
        streams[s][2] = '%s#%d' % s.recvfrom(99)[1][:2]
`;

t.test('stable addresses', { skip, timeout: 900_000 }, async (t) => {
  const lab = await Topology.build(t, { nodes: ['a'] });
  const phone = await Netns.make(t);
  await lab.ip(
    'a',
    `link add wan-0 index 700 up type veth peer eth0 netns ${phone.path}`,
    'address add 198.51.100.1/24 dev wan-0',
    'address add 2001:db8:7::1/64 dev wan-0 nodad',
  );
  await phone.must([
    'sh',
    '-ec',
    `ip link set eth0 up; ip address add ${PEERS[0]}/24 dev eth0; ip address add ${PEERS[1]}/64 dev eth0 nodad`,
  ]);
  await lab.startAgents();
  await lab.init();
  const service = (...args: string[]) => lab.dockerMust('a', 'service', ...args);

  await t.test('a UDP server that sends first keeps its published ports', async (t) => {
    /** The datagrams so far, each followed by its source port. */
    const seen = new Set<string>();
    for (const address of PEERS) {
      const socket = createSocket(address.includes(':') ? 'udp6' : 'udp4');
      socket.bind({ fd: openUdpInNetns(phone.path, address, 4000) });
      t.teardown(() => void socket.close());
      socket.on('message', (text, from) => {
        seen.add(`${text} ${from.port}`);
        socket.send('reply', from.port, from.address);
      });
    }
    const linesOf = (name: string) => [...seen].filter((line) => line.startsWith(`${name} `));
    const wait = { timeoutMs: TIMEOUT_MS, explain: () => [...seen].join(', ') };
    const untilAnswered = (name: string, first: number) =>
      until(`${name} gets replies on its ports`, wait, () =>
        PEERS.every((peer) =>
          [0, 1].every((n) => seen.has(`${name} ${5000 + n} ${peer}#4000 ${first + n}`)),
        ),
      );
    const hostPorts = [0, 1].map(
      (n) => `--publish=mode=host,protocol=udp,published=${8000 + n},target=${5000 + n}`,
    );
    const cases = [
      ['kernel', 6000, ['--publish=6000-6001:5000-5001/udp']],
      ['proxy', 7000, ['--publish=7000-7001:5000-5001/udp', '--label=shoal.rate=1000/s']],
      ['host', 8000, hostPorts],
    ] as const;
    await Promise.all(
      cases.map(async ([name, first, flags]) => {
        const common = [
          '-d',
          '--no-resolve-image',
          '--user=nobody',
          `--name=${name}`,
          `--env=NAME=${name}`,
        ];
        await service('create', ...common, ...flags, '--user=root', 'host', 'python3', '-c', PBX);
        await untilAnswered(name, first);
        await service('update', '-d', '--update-order=stop-first', `--env-add=NAME=${name}2`, name);
        await untilAnswered(`${name}2`, first);
        const isStray = (line: string) => ![first, first + 1].includes(Number(line.split(' ')[3]));
        const strays = [name, `${name}2`].flatMap(linesOf).filter(isStray);
        t.strictSame(strays, [], `${name}: no datagram has another port`);
      }),
    );
    t.notMatch(
      await lab.nft('a', 'list set ip shoal_ports knocked'),
      /elements/,
      'no reply counts as blocked',
    );

    await lab.lab.stopAgent('a', 'SIGKILL');
    await lab.lab.startAgent('a');
    seen.clear();
    for (const [name, first] of cases) await untilAnswered(`${name}2`, first);
    await lab.untilReady();
    await service('update', '-d', '--update-order=start-first', '--env-add=NAME=kernel3', 'kernel');
    await untilAnswered('kernel3', 6000);
    await service('scale', '-d', 'proxy=2');
    await service('rm', 'kernel', 'host');
    await until(
      'no task owns a port',
      TIMEOUT_MS,
      async () => !(await lab.nft('a', 'list tables')).includes('shoal_udp'),
    );
    await service('rm', 'proxy');
  });

  await t.test('nginx reaches a stack that was removed and deployed again', async (t) => {
    const dir = scratch(t);
    const Config = [{ Subnet: '10.77.0.0/24' }, { Subnet: 'fd77::/64' }];
    await lab.createNetwork('front', { EnableIPv6: true, IPAM: { Config } });
    const { netns } = await lab.addEndpoint(t, 'a', 'front', { name: 'client' });
    const deploy = (version: string) => {
      const server = (name: string) => ({
        image: 'host',
        user: 'nobody',
        networks: { front: { ipv4_address: '192.0.2.1' } },
        command: [
          process.execPath,
          '-e',
          `http.createServer((_, r) => r.end('${name} ${version}')).listen(8080)`,
        ],
      });
      // These are the next free addresses, and `app` is created first.
      const labels = { 'shoal.vip': '10.77.0.3,fd77::3' };
      const services = {
        app: server('app'),
        fixed: { ...server('fixed'), depends_on: ['app'], deploy: { labels } },
      };
      const file = join(dir, 'compose.yaml');
      writeFileSync(file, JSON.stringify({ services, networks: { front: { external: true } } }));
      return lab.on('a', ...shoalArgv, 'stack', 'deploy', '--detach', '-c', file, 'shop');
    };
    const expect = async (version: string) => {
      for (const [host, name] of [
        ['10.77.0.200', 'app'],
        ['10.77.0.3', 'fixed'],
        ['[fd77::3]', 'fixed'],
      ]) {
        const curl = ['curl', '-sfg', '-m5', '--noproxy', '*', `http://${host}:8080/`];
        await until(
          `${host} serves ${name} ${version}`,
          TIMEOUT_MS,
          async () => (await netns.run(curl)).stdout === `${name} ${version}`,
        );
      }
    };
    await deploy('one');
    const paths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
      (kind) => `${kind}_temp_path ${dir};`,
    );
    const config = join(dir, 'nginx.conf');
    writeFileSync(
      config,
      `daemon off; master_process off; user root; pid ${dir}/pid; events {}
      http { access_log off; ${paths.join(' ')} server { listen 8080; location / { proxy_pass http://shop_app:8080; } } }`,
    );
    const flags = [
      '-d',
      '--no-resolve-image',
      '--name=nginx',
      '--user=root',
      '--network=front',
      '--label=shoal.vip=10.77.0.200',
    ];
    await service('create', ...flags, '--user=root', 'host', 'nginx', '-e', 'stderr', '-c', config);
    await expect('one');
    const tasks = await service('ps', '-q', 'nginx');
    await lab.dockerMust('a', 'stack', 'rm', 'shop');
    await deploy('two');
    await expect('two');
    t.equal(await service('ps', '-q', 'nginx'), tasks, 'nginx was not restarted');
  });
});
