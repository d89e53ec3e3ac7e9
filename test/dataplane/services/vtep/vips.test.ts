import t from 'tap';
import { FlowExport } from '../../../../src/data-process/flow-export.ts';
import { DEFAULT_BALANCE } from '../../../../src/dataplane/services/balance/config.ts';
import { exactly } from '../../../support/exactly.ts';
import { arp, checksum, ethernet, ipv4, ipv6, solicitation } from '../../../support/frames.ts';
import { endpointOf, macOfEndpoint, NETWORK_ID, portOf } from '../../../support/overlay.ts';
import { UNREADY_CASES } from '../../../support/unready-tasks.ts';
import {
  ACK,
  FIN,
  frameOf,
  ofService,
  RST,
  readFrame,
  type Sent,
  SYN,
  tcpPacket,
  toVip,
  udpPacket,
  VIP,
  VIP_MAC_TEXT,
  VIP6,
  VipBench,
  vipInputs,
} from '../../../support/vips.ts';

const M = macOfEndpoint;
/** Output and MAC of each task. */
const TASKS: Readonly<Record<string, { to: string; mac: string }>> = {
  '10.0.1.3': { to: '192.0.2.98', mac: M(3) },
  '10.0.1.4': { to: '192.0.2.99', mac: M(4) },
  '10.0.1.5': { to: 'port-5', mac: M(5) },
};
const only = (n: number) =>
  vipInputs({
    ports: [portOf(1), portOf(2), portOf(5, n === 5 ? ofService(5) : {})],
    endpoints: [
      endpointOf('b', 3, n === 3 ? ofService(3) : {}),
      endpointOf('c', 4, n === 4 ? ofService(4) : {}),
    ],
  });
const syn = (fromPort: number, n = 1) =>
  toVip(
    n,
    tcpPacket({ from: `10.0.1.${n}`, to: VIP, fromPort, toPort: 80, flags: SYN, sequence: 99 }),
  );
const up = (fromPort: number, flags: number, more: { sequence?: number; payload?: string } = {}) =>
  toVip(1, tcpPacket({ from: '10.0.1.1', to: VIP, fromPort, toPort: 80, flags, ...more }));
const one = (sent: readonly Sent[]) => {
  if (sent.length !== 1) throw new Error(`${sent.length} frames, not one`);
  const [only] = sent;
  const { to: destination, ...seen } = readFrame(only?.frame ?? Buffer.alloc(64));
  return { ...seen, destination, to: only?.to };
};

t.test('answers ARP and neighbour discovery for a VIP', async (t) => {
  const bench = new VipBench();
  const ask = arp(1, { mac: M(1), ip: '10.0.1.1' }, { mac: '00:00:00:00:00:00', ip: VIP });
  const [reply] = bench.egress('port-1', ethernet('ff:ff:ff:ff:ff:ff', M(1), 0x0806, ask));
  t.equal(reply?.to, 'port-1');
  t.equal(reply?.frame.subarray(6, 12).toString('hex'), VIP_MAC_TEXT.replaceAll(':', ''));
  const [advertised] = bench.egress(
    'port-1',
    ethernet('33:33:ff:00:02:00', M(1), 0x86dd, solicitation('fd00:1::1', VIP6, M(1))),
  );
  t.equal(advertised?.frame.subarray(6, 12).toString('hex'), VIP_MAC_TEXT.replaceAll(':', ''));
});

