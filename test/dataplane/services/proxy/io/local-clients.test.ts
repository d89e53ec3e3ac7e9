import { createSocket } from 'node:dgram';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import t, { type Test } from 'tap';
import { plainAddress } from '../../../../../src/base/ip-address.ts';
import {
  openIngressDriver,
  tcpSocketIn,
  udpSocketIn,
} from '../../../../../src/data-process/ingress-driver.ts';
import { routeStandIn } from '../../../../../src/data-process/stand-in-routes.ts';
import {
  loadNative,
  nativeUnavailableReason,
  openTcpListenerInNetns,
  openUdpInNetns,
} from '../../../../../src/dataplane/io/index.ts';
import { askUdp, openIngress, readAll } from '../../../../support/ingress-lab.ts';
import { enterNewNetns, inside, ip, makeNetns } from '../../../../support/netns-fixture.ts';
import { skipUnless } from '../../../../support/prerequisites.ts';

type Driver = 'native' | 'portable';

const OWN_NETNS = '/proc/self/ns/net';
const NODE = ['198.51.100.1', 'fd51::1'] as const;
const OVERLAY = ['10.60.0.5', 'fd60::5'] as const;
const PORT = 8080;
const skip = skipUnless('root');

/** Sends a datagram whose source is the node's loopback address, in either family. */
const SEND_FORGED = `
from socket import *
from struct import pack
def udp(source, target):
    data = pack('!HHHH', 4000, ${PORT}, 14, 0) + b'forged'
    words = source + target + pack('!HH', 17, 14) + data
    total = sum(int.from_bytes(words[i:i + 2], 'big') for i in range(0, len(words), 2))
    return data[:6] + pack('!H', 0xffff - total % 0xffff) + data[8:]
ends = [inet_pton(AF_INET6, one) for one in ('::ffff:127.0.0.1', '${NODE[1]}')]
header = pack('!IHBB', 6 << 28, 14, 17, 64) + b''.join(ends)
socket(AF_INET6, SOCK_RAW, IPPROTO_RAW).sendto(header + udp(*ends), ('${NODE[1]}', 0))
ends = [inet_aton(one) for one in ('127.0.0.2', '${NODE[0]}')]
header = pack('!HHIBBH', 0x4500, 34, 0, 64, 17, 0) + b''.join(ends)
socket(AF_INET, SOCK_RAW, IPPROTO_RAW).sendto(header + udp(*ends), ('${NODE[0]}', 0))
`;

/** Makes this process the node, with another machine on its link. */
function addMachine(t: Test) {
  enterNewNetns();
  const machine = makeNetns(t);
  ip('link', 'add', 'lan', 'type', 'veth', 'peer', 'name', 'lan', 'netns', machine.name);
  for (const [i, run] of [ip, machine.ip].entries()) {
    run('address', 'add', `198.51.100.${i + 1}/24`, 'dev', 'lan');
    run('address', 'add', `fd51::${i + 1}/64`, 'dev', 'lan', 'nodad');
    run('link', 'set', 'lan', 'up');
  }
  return machine;
}

/** Publishes a task that has no link to the ingress network, and that responds with its client's address. */
async function publish(t: Test, ingressDriver: Driver, address: string, bind: string) {
  const task = makeNetns(t);
  task.ip('link', 'set', 'lo', 'up');
  task.ip('link', 'add', 'eth0', 'up', 'type', 'veth', 'peer', 'name', 'overlay');
  task.ip('link', 'set', 'overlay', 'up');
  task.ip('address', 'add', `${OVERLAY[0]}/24`, 'dev', 'eth0');
  task.ip('address', 'add', `${OVERLAY[1]}/64`, 'dev', 'eth0', 'nodad');
  const tcp = createServer((socket) =>
    socket.on('error', () => {}).end(plainAddress(socket.remoteAddress)),
  );
  tcp.listen({ fd: openTcpListenerInNetns(task.path, bind, 80) });
  const received: string[] = [];
  const udp = createSocket(bind.includes(':') ? 'udp6' : 'udp4', (data, from) => {
    received.push(String(data));
    udp.send(`${from.address} ${data}`, from.port, from.address);
  }).bind({ fd: openUdpInNetns(task.path, bind, 80) });
  t.teardown(() => [tcp, udp].map((server) => server.close()));
  const ingress = openIngress(t, openIngressDriver({ ingressDriver, ingressThreads: 1 }), {
    routeStandIn,
  });
  const ids = { taskId: 'a', serviceId: 'a', serviceName: 'a', state: 'ready' } as const;
  const port = { publishedPort: PORT, targetPort: 80, address, netns: task.path, ...ids };
  const hostPorts = ['tcp', 'udp'].map((protocol) => ({ protocol, ...port }));
  ingress.update({ services: [], endpoints: [], hostPorts });
  await ingress.inner.opened();
  return { task, received };
}

