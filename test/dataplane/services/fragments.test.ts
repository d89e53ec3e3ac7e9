// Fragments in every order through VIPs, on both paths.

import { deepStrictEqual as same } from 'node:assert';
import t from 'tap';
import {
  EARLY_FRAGMENT_MS,
  EARLY_PACKETS_MAX,
  EarlyFragments,
} from '../../../src/dataplane/services/early-fragments.ts';
import { skipWithoutBpf } from '../../support/bpf.ts';
import { checksum, checksum6, ipv4, ipv6 } from '../../support/frames.ts';
import { CLIENT, FlowRig, frameOf, VIP } from '../../support/kernel-flows.ts';
import { endpointOf, macOfEndpoint as M, portOf } from '../../support/overlay.ts';
import * as vips from '../../support/vips.ts';

const skip = skipWithoutBpf();
const ORDERS = ['012', '021', '102', '120', '201', '210'].map((text) => Array.from(text, Number));
const CASES = [false, true].flatMap((is6) => ORDERS.map((order) => ({ is6, order })));
const payload = 'abcdefg'.repeat(12);

/** Splits a frame's packet into three fragments. */
function split(frame: Buffer, id: number, order = [0, 1, 2]): Buffer[] {
  const is6 = frame[12] === 0x86;
  const start = is6 ? 54 : 34;
  return order.map((i) => {
    const head = Buffer.from(frame.subarray(0, start));
    const part = frame.subarray(start + i * 32, i === 2 ? undefined : start + i * 32 + 32);
    const more = i === 2 ? 0 : 1;
    if (is6) {
      const fragment = Buffer.of(head.readUInt8(20), 0, 0, i * 32 + more, 0x80, 1, id >> 8, id);
      head.fill(44, 20, 21).writeUInt16BE(8 + part.length, 18);
      return Buffer.concat([head, fragment, part]);
    }
    head.writeUInt16BE(20 + part.length, 16);
    head.writeUInt16BE(id, 18);
    head.writeUInt16BE((more << 13) | (i * 4), 20);
    head.fill(0, 24, 26).writeUInt16BE(checksum(head.subarray(14)), 24);
    return Buffer.concat([head, part]);
  });
}

/** Without their MACs, in a fixed order. */
const packetsOf = (frames: readonly Buffer[]) =>
  frames.map((frame) => frame.toString('hex', 12)).sort();

t.test('the kernel path translates fragments in any order', { skip }, async (t) => {
  const rig = new FlowRig(t);
  const pass = (frames: Buffer[]) =>
    packetsOf([
      ...frames.map((frame) => rig.pass(frame)).filter(({ length }) => length > 0),
      ...rig.pollFragments(),
    ]);
  for (const method of ['rr', 'lc']) {
    rig.setBackends([2], { method });
    for (const [i, { is6, order }] of CASES.entries()) {
      const port = (method === 'rr' ? 1000 : 2000) + i;
      const common = { is6, data: Buffer.from(payload) };
      const up = (to: number) =>
        split(frameOf({ ...common, from: CLIENT, to, ports: [port, 53] }), port, order);
      const down = (from: number) =>
        split(frameOf({ ...common, from, to: CLIENT, ports: [53, port] }), port, order);
      t.same(pass(up(VIP)), packetsOf(up(2)), `${method} ${order}`);
      t.same(pass(down(2)), packetsOf(down(VIP)), 'the answer');
      t.same(pass(down(3)), packetsOf(down(3)), 'a datagram of no flow');
    }
  }
  t.ok(rig.agent.upcalls.fragments.isEmpty);
});

t.test('the kernel path gives up on a first fragment', { skip }, async (t) => {
  const rig = new FlowRig(t);
  rig.setBackends([2]);
  rig.connect(1);
  const last = (from: number, to: number) =>
    split(frameOf({ from, to, ports: [1, 2], data: Buffer.from(payload) }), 1, [2])[0] as Buffer;
  t.same([rig.pass(last(CLIENT, VIP)).length, rig.pass(last(3, CLIENT)).length], [0, 0]);
  t.same(packetsOf(rig.pollFragments(EARLY_FRAGMENT_MS)), packetsOf([last(3, CLIENT)]));
  t.ok(rig.agent.upcalls.fragments.isEmpty);
  rig.stopAgent();
  t.same(
    rig.pass(last(3, CLIENT)),
    last(3, CLIENT),
    'without an agent other traffic does not wait',
  );
});

const addressOf = (n: number, is6: boolean) => (is6 ? `fd00:1::${n}` : `10.0.1.${n}`);
const framesOf = (sent: readonly vips.Sent[], to: string) =>
  sent.map((one) => (one.to === to ? one.frame : Buffer.alloc(0)));

