import { createSocket } from 'node:dgram';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import dns from 'dns-packet';
import t from 'tap';
import { openTcpListenerInNetns, openUdpInNetns } from '../../src/dataplane/io/index.ts';
import { TestEngine } from '../support/engine.ts';
import { TEST_IMAGE } from '../support/image.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { scratch, shoalArgv } from './support/lab.ts';
import { must, run, start } from './support/process.ts';

const skip = skipUnless('engine');
const TIMEOUT_MS = 60_000;

/** Prints what a program finds out about its names and network; `/etc/hosts` as pairs of address and name. */
const PROBE = `
  hostname; hostname -f; hostname -i; cat /etc/hostname; echo $HOSTNAME
  awk '{ for (i = 2; i <= NF; i++) print $i, $1 }' /etc/hosts
  grep -m1 ^nameserver /etc/resolv.conf; grep -E '^(search|options)' /etc/resolv.conf
  touch /etc/hosts /etc/resolv.conf && echo writable
  cd /proc/sys/net; grep . ipv4/ping_group_range ipv4/ip_unprivileged_port_start core/somaxconn
  ip route | grep -c ^default`;

const PROBE_OPTIONS = `
  ping -c1 -W10 gateway >/dev/null && echo gateway responds
  nslookup -type=a only.here.test 127.0.0.11 | grep -o 192.0.2.77
  # A query for the name "x.y" over TCP, and the address at the end of its answer.
  (echo 0015000101000001000000000000017801790000010001 | xxd -r -p; until [ -s /answer ]; do sleep 0.1; done) |
    nc 127.0.0.11 53 >/answer
  tail -c4 /answer | xxd -p`;

/** The server of `--dns`. It listens on the container's own loopback, which the host cannot reach. */
function serveNames(netns: string): () => void {
  const answerTo = ({ id, questions = [] }: dns.Packet): dns.Packet => ({
    id,
    type: 'response',
    flags: dns.RECURSION_AVAILABLE,
    questions,
    answers: questions.map(({ name }) => ({ type: 'A', name, data: '192.0.2.77' })),
  });
  const udp = createSocket('udp4', (query, from) => {
    udp.send(dns.encode(answerTo(dns.decode(query))), from.port, from.address);
  });
  udp.bind({ fd: openUdpInNetns(netns, '127.0.0.5', 53) });
  const tcp = createServer((socket) => {
    socket.on('error', () => undefined);
    socket.once('data', (query: Buffer) =>
      socket.end(dns.streamEncode(answerTo(dns.streamDecode(query)))),
    );
  }).listen({ fd: openTcpListenerInNetns(netns, '127.0.0.5', 53) });
  return () => {
    udp.close();
    tcp.close();
  };
}

