import { readFileSync } from 'node:fs';
import t, { type Test } from 'tap';
import { NativePacketIo } from '../../../src/dataplane/io/native.ts';
import { loadNative, nativeUnavailableReason } from '../../../src/dataplane/io/native-binding.ts';
import { inNetns } from '../../../src/dataplane/io/netns.ts';
import { openTap } from '../../../src/dataplane/io/tap.ts';
import { recordIperf } from '../../support/iperf.ts';
import { SCRATCH_MAC } from '../../support/native-host.ts';
import {
  configureApp,
  type Lab,
  makeLab,
  startKernel,
  startNative,
} from '../../support/native-lab.ts';
import { inside, ip } from '../../support/netns-fixture.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { checkTcp, checkUdp, type Route } from '../../support/transfer.ts';

const skip =
  skipUnless('root', 'ping') || (loadNative() === undefined && nativeUnavailableReason());

const IP_HEADERS_BYTES = 20 + 8;
const ETHERNET_HEADERS_IPV6_BYTES = 40 + 8;

const routeTo = ({ apps }: Lab, address = '10.8.0.2'): Route => ({
  client: apps[0],
  server: apps[1],
  address,
});

function pings(lab: Lab, sizes: readonly number[], target: string, from: 0 | 1 = 0): void {
  for (const size of sizes) {
    inside(
      lab.apps[from],
      'ping',
      '-n',
      '-c',
      '3',
      '-i',
      '0.05',
      '-W',
      '3',
      '-s',
      String(size),
      target,
    );
  }
}

/** Payload sizes: smallest, odd, the MTU, and larger ones in fragments. */
const pingSizes = (mtuBytes: number) => [0, 1, 57, 1001, mtuBytes - IP_HEADERS_BYTES, 3000, 20_000];

async function carriesEverything(t: Test, lab: Lab): Promise<void> {
  // The first packets also wait for ARP and ND.
  pings(lab, pingSizes(lab.mtuBytes), '10.8.0.2');
  pings(lab, [57, lab.mtuBytes - ETHERNET_HEADERS_IPV6_BYTES, 5000], 'fd08::2', 1);
  await checkTcp(t, routeTo(lab));
  await checkTcp(t, routeTo(lab, 'fd08::2'), 4);
  await checkUdp(t, routeTo(lab));
  // With the default buffer, iperf3 itself loses datagrams when it waits 15 ms for a processor.
  const window = readFileSync('/proc/sys/net/core/rmem_max', 'utf8').trim();
  const flags = ['-u', '-b', '50M', '-l', '1000', '-w', `${Math.min(Number(window), 2 ** 21)}`];
  await recordIperf(t, 'driver UDP loss at 50 Mbit/s, %', routeTo(lab), ...flags);
}

t.test(
  'two native hosts over IPv4 carry pings, TCP and UDP',
  { skip, timeout: 100_000 },
  async (t) => {
    const lab = makeLab(t);
    const a = await startNative(t, lab, 0, { busyPollMicros: 50 });
    const b = await startNative(t, lab, 1, { busyPollMicros: 50 });
    await carriesEverything(t, lab);
    t.ok(a.stats().datagramsSent > 1000);
    t.ok(b.stats().portFramesWritten < b.stats().datagramsReceived, 'datagrams were joined');
    t.equal(a.stats().datagramSendDrops, 0);
  },
);

t.test('two native hosts over IPv6, on a wire', { skip, timeout: 100_000 }, async (t) => {
  const lab = makeLab(t, { ipv6: true, wire: true });
  await startNative(t, lab, 0);
  await startNative(t, lab, 1);
  await carriesEverything(t, lab);
});

for (const wire of [false, true]) {
  const where = wire ? 'on a wire' : 'with super-frames on the underlay';
  t.test(`a native host and the kernel's vxlan ${where}`, { skip, timeout: 100_000 }, async (t) => {
    const lab = makeLab(t, { wire });
    await startNative(t, lab, 0);
    startKernel(lab, 1);
    await carriesEverything(t, lab);
  });
}

t.test(
  'two ports of one host, with a copy of every frame for a VTEP',
  { skip, timeout: 60_000 },
  async (t) => {
    const lab = makeLab(t);
    const hub = await startNative(t, lab, 0, { apps: [0, 1] });
    pings(lab, pingSizes(lab.mtuBytes), '10.8.0.2');
    await checkTcp(t, routeTo(lab));
    t.ok(
      hub.stats().datagramsSent > hub.stats().portFramesRead,
      'super-frames were copied in segments',
    );

    const dropsBefore = hub.stats();
    t.throws(() => inside(lab.apps[0], 'ping', '-c', '1', '-W', '1', '10.8.0.99'));
    t.match(inside(lab.apps[0], 'ip', 'neighbour', 'show', '10.8.0.99'), SCRATCH_MAC);
    t.ok(
      hub.stats().datagramSendDrops > dropsBefore.datagramSendDrops,
      'an unknown VTEP is counted',
    );
    t.ok(
      hub.stats().portWriteDrops > dropsBefore.portWriteDrops,
      'frames to an unknown port are counted',
    );
  },
);