t.test('balances connections over local and remote tasks, and translates replies', async (t) => {
  const bench = new VipBench();
  const reached = new Set<string>();
  for (let port = 4000; port < 4003; port++) {
    const first = one(bench.egress('port-1', syn(port)));
    const task = TASKS[readTask(first)];
    t.match(first, {
      to: task?.to,
      toMac: task?.mac,
      from: '10.0.1.1',
      toPort: 80,
      isSound: true,
    });
    reached.add(readTask(first));
    const answer = tcpPacket({
      from: readTask(first),
      to: '10.0.1.1',
      fromPort: 80,
      toPort: port,
      flags: SYN | ACK,
    });
    const frame = frameOf(first.toMac, M(1), answer, VIP);
    const back = one(
      first.to === 'port-5' ? bench.egress('port-5', frame) : bench.ingress(first.to ?? '', frame),
    );
    t.match(back, {
      to: 'port-1',
      from: VIP,
      destination: '10.0.1.1',
      fromPort: 80,
      isSound: true,
    });
    const more = one(bench.egress('port-1', up(port, ACK, { payload: 'hello' })));
    t.equal(readTask(more), readTask(first), 'the connection stays with its task');
    t.ok(more.isSound);
  }
  t.equal(reached.size, 3);
  t.equal(bench.stats.totals.vipFlows, 3);
});

t.test('a successor continues the flows with their tasks, in both directions', async (t) => {
  const bench = new VipBench();
  const ports = [4000, 4001, 4002];
  const datagram = (fromPort: number) =>
    toVip(1, udpPacket({ from: '10.0.1.1', to: VIP, fromPort, toPort: 53 }));
  const connections = ports.map((port) => one(bench.egress('port-1', syn(port))));
  const datagrams = ports.map((port) => one(bench.egress('port-1', datagram(port))));
  const next = bench.succeed(vipInputs());
  const [restored, saved] = [next, bench].map(({ vtep }) =>
    vtep
      .saveFlows()
      .vips.map((flow) => JSON.stringify(flow))
      .sort(),
  );
  t.strictSame(restored, saved);
  // In this order round robin cannot repeat its choices.
  for (const i of [2, 0, 1]) {
    const [port, first] = [ports[i]!, connections[i]!];
    const answer = { from: readTask(first), to: '10.0.1.1', fromPort: 80, toPort: port };
    const frame = frameOf(first.toMac, M(1), tcpPacket({ ...answer, flags: SYN | ACK }), VIP);
    const back =
      first.to === 'port-5' ? next.egress('port-5', frame) : next.ingress(first.to ?? '', frame);
    t.match(one(back), { to: 'port-1', from: VIP, isSound: true });
    t.match(one(next.egress('port-1', up(port, ACK))), { toMac: first.toMac, flags: ACK });
    t.equal(one(next.egress('port-1', datagram(port))).toMac, datagrams[i]?.toMac);
  }
  t.equal(next.stats.totals.vipFlows, 0, 'none is new');
  const kept = bench.succeed(only(3)).vtep.saveFlows().vips;
  t.equal(kept.length, 2, 'those of other tasks are left out');
});

t.test(
  'a later copy has only the flows with packets since the last, also ended ones',
  async (t) => {
    const bench = new VipBench(vipInputs());
    const flowsOf = ({ vtep }: VipBench) =>
      vtep.saveFlows().vips.map((flow) => JSON.stringify(flow));
    for (const port of [4000, 4001]) bench.egress('port-1', syn(port));
    const next = bench.succeed(vipInputs());
    bench.nowMs += 10;
    bench.egress('port-1', up(4001, RST));
    bench.egress('port-1', syn(4002));
    t.equal(bench.vtep.saveFlows(bench.nowMs).vips.length, 2);
    bench.copyTo(next, bench.nowMs);
    t.equal(flowsOf(next).length, 2, 'the one that was reset is closed');
    t.strictSame(flowsOf(next).sort(), flowsOf(bench).sort());
  },
);

