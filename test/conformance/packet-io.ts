import type { Test } from 'tap';
import type { PacketIoStats } from '../../src/dataplane/core/packet-io.ts';
import { until } from '../support/until.ts';
import { encryptionConformance } from './encryption.ts';
import {
  isTest,
  type PacketIoBed,
  type TestPeer,
  type TestPort,
  testFrame,
  vxlan,
} from './packet-io-bed.ts';

const DEADLINE_MS = 8_000;

/** Contract of `PacketIo`, run against every implementation. */
export function packetIoConformance(t: Test, bed: PacketIoBed): void {
  const expectSoon = (what: string, t: Test, holds: () => boolean | Promise<boolean>) =>
    t.resolves(
      until(what, { timeoutMs: DEADLINE_MS, pollMs: 5 }, async () => {
        await bed.settle();
        return holds();
      }),
      what,
    );
  const frames = (port: TestPort) => port.received().filter(isTest);
  const holds = (port: TestPort, frame: Buffer) => frames(port).some((got) => got.equals(frame));
  const payloads = (peer: TestPeer) =>
    peer.received().filter(({ payload }) => isTest(payload.subarray(8)));
  const has = (peer: TestPeer, payload: Buffer) =>
    payloads(peer).some((got) => got.payload.equals(payload));

  t.test('sends frames of a port to a VTEP, with a VXLAN header', async (t) => {
    const driver = await bed.open(t);
    const peer = await bed.openPeer(t, 'ipv4');
    const port = await driver.addPort(3);
    await driver.setVtep(5, peer);
    await driver.wire({ ports: { 3: [{ to: 'vtep', index: 5, vni: 0xabcdef }] }, vnis: {} });
    for (const length of [60, 61, 590, 1464]) {
      const frame = testFrame(`out ${length}`, length);
      port.send(frame);
      await expectSoon(`${length} bytes`, t, () => has(peer, vxlan(0xabcdef, frame)));
    }
  });

  t.test('delivers datagrams to a port, and reports the sender', async (t) => {
    const driver = await bed.open(t);
    const peer = await bed.openPeer(t, 'ipv4');
    const port = await driver.addPort(0);
    await driver.wire({ ports: {}, vnis: { 7: [{ to: 'port', index: 0 }] } });
    for (const length of [60, 61, 590, 1464]) {
      const frame = testFrame(`in ${length}`, length);
      peer.send(vxlan(7, frame));
      await expectSoon(`${length} bytes`, t, () => holds(port, frame));
    }
    const { lastSender, faults } = await driver.report();
    const mapped = peer.address
      .split('.')
      .map((part) => Number(part).toString(16).padStart(2, '0'));
    t.equal(lastSender, `00000000000000000000ffff${mapped.join('')}`);
    t.equal(faults, 0);
  });

  t.test('supports an IPv6 underlay', async (t) => {
    const driver = await bed.open(t);
    const peer = await bed.openPeer(t, 'ipv6');
    const port = await driver.addPort(0);
    await driver.setVtep(0, peer);
    await driver.wire({
      ports: { 0: [{ to: 'vtep', index: 0, vni: 9 }] },
      vnis: { 9: [{ to: 'port', index: 0 }] },
    });
    const out = testFrame('six out', 200);
    port.send(out);
    await expectSoon('out', t, () => has(peer, vxlan(9, out)));
    const large = testFrame('six large', 1464);
    port.send(large);
    await expectSoon("a datagram above the underlay's MTU", t, () => has(peer, vxlan(9, large)));
    const back = testFrame('six in', 200);
    peer.send(vxlan(9, back));
    await expectSoon('in', t, () => holds(port, back));
    t.match((await driver.report()).lastSender, /^fd/);
  });

  t.test('separates several ports, and forwards between them', async (t) => {
    const driver = await bed.open(t);
    const peer = await bed.openPeer(t, 'ipv4');
    await driver.setVtep(0, peer);
    const first = await driver.addPort(1);
    const second = await driver.addPort(2);
    await driver.wire({
      ports: { 1: [{ to: 'vtep', index: 0, vni: 100 }], 2: [{ to: 'port', index: 1 }] },
      vnis: { 200: [{ to: 'port', index: 2 }] },
    });
    first.send(testFrame('first'));
    await expectSoon('the first port sends to the VTEP', t, () =>
      has(peer, vxlan(100, testFrame('first'))),
    );
    second.send(testFrame('second'));
    await expectSoon('the second port sends to the first', t, () =>
      holds(first, testFrame('second')),
    );
    peer.send(vxlan(200, testFrame('third')));
    await expectSoon('VNI 200 is delivered to the second port', t, () =>
      holds(second, testFrame('third')),
    );
    t.notOk(holds(first, testFrame('third')));
    t.notOk(has(peer, vxlan(100, testFrame('second'))));
  });

  t.test('sends one frame to two VTEPs and a port, each with its own header', async (t) => {
    const driver = await bed.open(t);
    const near = await bed.openPeer(t, 'ipv4');
    const far = await bed.openPeer(t, 'ipv6');
    await driver.setVtep(0, near);
    await driver.setVtep(1, far);
    const port = await driver.addPort(0);
    const other = await driver.addPort(1);
    await driver.wire({
      ports: {
        0: [
          { to: 'vtep', index: 0, vni: 11 },
          { to: 'port', index: 1 },
          { to: 'vtep', index: 1, vni: 11 },
          { to: 'vtep', index: 0, vni: 12 },
        ],
      },
      vnis: {},
    });
    for (let i = 0; i < 20; i++) port.send(testFrame(`flood ${i}`, 100 + i));
    for (let i = 0; i < 20; i++) {
      const frame = testFrame(`flood ${i}`, 100 + i);
      await expectSoon(
        `frame ${i} at all four destinations`,
        t,
        () =>
          has(near, vxlan(11, frame)) &&
          has(far, vxlan(11, frame)) &&
          has(near, vxlan(12, frame)) &&
          holds(other, frame),
      );
    }
  });

  t.test('sends generated frames to ports and VTEPs', async (t) => {
    const driver = await bed.open(t);
    const peer = await bed.openPeer(t, 'ipv4');
    await driver.setVtep(0, peer);
    const port = await driver.addPort(0);
    const answer = testFrame('answer', 42);
    const notice = testFrame('notice', 86);
    await driver.wire({
      ports: {
        0: [
          { to: 'generated-for-port', index: 0, hex: answer.toString('hex') },
          { to: 'generated-for-vtep', index: 0, vni: 5, hex: notice.toString('hex') },
        ],
      },
      vnis: {},
    });
    port.send(testFrame('question'));
    await expectSoon('to the port', t, () => holds(port, answer));
    await expectSoon('to the VTEP', t, () => has(peer, vxlan(5, notice)));
  });

  t.test('changes the address of a VTEP, and counts drops after its removal', async (t) => {
    const driver = await bed.open(t);
    const before = await bed.openPeer(t, 'ipv4');
    const after = await bed.openPeer(t, 'ipv4');
    const port = await driver.addPort(0);
    await driver.wire({ ports: { 0: [{ to: 'vtep', index: 4, vni: 1 }] }, vnis: {} });
    await driver.setVtep(4, before);
    port.send(testFrame('one'));
    await expectSoon('the first address', t, () => has(before, vxlan(1, testFrame('one'))));
    await driver.setVtep(4, after);
    port.send(testFrame('two'));
    await expectSoon('the second address', t, () => has(after, vxlan(1, testFrame('two'))));
    t.notOk(has(before, vxlan(1, testFrame('two'))));
    const { datagramSendDrops } = await driver.stats();
    await driver.removeVtep(4);
    port.send(testFrame('three'));
    await expectSoon(
      'the drop is counted',
      t,
      async () => (await driver.stats()).datagramSendDrops > datagramSendDrops,
    );
    t.notOk(has(after, vxlan(1, testFrame('three'))));
  });

  t.test('closes a removed port, and reuses its index', async (t) => {
    const driver = await bed.open(t);
    const peer = await bed.openPeer(t, 'ipv4');
    const first = await driver.addPort(6);
    await driver.wire({ ports: {}, vnis: { 3: [{ to: 'port', index: 6 }] } });
    peer.send(vxlan(3, testFrame('early')));
    await expectSoon('it works', t, () => holds(first, testFrame('early')));
    await driver.removePort(6);
    await driver.removePort(6);
    await driver.removePort(77);
    await expectSoon('the device was removed', t, () => !first.exists());
    const { portWriteDrops } = await driver.stats();
    peer.send(vxlan(3, testFrame('lost')));
    await expectSoon(
      'the drop is counted',
      t,
      async () => (await driver.stats()).portWriteDrops > portWriteDrops,
    );
    const second = await driver.addPort(6);
    peer.send(vxlan(3, testFrame('late')));
    await expectSoon('the new port works', t, () => holds(second, testFrame('late')));
    t.notOk(holds(second, testFrame('lost')));
  });

  t.test('the removal of a device does not affect other ports', async (t) => {
    const driver = await bed.open(t);
    const peer = await bed.openPeer(t, 'ipv4');
    await driver.setVtep(0, peer);
    const removed = await driver.addPort(0);
    const other = await driver.addPort(1);
    await driver.wire({
      ports: { 0: [{ to: 'vtep', index: 0, vni: 1 }], 1: [{ to: 'vtep', index: 0, vni: 2 }] },
      vnis: { 1: [{ to: 'port', index: 0 }], 2: [{ to: 'port', index: 1 }] },
    });
    removed.send(testFrame('before'));
    await expectSoon('both work', t, () => has(peer, vxlan(1, testFrame('before'))));
    await removed.kill();
    const { portWriteDrops } = await driver.stats();
    peer.send(vxlan(1, testFrame('to the removed port')));
    peer.send(vxlan(2, testFrame('to the other port')));
    await expectSoon('the other port still receives', t, () =>
      holds(other, testFrame('to the other port')),
    );
    other.send(testFrame('from the other port'));
    await expectSoon('the other port still sends', t, () =>
      has(peer, vxlan(2, testFrame('from the other port'))),
    );
    await expectSoon(
      'the drop is counted',
      t,
      async () => (await driver.stats()).portWriteDrops > portWriteDrops,
    );
    await driver.removePort(0);
  });

  t.test('a burst arrives complete and in order', async (t) => {
    const driver = await bed.open(t);
    const peer = await bed.openPeer(t, 'ipv4');
    await driver.setVtep(0, peer);
    const port = await driver.addPort(0);
    await driver.wire({
      ports: { 0: [{ to: 'vtep', index: 0, vni: 1 }] },
      vnis: { 1: [{ to: 'port', index: 0 }] },
    });
    const burst = Array.from({ length: 300 }, (_, i) =>
      testFrame(`burst ${i}.`, 60 + ((i * 7) % 1400)),
    );
    for (const frame of burst) port.send(frame);
    await expectSoon('all are sent', t, () => payloads(peer).length >= burst.length);
    t.ok(payloads(peer).every(({ payload }, i) => payload.subarray(8).equals(burst[i] as Buffer)));
    for (const frame of burst) peer.send(vxlan(1, frame));
    await expectSoon('all are received', t, () => frames(port).length >= burst.length);
    t.ok(frames(port).every((frame, i) => frame.equals(burst[i] as Buffer)));
  });

  t.test('distributes flows over source ports, one port per flow', async (t) => {
    const driver = await bed.open(t, { sourcePorts: 4 });
    const peer = await bed.openPeer(t, 'ipv4');
    await driver.setVtep(0, peer);
    const port = await driver.addPort(0);
    await driver.wire({ ports: { 0: [{ to: 'vtep', index: 0, vni: 1 }] }, vnis: {} });
    for (let i = 0; i < 64; i++) port.send(testFrame(`flow ${i}`, 60, i % 16));
    await expectSoon('all arrive', t, () => payloads(peer).length >= 64);
    const portsOf = new Map<number, Set<number>>();
    for (const { payload, fromPort } of payloads(peer)) {
      const flow = payload[22] ?? 0;
      portsOf.set(flow, (portsOf.get(flow) ?? new Set()).add(fromPort));
    }
    t.ok([...portsOf.values()].every(({ size }) => size === 1));
    t.equal(new Set([...portsOf.values()].flatMap((ports) => [...ports])).size, 4);
  });

  t.test('survives malformed datagrams', async (t) => {
    const driver = await bed.open(t);
    const peer = await bed.openPeer(t, 'ipv4');
    const port = await driver.addPort(0);
    await driver.wire({ ports: {}, vnis: { 1: [{ to: 'port', index: 0 }] } });
    for (const length of [0, 1, 7, 8, 9, 21]) peer.send(Buffer.alloc(length, 8));
    peer.send(vxlan(1, testFrame('after them')));
    await expectSoon('the next valid datagram arrives', t, () =>
      holds(port, testFrame('after them')),
    );
    t.equal((await driver.report()).faults, 0);
  });

  t.test('counts frames, datagrams and bytes', async (t) => {
    const driver = await bed.open(t);
    const peer = await bed.openPeer(t, 'ipv4');
    await driver.setVtep(0, peer);
    const port = await driver.addPort(0);
    await driver.wire({
      ports: { 0: [{ to: 'vtep', index: 0, vni: 1 }] },
      vnis: { 1: [{ to: 'port', index: 0 }] },
    });
    const before = await driver.stats();
    for (let i = 0; i < 10; i++) {
      port.send(testFrame(`count ${i}`, 100));
      peer.send(vxlan(1, testFrame(`count ${i}`, 100)));
    }
    await expectSoon(
      'all arrive',
      t,
      () => frames(port).length >= 10 && payloads(peer).length >= 10,
    );
    // Includes frames that the kernel sends on its own.
    await expectSoon('all are counted', t, async () => {
      const after = await driver.stats();
      const grew = (name: keyof PacketIoStats) => after[name] - before[name];
      return (
        grew('portFramesRead') >= 10 &&
        grew('portBytesRead') >= 1000 &&
        grew('portFramesWritten') === 10 &&
        grew('portBytesWritten') === 1000 &&
        grew('datagramsReceived') === 10 &&
        grew('datagramBytesReceived') === 1080 &&
        grew('datagramsSent') >= 10 &&
        grew('datagramBytesSent') >= 1080 &&
        grew('portWriteDrops') === 0 &&
        grew('datagramReceiveDrops') === 0
      );
    });
  });

  t.test('stops completely, so that a new driver can be opened', async (t) => {
    const driver = await bed.open(t);
    const peer = await bed.openPeer(t, 'ipv4');
    const port = await driver.addPort(0);
    await driver.wire({ ports: {}, vnis: { 1: [{ to: 'port', index: 0 }] } });
    peer.send(vxlan(1, testFrame('before')));
    await expectSoon('it works', t, () => holds(port, testFrame('before')));
    await driver.stop();
    await driver.stop();
    await expectSoon('the device was removed', t, () => !port.exists());
    peer.send(vxlan(1, testFrame('after')));
    const again = await bed.open(t);
    const second = await again.addPort(0);
    await again.wire({ ports: {}, vnis: { 1: [{ to: 'port', index: 0 }] } });
    peer.send(vxlan(1, testFrame('anew')));
    await expectSoon('a second driver works', t, () => holds(second, testFrame('anew')));
  });

  encryptionConformance(t, bed, expectSoon);
}
