import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import t, { type Test } from 'tap';
import { openTap } from '../../src/dataplane/io/tap.ts';
import type { OverlayInputs } from '../../src/dataplane/overlay/core/inputs.ts';
import { deriveTables } from './derive-tables.ts';
import { diffTables, NOTHING_PUBLISHED } from './diff-tables.ts';
import { DriverWorker, makeNetns, makeUnderlay, UDP_PORT } from './driver-lab.ts';
import { recordIperf } from './iperf.ts';
import { inside, ip } from './netns-fixture.ts';
import { addressesOf, endpointOf, inputsOf, macOfEndpoint, portOf } from './overlay.ts';
import { checkTcp } from './transfer.ts';

const run = promisify(execFile);
const VNI = 4097;
type Family = 'ipv4' | 'ipv6';
const ADDRESSES = {
  ipv4: ['10.9.0.1', '10.9.0.2'],
  ipv6: ['fd09::1', 'fd09::2'],
} as const;
const MTU_BYTES = { ipv4: 1450, ipv6: 1430 } as const;

/** Node i, with one endpoint 10.0.1.(i+1) in its own namespace. */
async function startNode(
  t: Test,
  kind: 'native' | 'portable',
  hosts: readonly [string, string],
  i: 0 | 1,
  family: Family,
  change: Partial<OverlayInputs>,
): Promise<{ readonly app: string; readonly driver: DriverWorker }> {
  const app = makeNetns(t, 'x', false);
  const fd = openTap({
    netns: `/run/netns/${app}`,
    name: 'eth0',
    offloads: kind === 'native',
    persist: false,
  });
  const driver = await DriverWorker.open(t, {
    kind,
    netns: hosts[i],
    udpPort: UDP_PORT,
    sourcePorts: 4,
    busyPollMicros: 0,
    handler: 'vtep',
  });
  configure(app, i, MTU_BYTES[family]);
  const { tables } = deriveTables({
    ...inputsOf({
      family,
      underlayMtuBytes: 1500,
      ports: [portOf(i + 1)],
      ...change,
    }),
    self: { id: i === 0 ? 'a' : 'b', vtep: { address: ADDRESSES[family][i], udpPort: UDP_PORT } },
  });
  const { update, published } = diffTables(NOTHING_PUBLISHED, tables);
  await driver.call({ call: 'apply', update });
  await driver.call({
    call: 'addPort',
    index: published.portIndexes.get(`port-${i + 1}`) ?? -1,
    fd,
  });
  return { app, driver };
}

function configure(netns: string, i: 0 | 1, mtuBytes: number, dev = 'eth0'): void {
  ip('-n', netns, 'link', 'set', dev, 'address', macOfEndpoint(i + 1));
  for (const address of addressesOf(i + 1)) {
    const flags = address.includes(':') ? ['nodad'] : [];
    ip('-n', netns, 'address', 'add', address, 'dev', dev, ...flags);
  }
  ip('-n', netns, 'link', 'set', dev, 'mtu', String(mtuBytes), 'up');
}

const peerOf = (family: Family, i: 0 | 1) => [
  endpointOf(i === 0 ? 'b' : 'a', i === 0 ? 2 : 1, { vtepAddress: ADDRESSES[family][1 - i] ?? '' }),
];

/** Pings without fragmentation. @returns The output, also if no reply arrives. */
async function pingOutput(
  netns: string,
  target: string,
  size: number,
  ...flags: readonly string[]
): Promise<string> {
  const command = ['ping', '-n', '-M', 'do', '-s', String(size), ...flags, target];
  const ran = run('ip', ['netns', 'exec', netns, ...command]);
  return (await ran.catch((error: { stdout: string }) => error)).stdout;
}

async function ping(t: Test, netns: string, target: string, size: number): Promise<void> {
  // One request per call: after its first reply, ping waits only two round trips for the rest, whatever -W says.
  for (const request of ['first', 'second']) {
    const stdout = await pingOutput(netns, target, size, '-c', '1', '-W', '5');
    t.match(stdout, / 0% packet loss/, `${request} request of ${size} bytes to ${target}`);
  }
}