t.test('a copy in pages misses no change, wherever the successor stops asking', async (t) => {
  const flowsOf = ({ vtep }: VipBench) =>
    vtep
      .saveFlows()
      .vips.map((flow) => JSON.stringify(flow))
      .sort();
  for (let calls = 0; calls < 9; calls++) {
    const bench = new VipBench(vipInputs());
    const next = bench.succeed(vipInputs());
    for (let port = 4000; port < 4600; port++) bench.egress('port-1', syn(port));
    const flows = new FlowExport(bench.vtep);
    for (let call = 0; call < calls; call++) {
      bench.nowMs += 1;
      const page = flows.nextPage(bench.nowMs);
      if (call === 0) t.equal(page?.vips.length, 256);
      if (page) next.vtep.restoreFlows(page);
      for (const port of [4000 + call, 4599 - call]) bench.egress('port-1', up(port, RST));
      bench.egress('port-1', syn(5000 + call));
    }
    next.vtep.restoreFlows(flows.finish());
    t.equal(flowsOf(next).length, 600 - calls);
    t.equal(flowsOf(next).join(), flowsOf(bench).join(), `after ${calls} calls`);
  }
});

/** Address of the task that a frame was sent to. */
function readTask(seen: { readonly toMac: string }): string {
  return Object.entries(TASKS).find(([, { mac }]) => mac === seen.toMac)?.[0] ?? '?';
}

t.test('translates IPv6, and UDP with and without a checksum', async (t) => {
  const bench = new VipBench(only(3));
  const udp6 = udpPacket({ from: 'fd00:1::1', to: VIP6, fromPort: 5, toPort: 53, payload: 'abc' });
  t.match(one(bench.egress('port-1', toVip(1, udp6, VIP6))), { toMac: M(3), isSound: true });
  const back6 = udpPacket({ from: 'fd00:1::3', to: 'fd00:1::1', fromPort: 53, toPort: 5 });
  const restored = one(bench.ingress('192.0.2.98', frameOf(M(3), M(1), back6, VIP6)));
  t.match(restored, { from: VIP6, isSound: true });

  const plain = udpPacket({ from: '10.0.1.1', to: VIP, fromPort: 6, toPort: 53, payload: 'x' });
  plain.writeUInt16BE(0, 26);
  const seen = bench.egress('port-1', toVip(1, plain));
  t.equal(seen[0]?.frame.readUInt16BE(40), 0, 'no checksum is added');
});

t.test('updates partial checksums', async (t) => {
  const bench = new VipBench(only(3));
  const pseudo = (to: string) => {
    const sum = Buffer.alloc(12);
    Buffer.from([10, 0, 1, 1]).copy(sum, 0);
    Buffer.from(to.split('.').map(Number)).copy(sum, 4);
    sum[9] = 6;
    sum.writeUInt16BE(20, 10);
    return ~checksum(sum) & 0xffff;
  };
  const frame = syn(4000);
  frame.writeUInt16BE(pseudo(VIP), 14 + 20 + 16);
  const [sent] = bench.egress('port-1', frame, true);
  t.equal(sent?.frame.readUInt16BE(14 + 20 + 16), pseudo('10.0.1.3'));
});

t.test('a task can connect to itself through its VIP', async (t) => {
  const bench = new VipBench(only(5));
  const ask = tcpPacket({ from: '10.0.1.5', to: VIP, fromPort: 4000, toPort: 80, flags: SYN });
  const there = one(bench.egress('port-5', toVip(5, ask)));
  t.match(there, { to: 'port-5', from: VIP, fromPort: 4000, toPort: 80, isSound: true });
  t.match(there, { fromMac: VIP_MAC_TEXT, toMac: M(5) });
  const answer = tcpPacket({
    from: '10.0.1.5',
    to: VIP,
    fromPort: 80,
    toPort: 4000,
    flags: SYN | ACK,
  });
  const back = one(bench.egress('port-5', toVip(5, answer)));
  t.match(back, { to: 'port-5', from: VIP, fromPort: 80, toPort: 4000, isSound: true });
  t.equal(bench.stats.totals.vipFlows, 1);
});

