/** Runs in new mount and network namespaces, and prints what a `Diverter` lets through a veth pair. */
import { execFileSync } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { constants } from 'node:os';
import { buffer } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import {
  netnsIdentity,
  openTcpListenerInNetns,
  openUdpInNetns,
} from '../../src/dataplane/io/index.ts';
import { errnoError } from '../../src/dataplane/io/sys.ts';
import { LEASE_MS } from '../../src/faults/io/capture.ts';
import { Diverter } from '../../src/faults/io/diverter.ts';
import type { FaultTarget } from '../../src/faults/wire/messages.ts';
import { parseFault } from '../../src/faults/wire/syntax.ts';
import { until } from '../support/until.ts';

const [AFFECTED, OTHER] = [5000, 5001];
const RECEIVERS = ['10.0.0.18', 'fd00::12'];
const netns = '/run/netns/task';
const mac = '02:00:00:00:00:02';

const sh = (script: string) => execFileSync('sh', ['-ec', script], { encoding: 'utf8' });
sh(`mount -n -t tmpfs run /run; ip netns add task
  ip link add out mtu 2000 up type veth peer name eth0 mtu 2000 address ${mac} netns task
  ip address add 10.0.0.17/24 dev out; ip address add fd00::11/64 dev out nodad
  nsenter --net=${netns} sh -ec 'ip link set eth0 up
    ip address add 10.0.0.18/24 dev eth0; ip address add fd00::12/64 dev eth0 nodad'`);

const typeOf = (address: string) => (address.includes(':') ? 'udp6' : 'udp4');
const senders = { udp4: createSocket('udp4'), udp6: createSocket('udp6') };
let arrived: number[] = [];
for (const address of RECEIVERS)
  for (const port of [AFFECTED, OTHER])
    createSocket(typeOf(address), () => arrived.push(port)).bind({
      fd: openUdpInNetns(netns, address, port),
    });
const server = createServer().listen({ fd: openTcpListenerInNetns(netns, '10.0.0.18', AFFECTED) });

/** Sends one datagram per family to the affected port, and returns how many arrive. The other port must get all. */
async function countArrivals(expected: number): Promise<number> {
  arrived = [];
  const count = (port: number) => arrived.filter((one) => one === port).length;
  for (const port of [AFFECTED, OTHER])
    for (const address of RECEIVERS)
      senders[typeOf(address)].send(Buffer.alloc(port === OTHER ? 3000 : 10), port, address);
  await until(() => count(OTHER) === 2 && count(AFFECTED) >= expected);
  await delay(50);
  return count(AFFECTED);
}

/** Bulk TCP has segmentation and checksum offloads. */
async function transfer(): Promise<number> {
  connect(AFFECTED, '10.0.0.18').end(Buffer.alloc(300_000));
  const [socket] = await once(server, 'connection');
  return (await buffer(socket)).length;
}

// A kernel before 6.6 refuses a tcx link in this way.
const diverter = new Diverter(
  () => {},
  () => {
    throw errnoError(constants.errno.EINVAL, 'BPF_LINK_CREATE');
  },
);
const apply = (fault: string, targets: readonly FaultTarget[]) =>
  diverter.update([
    { fault: { ...parseFault({ fault }), id: fault, by: '' }, isSubject: false, targets },
  ]);
const targetOf = (address: string) => ({ peer: address, address, port: AFFECTED });
const outgoing = RECEIVERS.map(targetOf);
const incoming = [
  { ...targetOf('10.0.0.16'), prefixLength: 29, scope: 'task' },
  { ...targetOf('fd00::10'), prefixLength: 125, scope: 'task' },
];
const many = [...Array.from({ length: 200 }, (_, i) => targetOf(`10.0.1.${i}`)), ...outgoing];

await diverter.prepare(outgoing);
await diverter.setTaskLinks([
  { id: 'a', netns, netnsId: netnsIdentity(netns), mac, scope: 'task', isIncoming: true },
]);
const renewal = setInterval(() => diverter.renew(), 100);
const result: Record<string, unknown> = {};
for (const [name, targets] of Object.entries({ outgoing, incoming, many })) {
  apply('duplicate 100% a', targets);
  const [duplicated, bytes] = [await countArrivals(4), await transfer()];
  apply('partition a', targets);
  result[name] = { duplicated, bytes, partitioned: await countArrivals(0) };
}
clearInterval(renewal);
await delay(LEASE_MS + 100);
result['expired'] = await countArrivals(2);
diverter.renew();
result['renewed'] = await countArrivals(0);

const countTables = () =>
  sh(`nft list tables; nsenter --net=${netns} nft list tables`).split('\n').length - 1;
result['tables'] = countTables();
// A task's link may disappear during a fault.
sh('ip link delete out');
apply('partition a', incoming);
await diverter.detach();
await until('the tables are gone', 30_000, () => countTables() === 0);
writeFileSync(1, JSON.stringify(result));
process.exit(0);