t.test(
  "containers on overlays see what those on the engine's networks see",
  { skip },
  async (t) => {
    const engine = await TestEngine.up(t);
    const dir = scratch(t);
    const socket = join(dir, 'shoal.sock');
    start(
      t,
      [
        ...['nsenter', `--net=/proc/${engine.pid}/ns/net`, ...shoalArgv, 'agent'],
        ...['--data-dir', join(dir, 'data'), '--socket', socket, '--engine-socket', engine.socket],
      ],
      { env: { DOCKER_SERVICE_PREFER_OFFLINE_IMAGE: '1' } },
    );
    const argv = (command: string) => ['docker', '-H', `unix://${socket}`, ...command.split(/\s+/)];
    const docker = async (command: string, ...more: string[]) =>
      (await must([...argv(command), ...more], { timeoutMs: TIMEOUT_MS })).trim();
    await until(
      'the agent responds',
      TIMEOUT_MS,
      async () => (await run(argv('version'))).code === 0,
    );
    await docker('swarm init --advertise-addr 127.0.0.1');
    await docker('network create -d overlay --attachable mesh');
    await docker('network create own');

    async function viewOf(id: string, network: string, probe: string) {
      const [{ Id, State, Config, HostConfig, NetworkSettings }] = JSON.parse(
        await docker('inspect', id),
      );
      const fields = ['Dns', 'DnsSearch', 'DnsOptions', 'ExtraHosts'].map(
        (name) => `${name}: ${[...(HostConfig[name] ?? [])].sort()}`,
      );
      const close = serveNames(`/proc/${State.Pid}/ns/net`);
      const output = await docker(`exec ${id} sh -c`, probe).finally(close);
      return [Config.Hostname, ...fields, JSON.stringify(HostConfig.Sysctls ?? {}), output]
        .join('\n')
        .replaceAll(NetworkSettings.Networks[network].IPAddress, 'ADDRESS')
        .replaceAll(Id.slice(0, 12), 'ID')
        .split('\n')
        .sort();
    }

    /** @returns The view of the container on the engine's own network. */
    async function compare(name: string, options: string, probe: string) {
      const ofService = options.replaceAll('--add-host', '--host');
      await docker(
        `service create -d --no-resolve-image --name ${name} --network mesh -p 80 ${ofService} ${TEST_IMAGE}`,
      );
      const containerOn = async (network: string) =>
        viewOf(
          await docker(`run -d --network ${network} ${options} ${TEST_IMAGE}`),
          network,
          probe,
        );
      const wanted = await containerOn('own');
      t.strictSame(await containerOn('mesh'), wanted, `${name}: docker run`);
      const task = await until(
        'the task runs',
        TIMEOUT_MS,
        async () => (await docker(`ps -qf name=${name}.1`)) || undefined,
      );
      t.strictSame(await viewOf(task, 'mesh', probe), wanted, `${name}: task`);
      return wanted;
    }

    // Without any option, the engine would add those of this host's resolv.conf.
    t.ok((await compare('plain', '--dns-option timeout:3', PROBE)).includes('ID ADDRESS'));
    const options = `--hostname web.example.test --dns 127.0.0.5 --dns-search example.test --dns-option ndots:2
    --add-host db:192.0.2.9 --add-host gateway:host-gateway --sysctl net.core.somaxconn=777`;
    const seen = await compare('options', options, PROBE + PROBE_OPTIONS);
    for (const line of [
      'web ADDRESS',
      'gateway responds',
      '192.0.2.77',
      'c000024d',
      'core/somaxconn:777',
    ])
      t.ok(seen.includes(line), line);

    await docker('network create -d overlay --attachable second');
    const twice = await docker(`create --network mesh ${TEST_IMAGE}`);
    await docker(`network connect second ${twice}`);
    await docker(`start ${twice}`);
    t.match(
      await docker(`exec ${twice} ip route`),
      /^default via \S+ dev eth2 /m,
      'the link to the outside follows the overlays',
    );
    const late = await docker(
      `run -d --dns-option timeout:3 --dns-search example.test ${TEST_IMAGE}`,
    );
    await docker(`network connect mesh ${late}`);
    t.equal(
      await docker(`exec ${late} cat /etc/resolv.conf`),
      'nameserver 127.0.0.12\nsearch example.test\noptions timeout:3 ndots:0',
      'a container that is connected later keeps its search domains and options',
    );

    await docker('network create -d overlay --attachable --ipv6 six');
    await docker(`service create -d --no-resolve-image --name far --network six ${TEST_IMAGE}`);
    await until('a task runs on IPv6', TIMEOUT_MS, async () =>
      /Running \d/.test(await docker('service ps far')),
    );
    await docker('network create project');
    await docker(`run -d --name near --network project ${TEST_IMAGE}`);
    const reaches = async (from: string, to: string) =>
      t.match(
        await docker(`exec ${from} ping -c1 -W10 ${to}`),
        /bytes from/,
        `${from} reaches ${to}`,
      );
    for (const [first, second] of [
      ['six', 'project'],
      ['project', 'six'],
    ]) {
      const name = `${first}-first`;
      await docker(
        `run -d --name ${name} --network ${first} --dns-search . --dns-option ndots:2 ${TEST_IMAGE}`,
      );
      await docker(`network connect ${second} ${name}`);
      for (const isRestarted of [false, true]) {
        if (isRestarted) await docker(`restart -t0 ${name}`);
        await reaches(name, '-6 tasks.far');
        await reaches(name, 'near');
        await reaches('near', name);
      }
      t.equal(await docker('inspect -f {{.Mounts}}', name), '[]', 'the name files are hidden');
    }
    const members = (await docker('ps -f network=project --format {{.Names}}')).split('\n').sort();
    t.strictSame(members, ['near', 'project-first', 'six-first']);
    await docker('rm -f', ...members);
    t.equal(await docker('network rm project'), 'project', 'no sandbox outlives its container');

    const mine = join(dir, 'resolv.conf');
    writeFileSync(mine, '# mine');
    for (const network of ['second', 'own']) {
      const id = await docker(
        `run -d --network ${network} -v ${mine}:/etc/resolv.conf ${TEST_IMAGE}`,
      );
      await docker(`network connect mesh ${id}`);
      t.match(await docker(`exec ${id} cat /etc/resolv.conf`), /^# mine/, "a user's mount stays");
    }
  },
);