async function pingAllSizes(t: Test, netns: string, family: Family): Promise<void> {
  const mtu = MTU_BYTES[family];
  for (const size of [0, 1, 56, 57, 512, 1000, mtu - 29, mtu - 28])
    await ping(t, netns, '10.0.1.2', size);
  for (const size of [8, 57, 1000, mtu - 49, mtu - 48]) await ping(t, netns, 'fd00:1::2', size);
}

async function transfer(t: Test, client: string, server: string): Promise<void> {
  const route = { client, server, address: '10.0.1.2' };
  await checkTcp(t, route);
  await recordIperf(t, 'driver TCP, Mbit/s', route);
}

/** Tests two nodes with packet core and real driver, and one node against the kernel's VXLAN. */
export function overlayEndToEnd(kind: 'native' | 'portable'): void {
  for (const family of ['ipv4', 'ipv6'] as const) {
    t.test(`${kind}: two nodes over ${family}`, async (t) => {
      const hosts = makeUnderlay(t);
      const a = await startNode(t, kind, hosts, 0, family, { endpoints: peerOf(family, 0) });
      const b = await startNode(t, kind, hosts, 1, family, { endpoints: peerOf(family, 1) });
      await pingAllSizes(t, a.app, family);
      await transfer(t, a.app, b.app);
      const { drops, replies } = await a.driver.overlayStats();
      t.ok(replies.arp_reply >= 1, 'ARP requests are answered locally');
      t.ok(replies.neighbor_advertisement >= 1, 'neighbour solicitations are answered locally');
      t.match(drops, { mac_not_attached: 0, mac_unknown: 0, mac_spoofed: 0, vtep_unknown: 0 });
    });

    t.test(`${kind}: interoperates with the kernel's VXLAN over ${family}`, async (t) => {
      const hosts = makeUnderlay(t);
      // Otherwise a veth passes inner packets without checksums and segmentation.
      inside(hosts[1], 'ethtool', '-K', 'u0', 'tx', 'off', 'tso', 'off', 'gso', 'off');
      const [local, remote] = [ADDRESSES[family][1], ADDRESSES[family][0]];
      const v6 = family === 'ipv6' ? ['-6'] : [];
      const vxlan = ['type', 'vxlan', 'id', String(VNI), 'dev', 'u0', 'dstport', String(UDP_PORT)];
      const ends = ['local', local, 'remote', remote];
      ip(...v6, '-n', hosts[1], 'link', 'add', 'vx0', ...vxlan, ...ends);
      configure(hosts[1], 1, MTU_BYTES[family], 'vx0');
      const a = await startNode(t, kind, hosts, 0, family, {
        staticVteps: [
          { vni: VNI, address: local, udpPort: UDP_PORT, macs: [macOfEndpoint(2)], flood: true },
        ],
      });
      await pingAllSizes(t, a.app, family);
      await transfer(t, a.app, hosts[1]);
      const { drops } = await a.driver.overlayStats();
      t.match(drops, { mac_spoofed: 0, vtep_unknown: 0, oversized: 0 });
    });
  }

  t.test(`${kind}: reports the MTU to senders of too large packets`, async (t) => {
    const hosts = makeUnderlay(t);
    const a = await startNode(t, kind, hosts, 0, 'ipv4', { endpoints: peerOf('ipv4', 0) });
    await startNode(t, kind, hosts, 1, 'ipv4', { endpoints: peerOf('ipv4', 1) });
    ip('-n', a.app, 'link', 'set', 'eth0', 'mtu', '1500');
    const pingOnce = (target: string, size: number) =>
      pingOutput(a.app, target, size, '-c', '1', '-W', '3');
    await ping(t, a.app, '10.0.1.2', 56);
    t.match(await pingOnce('10.0.1.2', 1472), /Frag needed and DF set \(mtu = 1450\)/);
    await ping(t, a.app, 'fd00:1::2', 56);
    t.match(await pingOnce('fd00:1::2', 1452), /Packet too big: mtu=1450/);
    const { replies } = await a.driver.overlayStats();
    t.match(replies, { fragmentation_needed: 1, packet_too_big: 1 });
    const route = inside(a.app, 'ip', 'route', 'get', '10.0.1.2');
    t.match(route, /mtu 1450/, 'the kernel caches the MTU');
  });
}