t.test('answers echo requests', async (t) => {
  const bench = new VipBench(only(3));
  const echo = Buffer.from('0800000012340001abcdef', 'hex');
  echo.writeUInt16BE(checksum(echo), 2);
  const packet = ipv4({ source: '10.0.1.1', destination: VIP, protocol: 1 }, echo);
  const [sent] = bench.egress('port-1', toVip(1, packet));
  t.equal(sent?.to, 'port-1');
  const message = sent?.frame.subarray(34) ?? Buffer.alloc(0);
  t.equal(message[0], 0);
  t.equal(checksum(message), 0);
  t.equal(sent?.frame.subarray(26, 34).toString('hex'), '0a0001c80a000101');
  t.equal(bench.stats.replies.vip_echo, 1);

  const echo6 = ipv6(
    { source: 'fd00:1::1', destination: VIP6, next: 58 },
    Buffer.from('8000000012340001', 'hex'),
  );
  t.equal(bench.egress('port-1', toVip(1, echo6, VIP6))[0]?.frame[54], 129);
});

t.test('translates ICMP errors in both directions', async (t) => {
  const bench = new VipBench(only(3));
  const asked = udpPacket({ from: '10.0.1.1', to: VIP, fromPort: 7, toPort: 53, payload: 'abcd' });
  const [sent] = bench.egress('port-1', toVip(1, asked));
  const unreachable = Buffer.concat([
    Buffer.from('0303000000000000', 'hex'),
    sent?.frame.subarray(14) ?? Buffer.alloc(0),
  ]);
  unreachable.writeUInt16BE(checksum(unreachable), 2);
  const error = ipv4({ source: '10.0.1.3', destination: '10.0.1.1', protocol: 1 }, unreachable);
  const [translated] = bench.ingress('192.0.2.98', frameOf(M(3), M(1), error, VIP));
  t.equal(translated?.frame.subarray(26, 30).join('.'), VIP, 'from the VIP');
  t.equal(translated?.frame.subarray(34 + 8 + 16, 34 + 8 + 20).join('.'), VIP, 'about the VIP');
  t.equal(checksum(translated?.frame.subarray(34) ?? Buffer.alloc(1)), 0, 'message');
  t.equal(checksum(translated?.frame.subarray(14, 34) ?? Buffer.alloc(1)), 0, 'header');
  t.equal(checksum(translated?.frame.subarray(42, 62) ?? Buffer.alloc(1)), 0, 'quoted header');

  const answer = udpPacket({ from: VIP, to: '10.0.1.1', fromPort: 53, toPort: 7 });
  const closed = Buffer.concat([Buffer.from('0303000000000000', 'hex'), answer]);
  closed.writeUInt16BE(checksum(closed), 2);
  const ours = ipv4({ source: '10.0.1.1', destination: VIP, protocol: 1 }, closed);
  const [passed] = bench.egress('port-1', toVip(1, ours));
  t.equal(passed?.to, '192.0.2.98');
  t.equal(passed?.frame.subarray(30, 34).join('.'), '10.0.1.3');
  t.equal(passed?.frame.subarray(34 + 8 + 12, 34 + 8 + 16).join('.'), '10.0.1.3');
  t.equal(checksum(passed?.frame.subarray(34) ?? Buffer.alloc(1)), 0);
});

t.test('without ready tasks, resets connections and drops datagrams', async (t) => {
  const bench = new VipBench(only(0));
  const refused = one(bench.egress('port-1', syn(4000)));
  t.match(refused, {
    to: 'port-1',
    from: VIP,
    flags: RST | ACK,
    acknowledgment: 100,
    isSound: true,
  });
  const datagram = udpPacket({ from: '10.0.1.1', to: VIP, fromPort: 9, toPort: 53 });
  t.strictSame(bench.egress('port-1', toVip(1, datagram)), []);
  t.equal(bench.stats.drops.vip_no_backend, 1);
});