const seenOverTcp = (netns: string, host: string): Promise<string> => {
  const socket = tcpSocketIn(netns, host).connect(PORT, host);
  return readAll(socket)
    .catch(() => 'refused')
    .finally(() => socket.destroy());
};

async function seenBy(netns: string, host: string): Promise<string[]> {
  await using socket = await udpSocketIn(netns, host);
  const [overUdp = ''] = (await askUdp(socket, 'x', PORT, host)).split(' ');
  return [await seenOverTcp(netns, host), overUdp];
}

for (const driver of ['native', 'portable'] as const) {
  const lacksDriver = driver === 'native' && !loadNative() && nativeUnavailableReason();
  t.test(`the ${driver} proxy`, { skip: skip || lacksDriver, timeout: 120_000 }, async (t) => {
    const machine = addMachine(t);
    const cases = [
      ['127.0.0.1', '0.0.0.0', '192.0.0.8'],
      [OVERLAY[0], '0.0.0.0', '192.0.0.8'],
      [OVERLAY[0], OVERLAY[0], '192.0.0.8'],
      [OVERLAY[1], '::', '100:0:0:1::8'],
      [OVERLAY[1], OVERLAY[1], '100:0:0:1::8'],
    ] as const;
    for (const [address, bind, standIn] of cases)
      await t.test(`a task at ${address} that listens on ${bind}`, async (t) => {
        await publish(t, driver, address, bind);
        for (const host of NODE) t.strictSame(await seenBy(machine.path, host), [standIn, standIn]);
        for (const host of ['127.0.0.1', '::1'])
          t.strictSame(await seenBy(OWN_NETNS, host), [address, address], `a client on ${host}`);
      });

    await t.test('a program on loopback serves only local clients', async (t) => {
      const { received } = await publish(t, driver, '127.0.0.1', '127.0.0.1');
      for (const host of NODE) {
        await using socket = await udpSocketIn(machine.path, host);
        for (let i = 0; i < 10; i++) {
          socket.send('remote', PORT, host);
          t.equal(await seenOverTcp(machine.path, host), 'refused');
        }
      }
      t.strictSame(await seenBy(OWN_NETNS, '127.0.0.1'), ['127.0.0.1', '127.0.0.1']);
      t.strictSame(new Set(received), new Set(['x']));
    });

    await t.test('a forged source is not local', { skip: skipUnless('python3') }, async (t) => {
      const { received } = await publish(t, driver, '127.0.0.1', '0.0.0.0');
      writeFileSync('/proc/sys/net/ipv4/conf/lan/route_localnet', '1');
      for (const link of ['all', 'lan'])
        writeFileSync(`/proc/sys/net/ipv4/conf/${link}/rp_filter`, '0');
      inside(machine.name, 'python3', '-c', SEND_FORGED);
      for (const host of NODE) await seenBy(machine.path, host);
      t.strictSame(new Set(received), new Set(['x']));
    });

    await t.test('routes that the task has lost are restored', async (t) => {
      const { task } = await publish(t, driver, '127.0.0.1', '0.0.0.0');
      t.equal(await seenOverTcp(machine.path, NODE[0]), '192.0.0.8');
      task.ip('route', 'delete', 'local', '169.254.94.76', 'dev', 'lo');
      t.equal(await seenOverTcp(machine.path, NODE[0]), 'refused');
      t.equal(await seenOverTcp(machine.path, NODE[0]), '192.0.0.8');
    });
  });
}
