import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { driver, type Endpoint, scratch, shoalArgv, TestLab } from './support/lab.ts';
import { EVENT_TIMEOUT_MS, must } from './support/process.ts';

const FLOATING = ['10.9.0.200', 'fd09::200'] as const;

/** One VRRP instance for each family. Without `nopreempt` a backup on a busy machine could take the addresses back and forth. */
const keepalivedConf = (priority: number) =>
  FLOATING.map(
    (address, i) => `
      vrrp_instance floating${i} {
        state BACKUP
        nopreempt
        interface eth0
        virtual_router_id ${i + 1}
        priority ${priority}
        advert_int 0.2
        version 3
        virtual_ipaddress {
          ${address}/${i === 0 ? 24 : 64}
        }
      }`,
  ).join('\n');

/** Sends 40 multicast datagrams of 60,000 bytes. */
const BURST = `
import socket, sys
s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
s.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, socket.inet_aton(sys.argv[1]))
for _ in range(40): s.sendto(bytes(60000), ('239.1.2.3', 7000))
`;

t.test(
  'overlays as images expect them',
  { skip: skipUnless('lab', 'ping', 'docker', 'python3', 'getent') },
  async (t) => {
    // The two nodes cover both paths: kernel and userspace, where the kernel allows.
    const lab = await TestLab.up(t, { nodes: 2 }, (index) =>
      index === 1 && driver === 'auto' ? ['--data-path-driver', 'portable'] : [],
    );
    await lab.createNetwork('mesh', {
      EnableIPv6: true,
      IPAM: {
        Config: [{ Subnet: '10.9.0.0/24', IPRange: '10.9.0.0/25' }, { Subnet: 'fd09::/64' }],
      },
      Options: { 'shoal.multicast-mbit': '1' },
    });
    await lab.createNetwork('closed', { Internal: true });
    const add = (node: string, name: string) => lab.addEndpoint(t, node, 'mesh', { name });
    const [first, second, client] = [
      await add('node1', 'first'),
      await add('node2', 'second'),
      await add('node1', 'client'),
    ];

    await t.test('the link to the outside is the ethN after the overlays', async (t) => {
      const script = 'ip -o route get 192.0.2.1; ip -o link show out0; ip -o -4 address show eth0';
      const expected = (link: string, eth0: string) =>
        RegExp(`dev ${link} [^]*: ${link}@[^]*inet ${eth0}`);
      const networks = ['--network', 'mesh', '--network', 'closed'];
      const { stdout } = await lab.shoal('node1', 'run', ...networks, '--', 'sh', '-c', script);
      t.match(stdout, expected('eth2', '10.9.0.'), 'shoal run');
      const services = {
        alone: [[], expected('eth0', '172.')],
        both: [['--network', 'mesh', '-p', '8080:80'], expected('eth2', '10.')],
      } as const;
      for (const [name, [flags]] of Object.entries(services))
        await lab.dockerMust(
          'node1',
          ...['service', 'create', '--detach', '--name', name, ...flags],
          ...['--user=root', 'host', 'sh', '-c', `${script}; echo end; exec sleep 600`],
        );
      for (const [name, [, pattern]] of Object.entries(services)) {
        const logs = await until(`${name} has printed`, EVENT_TIMEOUT_MS, async () => {
          const { stdout } = await lab.docker('node1', 'service', 'logs', '--raw', name);
          return stdout.includes('end\n') && stdout;
        });
        t.match(logs, pattern, name);
      }
    });

    await t.test("shoal run has the host's search domains", async (t) => {
      const file = join(scratch(t), 'resolv.conf');
      writeFileSync(file, 'nameserver 127.0.0.1\nsearch corp.test\n');
      const argv = [
        ...[
          'unshare',
          '--mount',
          'sh',
          '-c',
          'mount --bind "$0" /etc/resolv.conf && exec "$@"',
          file,
        ],
        ...[...shoalArgv, 'run', '--network', 'mesh', '--', 'sh', '-c'],
        'grep ^search /etc/resolv.conf; getent ahostsv4 second',
      ];
      const output = await must(lab.lab.commandIn('node1', argv), { env: lab.lab.envOf('node1') });
      t.match(output, `search corp.test\n${second.address} `);
    });

    await t.test(
      "the data port is closed on the host's own attachments",
      { skip: skipUnless('lab', 'ping', 'nft') },
      async (t) => {
        const guarded = async () => {
          const rules = await must(
            lab.lab.commandIn('node2', ['nft', 'list table inet shoal_guard']),
          );
          t.match(rules, 'udp dport 4789 goto data_port');
          return Array.from(rules.matchAll(/iifname "(.*)" drop/g), (match) => match[1]);
        };
        const request = {
          network: 'closed',
          target: { kind: 'host' },
          aliases: [],
          ifname: 'mine',
        };
        await lab.call('node2', 'POST', '/shoal/v1/attachments', request);
        t.strictSame(await guarded(), ['shoal-o*', 'shoal-ingress', 'mine']);
        await lab.call('node2', 'POST', '/shoal/v1/detach', { network: 'closed' });
        await until(
          'the name is free',
          EVENT_TIMEOUT_MS,
          async () => (await guarded()).length === 2,
        );
      },
    );

    await t.test(
      'keepalived moves a floating address',
      { skip: skipUnless('keepalived') },
      async (t) => {
        const dir = scratch(t);
        const keepalived = ({ netns }: Endpoint, priority: number) => {
          const file = join(dir, String(priority));
          writeFileSync(file, keepalivedConf(priority), { mode: 0o644 });
          const pids = ['--pid', `${file}.pid`, '--vrrp_pid', `${file}.vrrp`];
          const flags = [
            '--dont-fork',
            '--log-console',
            '--no-syslog',
            '--vrrp',
            '--use-file',
            file,
          ];
          return netns.start(t, ['keepalived', ...flags, ...pids]);
        };
        const cached = (address: string) => client.netns.must(['ip', 'neigh', 'show', address]);
        const untilAt = async ({ attached }: Endpoint, isAsking: boolean) => {
          for (const address of FLOATING)
            await until(`${address} is at ${attached.name}`, EVENT_TIMEOUT_MS, async () => {
              if (isAsking) await client.netns.ping(address, { timeoutMs: 250 });
              return (await cached(address)).includes(attached.mac);
            });
        };
        let running = keepalived(first, 100);
        await untilAt(first, true);
        for (const [i, next] of [second, first].entries()) {
          const backup = keepalived(next, 99 - i);
          await running.stop('SIGTERM');
          running = backup;
          // The client sends nothing, so only the announcement can change its cache.
          await untilAt(next, false);
          for (const address of FLOATING)
            t.equal(await client.netns.ping(address, { timeoutMs: 5000 }), 1, `${address} answers`);
        }
        await running.stop('SIGTERM');
      },
    );

    await t.test('multicast above the limit of its network is reported', async (t) => {
      await client.netns.must(['python3', '-c', BURST, client.address]);
      const warning = await until('node1 warns', EVENT_TIMEOUT_MS, async () => {
        const { warnings } = (await lab.call('node1', 'GET', '/shoal/v1/status')) as {
          warnings: string[];
        };
        return warnings.find((one) => one.includes('multicast'));
      });
      t.match(warning, /network mesh exceeded 1 Mbit\/s .* --opt shoal\.multicast-mbit$/);
      for (const value of ['', '0', '1.5', '10001', 'fast'])
        await t.rejects(
          lab.createNetwork('bad', { Options: { 'shoal.multicast-mbit': value } }),
          /shoal\.multicast-mbit: give a whole number of Mbit\/s from 1 to 10000/,
        );
    });
  },
);