t.test('draining tasks keep their flows; those of removed tasks are reset', async (t) => {
  const bench = new VipBench(only(3));
  one(bench.egress('port-1', syn(4000)));
  const draining = (rest: boolean) =>
    vipInputs({
      ports: [portOf(1), portOf(2), portOf(5)],
      endpoints: [
        ...(rest ? [endpointOf('b', 3, ofService(3, 'draining'))] : []),
        endpointOf('c', 4, ofService(4)),
      ],
    });
  bench.publish(draining(true));
  t.match(one(bench.egress('port-1', up(4000, ACK))), { toMac: M(3) });
  t.match(one(bench.egress('port-1', syn(4001))), { toMac: M(4) });
  bench.publish(draining(false));
  t.match(one(bench.egress('port-1', up(4000, ACK))), { to: 'port-1', from: VIP, flags: RST });
  const again = udpPacket({ from: '10.0.1.1', to: VIP, fromPort: 9, toPort: 53 });
  t.match(one(bench.egress('port-1', toVip(1, again))), { toMac: M(4) });
});

t.test('moves a UDP flow when its task is removed', async (t) => {
  const bench = new VipBench(only(3));
  const ask = () => {
    const datagram = udpPacket({ from: '10.0.1.1', to: VIP, fromPort: 9, toPort: 53 });
    return one(bench.egress('port-1', toVip(1, datagram)));
  };
  t.match(ask(), { toMac: M(3) });
  bench.publish(only(4));
  t.match(ask(), { toMac: M(4), isSound: true });
});

for (const { name, tasks, moves } of UNREADY_CASES)
  t.test(`a UDP flow ${name}; a connection stays`, async (t) => {
    const bench = new VipBench(only(3));
    const datagram = udpPacket({ from: '10.0.1.1', to: VIP, fromPort: 9, toPort: 53 });
    one(bench.egress('port-1', toVip(1, datagram)));
    one(bench.egress('port-1', syn(4000)));
    const endpoints = tasks.map((task, i) =>
      endpointOf(i === 0 ? 'b' : 'c', 3 + i, { ...ofService(3 + i), ...task }),
    );
    bench.publish(vipInputs({ ports: [portOf(1), portOf(2), portOf(5)], endpoints }));
    t.match(one(bench.egress('port-1', toVip(1, datagram))), { toMac: M(moves ? 4 : 3) });
    t.match(one(bench.egress('port-1', up(4000, ACK))), { toMac: M(3) });
  });

t.test('tasks of a dead node keep their flows but get no new ones', async (t) => {
  const bench = new VipBench();
  const ports = [4000, 4001, 4002];
  const flows = new Map(ports.map((port) => [port, one(bench.egress('port-1', syn(port))).toMac]));
  const members = ['a', 'b', 'c'].map((id) => ({
    id,
    state: id === 'b' ? ('dead' as const) : ('alive' as const),
  }));
  bench.publish(vipInputs({ members }));
  for (const [port, mac] of flows) {
    const sent = bench.egress('port-1', up(port, ACK));
    if (mac === M(3)) t.strictSame(sent, [], 'dropped while the node is dead');
    else t.equal(one(sent).toMac, mac);
  }
  t.equal(bench.stats.drops.vip_unreachable, 1);
  for (let port = 5000; port < 5006; port++)
    t.not(one(bench.egress('port-1', syn(port))).toMac, M(3));
  bench.publish(vipInputs());
  for (const [port, mac] of flows) t.equal(one(bench.egress('port-1', up(port, ACK))).toMac, mac);
});

t.test('resets unknown connections', async (t) => {
  const bench = new VipBench();
  const middle = tcpPacket({
    from: '10.0.1.1',
    to: VIP,
    fromPort: 4000,
    toPort: 80,
    flags: ACK,
    sequence: 7,
    acknowledgment: 1234,
    payload: 'x',
  });
  const reset = one(bench.egress('port-1', toVip(1, middle)));
  t.match(reset, { to: 'port-1', from: VIP, flags: RST, sequence: 1234, isSound: true });
  t.strictSame(bench.egress('port-1', up(4000, RST)), [], 'a reset is not answered');
});

t.test('sends a repeated SYN to another task after a second', async (t) => {
  const bench = new VipBench();
  const first = one(bench.egress('port-1', syn(4000))).toMac;
  t.equal(one(bench.egress('port-1', syn(4000))).toMac, first, 'a duplicate goes to the same task');
  bench.nowMs = 1000;
  t.not(one(bench.egress('port-1', syn(4000))).toMac, first);
  t.equal(bench.stats.totals.vipFlows, 2);
});