t.test('the userspace path translates fragments in any order', async (t) => {
  const bench = new vips.VipBench(
    vips.vipInputs({ ports: [portOf(1)], endpoints: [endpointOf('b', 3, vips.ofService(3))] }),
  );
  for (const [i, { is6, order }] of CASES.entries()) {
    const [client, task, vip] = [1, 3, 200].map((n) => addressOf(n, is6)) as [
      string,
      string,
      string,
    ];
    const up = (to: string) =>
      split(
        vips.toVip(
          1,
          vips.udpPacket({ from: client, to, fromPort: 1000 + i, toPort: 53, payload }),
          to,
        ),
        i,
        order,
      );
    const down = (from: string, fromPort = 53) =>
      split(
        vips.frameOf(
          M(3),
          M(1),
          vips.udpPacket({ from, to: client, fromPort, toPort: 1000 + i, payload }),
          from,
        ),
        fromPort * 100 + i,
        order,
      );
    const receive = (frames: Buffer[]) =>
      packetsOf(
        framesOf(
          frames.flatMap((frame) => bench.ingress('192.0.2.98', frame)),
          'port-1',
        ),
      );
    const sent = up(vip).flatMap((frame) => bench.egress('port-1', frame));
    t.same(packetsOf(framesOf(sent, '192.0.2.98')), packetsOf(up(task)), `${order}`);
    const early = down(task).slice(0, order.indexOf(0));
    t.same(receive(down(task)), packetsOf([...down(vip), ...early]), 'the answer');
    t.same(receive(down(task, 54)), packetsOf(down(task, 54)), 'a datagram of no flow');
  }
  const lone = vips.udpPacket({ from: '10.0.1.1', to: vips.VIP, fromPort: 1, toPort: 2, payload });
  const [last, first] = split(vips.toVip(1, lone), 999, [2, 0]) as [Buffer, Buffer];
  bench.egress('port-1', last);
  t.equal(bench.stats.drops.vip_fragment, 0);
  bench.nowMs += EARLY_FRAGMENT_MS;
  t.same([bench.egress('port-1', first).length, bench.stats.drops.vip_fragment], [1, 1]);
});

t.test('a task gets its own fragments through its VIP', async () => {
  const bench = new vips.VipBench(vips.vipInputs({ endpoints: [] }));
  for (const [i, { is6, order }] of CASES.entries()) {
    const [task, vip] = [addressOf(5, is6), addressOf(200, is6)];
    const fragments = (from: string, to: string) =>
      split(
        vips.toVip(5, vips.udpPacket({ from, to, fromPort: 1000 + i, toPort: 53, payload }), to),
        i,
        order,
      );
    const sent = fragments(task, vip).flatMap((frame) => bench.egress('port-5', frame));
    same(packetsOf(framesOf(sent, 'port-5')), packetsOf(fragments(vip, task)));
  }
});

t.test('a VIP answers a fragmented ping in any order', async (t) => {
  const bench = new vips.VipBench();
  for (const { is6, order } of CASES) {
    const [client, vip] = [addressOf(1, is6), addressOf(200, is6)];
    const echo = (source: string, destination: string, type: number) => {
      const message = Buffer.concat([Buffer.of(type, 0, 0, 0, 1, 2, 3, 4), Buffer.from(payload)]);
      message.writeUInt16BE(
        is6 ? checksum6(source, destination, 58, message) : checksum(message),
        2,
      );
      const packet = is6
        ? ipv6({ source, destination, next: 58 }, message)
        : ipv4({ source, destination, protocol: 1 }, message);
      return split(vips.toVip(1, packet, vip), 7, order);
    };
    const sent = echo(client, vip, is6 ? 128 : 8).flatMap((frame) => bench.egress('port-1', frame));
    t.same(packetsOf(framesOf(sent, 'port-1')), packetsOf(echo(vip, client, is6 ? 129 : 0)));
  }
  t.equal(bench.stats.replies.vip_echo, CASES.length);
});

t.test('waiting fragments have a limit', async (t) => {
  let givenUp = 0;
  const early = new EarlyFragments(() => givenUp++);
  for (let packet = 0; packet < 100; packet++)
    for (let i = 0; i < 200; i++)
      early.hold(String(packet), undefined, Buffer.alloc(packet % 2 ? 8 : 1500), 0);
  t.equal(early.waiting().length, EARLY_PACKETS_MAX);
  const counts = early.waiting().map(([name]) => early.take(name).length);
  t.same([...new Set(counts)], [65, 192], 'enough for 64 KiB at the smallest MTU');
  t.equal(givenUp + counts.reduce((a, b) => a + b), 100 * 200);
});