t.test(
  'an underlay too small for the datagrams carries them in fragments',
  { skip, timeout: 60_000 },
  async (t) => {
    const lab = makeLab(t, { underlayMtuBytes: 1300 });
    const a = await startNative(t, lab, 0);
    await startNative(t, lab, 1);
    pings(lab, pingSizes(lab.mtuBytes), '10.8.0.2');
    // The kernel rejects oversized datagrams in a GSO send, but fragments single ones.
    await checkTcp(t, routeTo(lab));
    await recordIperf(t, 'fragmented TCP, Mbit/s', routeTo(lab));
    t.equal(a.stats().datagramSendDrops, 0);
  },
);

t.test('an idle driver sleeps', { skip, timeout: 60_000 }, async (t) => {
  const lab = makeLab(t);
  const host = await startNative(t, lab, 0, { busyPollMicros: 50 });
  inside(lab.apps[0], 'ip', 'link', 'set', 'eth0', 'down');
  const before = host.cpuMs();
  await new Promise((resolve) => setTimeout(resolve, 2000));
  const percent = (host.cpuMs() - before) / 20;
  t.comment(`at rest: ${percent} % of a core`);
  // Measured in ticks of 10 ms, each half a percent.
  t.ok(percent < 2);
});

t.test('reports the process that uses the port', { skip }, async (t) => {
  const binding = loadNative()!;
  const config = { receiveBufferBytes: 65_536, busyPollMicros: 0, sourcePorts: 1 };
  const lab = makeLab(t);
  inNetns(`/run/netns/${lab.hosts[0]}`, () => {
    const first = new NativePacketIo({ ...config, udpPort: 4789 }, { binding, poll: () => false });
    t.throws(
      () => new NativePacketIo({ ...config, udpPort: 4789 }, { binding, poll: () => false }),
      { code: 'SWARM_PORT_TAKEN' },
    );
    t.ok(first.wakeFd > 0);
    // A loop whose first poll returns false ends, and frees the port.
    first.start({ egress: () => undefined, ingress: () => undefined });
    new NativePacketIo({ ...config, udpPort: 4789 }, { binding, poll: () => false })
      .stop()
      .catch(t.fail);
  });
});

t.test('the copies of flooded frames leave in one GSO batch for each VTEP', { skip }, async (t) => {
  const [frames, vteps, frameBytes] = [12, 3, 1000];
  const lab = makeLab(t);
  const netns = `/run/netns/${lab.apps[0]}`;
  const tap = openTap({ netns, name: 'eth0', offloads: true, persist: false });
  configureApp(lab, 0, 'eth0');
  // The TAP queues these frames, so the driver reads them as one batch.
  const send = `printf %${frameBytes - 42}s >/dev/udp/10.8.0.2/9`;
  ip('-n', lab.apps[0], 'neighbour', 'add', '10.8.0.2', 'lladdr', SCRATCH_MAC, 'dev', 'eth0');
  inside(lab.apps[0], 'bash', '-c', `for i in {1..${frames}}; do ${send}; done`);

  let flooded = 0;
  const endMs = performance.now() + 5000;
  const poll = () => flooded < frames && performance.now() < endMs;
  const config = { udpPort: 4789, receiveBufferBytes: 65_536, busyPollMicros: 0, sourcePorts: 1 };
  const io = inNetns(
    `/run/netns/${lab.hosts[0]}`,
    () => new NativePacketIo(config, { binding: loadNative()!, poll }),
  );
  io.addPort(0, tap);
  for (let vtep = 0; vtep < vteps; vtep++) io.setVtep(vtep, lab.addresses[1], 5000 + vtep);
  io.start({
    egress(batch) {
      for (let row = 0; row < batch.rowCount; row++) {
        if (batch.rowLength[row] !== frameBytes) continue;
        flooded += 1;
        for (let vtep = 0; vtep < vteps; vtep++)
          batch.emitToVtep(row, batch.rowOffset[row]!, frameBytes, vtep, 1, 0);
      }
    },
    ingress: () => undefined,
  });
  t.equal(flooded, frames);
  // The kernel counts a GSO batch as one datagram; OutDatagrams is the fourth column.
  const snmp = inside(lab.hosts[0], 'cat', '/proc/net/snmp');
  t.equal(Number(/^Udp: \d+ \d+ \d+ (\d+)/m.exec(snmp)?.[1]), vteps);
});

t.test('a stopped driver frees its port', { skip, timeout: 60_000 }, async (t) => {
  const lab = makeLab(t);
  const first = await startNative(t, lab, 0);
  await first.stop();
  const again = await startNative(t, lab, 0);
  t.equal(again.stats().datagramsSent >= 0, true);
});
