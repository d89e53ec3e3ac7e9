import { createSocket } from 'node:dgram';
import { on, once } from 'node:events';
import t from 'tap';
import { sourcePortTable } from '../../../src/dataplane/host/core/source-port-items.ts';
import { selectOwnedPorts, type UdpPort } from '../../../src/dataplane/host/core/source-ports.ts';
import { openUdpInNetns, runNft } from '../../../src/dataplane/io/index.ts';
import { linkByVeth, makeNetns } from '../../support/netns-fixture.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { shell } from './site.ts';

const port = (
  publishedPort: number,
  targetPort: number,
  publishMode: UdpPort['publishMode'] = 'ingress',
) => ({ publishedPort, targetPort, publishMode });

t.test('a task owns only unambiguous ports', async (t) => {
  const ports = [
    port(1, 1, 'host'),
    port(20, 2),
    port(30, 3),
    port(3, 3),
    port(40, 4),
    port(41, 4),
  ];
  for (const [own, other, slot, isSole] of [
    ['starting', undefined, 1, true],
    ['draining', undefined, 1, true],
    ['ready', 'starting', 1, true],
    ['starting', 'ready', 1, false],
    ['draining', 'starting', 1, true],
    ['draining', 'ready', 1, false],
    ['ready', 'ready', 1, false],
    ['starting', 'draining', 1, true],
    ['ready', 'starting', 2, false],
    ['ready', 'draining', 2, true],
  ] as const) {
    const others = other ? [{ taskId: 'b', slot, state: other }] : [];
    const owned = selectOwnedPorts({ taskId: 'a', ports }, [
      { taskId: 'a', slot: 1, state: own },
      ...others,
    ]);
    t.strictSame(
      owned.map((one) => one.publishedPort),
      isSole ? [1, 20, 3] : [1],
      `${own} beside ${other} in slot ${slot}`,
    );
  }
});

t.test(
  'flows keep the port, and end with the table',
  { skip: skipUnless('root', 'nft') },
  async (t) => {
    const [host, outside, task] = [makeNetns(t), makeNetns(t), makeNetns(t)];
    const up = (link: string, net: number, n: number) =>
      `echo 0 >/proc/sys/net/ipv6/conf/${link}/accept_dad; ip address add 10.0.${net}.${n}/24 dev ${link}
    ip address add fd00:${net}::${n}/64 dev ${link} nodad; ip link set ${link} up`;
    linkByVeth(host.name, 'eth0', outside.name, 'eth0');
    linkByVeth(host.name, 'shoal-out', task.name, 'eth0');
    shell(
      host,
      `${up('eth0', 1, 1)}; ${up('shoal-out', 2, 1)}
    cd /proc/sys/net; echo 1 >ipv4/ip_forward; echo 1 >ipv6/conf/all/forwarding`,
    );
    shell(outside, up('eth0', 1, 2));
    shell(
      task,
      `${up('eth0', 2, 2)}; ip route add default via 10.0.2.1; ip route add default via fd00:2::1`,
    );
    const link = { name: 'shoal-o1', addresses: ['10.0.2.2'], address6: 'fd00:2::2' };
    const load = (taskId: string, ports: UdpPort[]) => {
      const { name, body } = sourcePortTable(taskId, link, ports);
      const table = `table inet ${name}`;
      return runNft(`add ${table}\ndelete ${table}\n${table} {${body}\n}\n`, host.path);
    };
    const open = ({ path }: typeof host, address: string, number: number) => {
      const socket = createSocket(address.includes(':') ? 'udp6' : 'udp4');
      socket.bind({ fd: openUdpInNetns(path, address, number) });
      t.teardown(() => void socket.close());
      const messages = on(socket, 'message');
      const next = async () => {
        const [, from] = (await messages.next()).value!;
        return `${from.address} ${from.port}`;
      };
      return Object.assign(socket, { next });
    };

    for (const [node, remote, own] of [
      ['10.0.1.1', '10.0.1.2', '10.0.2.2'],
      ['fd00:1::1', 'fd00:1::2', 'fd00:2::2'],
    ] as const) {
      const [proxy, peer, stranger] = [
        open(host, node, 6000),
        open(outside, remote, 4000),
        open(outside, remote, 4001),
      ];
      for (const target of [5000, 5001]) {
        const server = open(task, own, target);
        await load(`task${target}`, [port(6000, target), port(6002, 5002)]);
        peer.send('x', 6000, node);
        t.equal(await proxy.next(), `${remote} 4000`, 'a client, also if an earlier task knew it');
        for (const bytes of [10, 3000]) {
          server.send(Buffer.alloc(bytes), 4000, remote);
          t.equal(await peer.next(), `${node} 6000`, `${bytes} bytes from the published port`);
          peer.send(Buffer.alloc(bytes), 6000, node);
          t.equal(await server.next(), `${remote} 4000`, 'the reply');
        }
        stranger.send('x', 6000, node);
        t.equal(await proxy.next(), `${remote} 4001`, 'other clients still use the published port');
      }
      const connected = open(task, own, 5002);
      connected.connect(9, remote, () => connected.send('x'));
      t.has(await once(connected, 'error'), [{ code: 'ECONNREFUSED' }], 'ICMP errors arrive');
    }
  },
);