t.test('ejects tasks that refuse IPv4, but not those that refuse only IPv6', async (t) => {
  const V6 = {
    '10.0.1.3': 'fd00:1::3',
    '10.0.1.4': 'fd00:1::4',
    '10.0.1.5': 'fd00:1::5',
  } as const;
  const bench = new VipBench();
  let fromPort = 4000;
  /** @returns The task that received the SYN; those in `refusing` reset it. */
  const ask = (isV6: boolean, refusing: readonly string[]): string => {
    fromPort += 1;
    const [from, to] = isV6 ? ['fd00:1::1', VIP6] : ['10.0.1.1', VIP];
    const packet = tcpPacket({ from, to, fromPort, toPort: 80, flags: SYN });
    const first = one(bench.egress('port-1', toVip(1, packet, to)));
    const task = readTask(first) as keyof typeof V6;
    const answer = tcpPacket({
      from: isV6 ? V6[task] : task,
      to: from,
      fromPort: 80,
      toPort: fromPort,
      flags: refusing.includes(task) ? RST | ACK : SYN | ACK,
    });
    const frame = frameOf(first.toMac, M(1), answer, to);
    if (first.to === 'port-5') bench.egress('port-5', frame);
    else bench.ingress(first.to ?? '', frame);
    return task;
  };
  const all = Object.keys(V6);
  for (let count = 0; count < 30; count++) ask(true, all);
  t.equal(new Set([1, 2, 3].map(() => ask(false, []))).size, 3, 'all three are used over IPv4');
  for (let count = 0; count < 15; count++) ask(false, ['10.0.1.3']);
  for (let count = 0; count < 6; count++)
    t.not(ask(count % 2 === 0, []), '10.0.1.3', 'ejected for both families');
});

t.test('a port can be reused after its connection has closed', async (t) => {
  const bench = new VipBench(only(3));
  const down = (flags: number) =>
    bench.ingress(
      '192.0.2.98',
      frameOf(
        M(3),
        M(1),
        tcpPacket({
          from: '10.0.1.3',
          to: '10.0.1.1',
          fromPort: 80,
          toPort: 4000,
          flags,
          sequence: flags & SYN ? 0 : 1,
          acknowledgment: 100,
        }),
        VIP,
      ),
    );
  bench.egress('port-1', syn(4000));
  down(SYN | ACK);
  bench.egress('port-1', up(4000, FIN | ACK, { sequence: 100 }));
  t.match(one(down(FIN | ACK)), { from: VIP }, 'until both sides have closed');
  t.match(one(bench.egress('port-1', up(4000, ACK))), { toMac: M(3) }, 'including the last ACK');
  bench.nowMs = 10;
  bench.publish(only(4));
  t.match(one(bench.egress('port-1', syn(4000))), { toMac: M(4) });
});

t.test('keeps idle connections for days; resets evicted ones towards both ends', async (t) => {
  const bench = new VipBench(only(3), 4);
  const down = (toPort: number, flags: number, sequence: number) =>
    bench.ingress(
      '192.0.2.98',
      frameOf(
        M(3),
        M(1),
        tcpPacket({ from: '10.0.1.3', to: '10.0.1.1', fromPort: 80, toPort, flags, sequence }),
        VIP,
      ),
    );
  bench.egress('port-1', syn(4000));
  down(4000, SYN | ACK, 500);
  bench.egress('port-1', up(4000, ACK, { sequence: 100, payload: 'abc' }));
  bench.nowMs = 4.9 * 24 * 3_600_000;
  t.match(one(bench.egress('port-1', up(4000, ACK, { sequence: 103 }))), { toMac: M(3) });
  for (let port = 4001; port < 4004; port++) {
    bench.egress('port-1', syn(port));
    down(port, SYN | ACK, 0);
    bench.nowMs += 1;
  }
  const sent = bench.egress('port-1', syn(4010)).map(({ frame }) => readFrame(frame));
  t.match(
    sent.filter(({ flags }) => (flags & RST) !== 0),
    exactly([
      { from: VIP, toPort: 4000, sequence: 501, isSound: true },
      { from: '10.0.1.1', fromPort: 4000, sequence: 103, isSound: true },
    ]),
  );
  t.equal(bench.stats.totals.vipEvictions, 1);
  t.equal(sent.filter(({ flags }) => flags === SYN).length, 1, 'the new connection is forwarded');
});

t.test('connections expire after five days, or an hour after the first FIN', async (t) => {
  const HOUR_MS = 3_600_000;
  for (const [flags, idleMs] of [
    [ACK, 120 * HOUR_MS],
    [FIN | ACK, HOUR_MS],
  ] as const) {
    const bench = new VipBench(only(3), 2);
    const accept = tcpPacket({
      from: '10.0.1.3',
      to: '10.0.1.1',
      fromPort: 80,
      toPort: 4000,
      flags: SYN | ACK,
      acknowledgment: 100,
    });
    bench.egress('port-1', syn(4000));
    bench.ingress('192.0.2.98', frameOf(M(3), M(1), accept, VIP));
    bench.egress('port-1', up(4000, flags, { sequence: 100 }));
    const evictionsAt = (nowMs: number) => {
      bench.nowMs = nowMs;
      bench.egress('port-1', up(4001, RST));
      return bench.stats.totals.vipEvictions;
    };
    t.same([evictionsAt(idleMs), evictionsAt(idleMs + 1)], [0, 1]);
  }
});

t.test('separates flows of two services from the same client port', async (t) => {
  const other = '10.0.1.201';
  const inputs = only(3);
  const bench = new VipBench({
    ...inputs,
    endpoints: [endpointOf('b', 3, ofService(3)), endpointOf('c', 4, ofService(4, 'ready', 's2'))],
    services: [
      ...(inputs.services ?? []),
      { id: 's2', vips: [{ networkId: NETWORK_ID, address: other }], balance: DEFAULT_BALANCE },
    ],
  });
  const send = (to: string) =>
    bench.egress(
      'port-1',
      toVip(1, udpPacket({ from: '10.0.1.1', to, fromPort: 4000, toPort: 53 })),
    );
  t.equal(one(send(VIP)).toMac, M(3));
  t.equal(one(send(other)).toMac, M(4));
  for (const [from, sender, vip] of [
    [3, '192.0.2.98', VIP],
    [4, '192.0.2.99', other],
  ] as const) {
    const answer = udpPacket({
      from: `10.0.1.${from}`,
      to: '10.0.1.1',
      fromPort: 53,
      toPort: 4000,
    });
    t.equal(one(bench.ingress(sender, frameOf(M(from), M(1), answer, VIP))).from, vip);
  }
});

t.test('resets the connections of a removed service', async (t) => {
  const bench = new VipBench();
  bench.egress('port-1', syn(4000));
  bench.publish(vipInputs({ services: [] }));
  t.strictSame(bench.egress('port-1', up(4000, ACK)), []);
  t.equal(bench.stats.drops.vip_unknown, 1);
  bench.publish(vipInputs());
  t.match(one(bench.egress('port-1', up(4000, ACK))), { flags: RST });
});

t.test('does not translate direct connections to a task', async (t) => {
  const bench = new VipBench();
  bench.egress('port-1', syn(4000));
  const direct = tcpPacket({ from: '10.0.1.2', to: '10.0.1.3', fromPort: 4000, toPort: 80 });
  t.match(one(bench.egress('port-2', frameOf(M(2), M(3), direct, VIP))), { from: '10.0.1.2' });
  const back = tcpPacket({ from: '10.0.1.3', to: '10.0.1.2', fromPort: 80, toPort: 4000 });
  t.match(one(bench.ingress('192.0.2.98', frameOf(M(3), M(2), back, VIP))), { from: '10.0.1.3' });
});
