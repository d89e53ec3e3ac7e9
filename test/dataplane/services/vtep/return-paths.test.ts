import t from 'tap';
import { PacketBatch } from '../../../../src/dataplane/core/batch.ts';
import { ReturnPaths } from '../../../../src/dataplane/services/vtep/core/return-paths.ts';
import { ipv4, ipv6 } from '../../../support/frames.ts';
import {
  endpointOf,
  inputsOf,
  macOfEndpoint,
  NETWORK_ID,
  portOf,
} from '../../../support/overlay.ts';
import {
  ACK,
  FIN,
  frameOf,
  RST,
  readFrame,
  type Segment,
  type Sent,
  SYN,
  tcpPacket,
  udpPacket,
  VIP_MAC_TEXT,
  VipBench,
} from '../../../support/vips.ts';

const CLIENT = '203.0.113.7';
const CLIENT6 = '2001:db8::7';
const TASK = '10.0.1.5';
const TASK6 = 'fd00:1::5';

/** Local: task 5 and this node's ingress endpoint 1. Ingress endpoints of `b` and `c`: 3 and 4. */
const inputs = inputsOf({
  networks: [
    {
      id: NETWORK_ID,
      vni: 4097,
      subnets: [{ subnet: '10.0.1.0/24' }, { subnet: 'fd00:1::/64' }],
      spec: { ingress: true },
    },
  ],
  ports: [portOf(1), portOf(5)],
  endpoints: [endpointOf('b', 3), endpointOf('c', 4)],
});

const bench = () => new VipBench(inputs);

/** Packet from the client to the task, forwarded by ingress endpoint `node`. */
function inward(node: number, change: Partial<Segment> = {}): Buffer {
  const segment = {
    from: CLIENT,
    to: TASK,
    fromPort: 4000,
    toPort: 80,
    flags: SYN,
    sequence: change.flags === undefined ? 0 : 1,
    ...change,
  };
  return frameOf(macOfEndpoint(node), macOfEndpoint(5), tcpPacket(segment), segment.from);
}

/** Reply of the task, whose next hop for clients is the VTEP. */
function answer(change: Partial<Segment> = {}): Buffer {
  const segment = {
    from: TASK,
    to: CLIENT,
    fromPort: 80,
    toPort: 4000,
    flags: ACK,
    acknowledgment: 1,
    ...change,
  };
  return frameOf(macOfEndpoint(5), VIP_MAC_TEXT, tcpPacket(segment), segment.from);
}

function inwardUdp(node: number, change: Partial<Segment> = {}): Buffer {
  const segment = { from: CLIENT, to: TASK, fromPort: 4000, toPort: 80, ...change };
  return frameOf(macOfEndpoint(node), macOfEndpoint(5), udpPacket(segment), segment.from);
}

function answerUdp(change: Partial<Segment> = {}): Buffer {
  const segment = { from: TASK, to: CLIENT, fromPort: 80, toPort: 4000, ...change };
  return frameOf(macOfEndpoint(5), VIP_MAC_TEXT, udpPacket(segment), segment.from);
}

/** ICMP error of the task's kernel about a packet. */
function errorAbout(frame: Buffer): Buffer {
  const quoted = frame.subarray(14);
  const is4 = frame.readUInt16BE(12) === 0x0800;
  const [type, code] = is4 ? [3, 3] : [1, 4];
  const message = Buffer.concat([Buffer.from([type, code, 0, 0, 0, 0, 0, 0]), quoted]);
  const [from, to] = is4 ? [TASK, CLIENT] : [TASK6, CLIENT6];
  const packet = is4
    ? ipv4({ source: from, destination: to, protocol: 1 }, message)
    : ipv6({ source: from, destination: to, next: 58 }, message);
  return frameOf(macOfEndpoint(5), VIP_MAC_TEXT, packet, from);
}

/** A fragment of a UDP reply; only the first one contains the real ports. */
function fragment(isFirst: boolean, identification: number): Buffer {
  const frame = isFirst ? answerUdp() : answerUdp({ fromPort: 1, toPort: 2 });
  frame.writeUInt16BE(identification, 18);
  frame.writeUInt16BE(isFirst ? 0x2000 : 8, 20);
  return frame;
}

function fragment6(isFirst: boolean, identification: number): Buffer {
  const udp = udpPacket({ from: TASK6, to: CLIENT6, fromPort: 80, toPort: 4000 }).subarray(40);
  const header = Buffer.from([17, 0, 0, isFirst ? 1 : 8, 0, 0, 0, identification]);
  const message = Buffer.concat([header, isFirst ? udp : Buffer.alloc(8)]);
  const packet = ipv6({ source: TASK6, destination: CLIENT6, next: 44 }, message);
  return frameOf(macOfEndpoint(5), VIP_MAC_TEXT, packet, TASK6);
}

const one = (sent: readonly Sent[]) => {
  t.equal(sent.length, 1);
  return { ...readFrame(sent[0]?.frame ?? Buffer.alloc(64)), output: sent[0]?.to };
};

t.test('sends replies to the node that forwarded the request', async (t) => {
  const vtep = bench();
  t.match(one(vtep.ingress('192.0.2.98', inward(3))), { output: 'port-5', from: CLIENT });
  t.match(one(vtep.egress('port-5', answer())), {
    output: '192.0.2.98',
    toMac: macOfEndpoint(3),
    fromMac: macOfEndpoint(5),
    isSound: true,
  });
  t.match(one(vtep.ingress('192.0.2.99', inward(4, { fromPort: 4001 }))), { output: 'port-5' });
  t.equal(one(vtep.egress('port-5', answer({ toPort: 4001 }))).output, '192.0.2.99');
  t.equal(
    one(vtep.egress('port-5', answer())).output,
    '192.0.2.98',
    'each connection has its own path',
  );
});

t.test('supports clients of the task’s own node, and IPv6', async (t) => {
  const vtep = bench();
  const v6 = { from: CLIENT6, to: TASK6 };
  t.equal(one(vtep.egress('port-1', inward(1, v6))).output, 'port-5');
  const back = one(vtep.egress('port-5', answer({ from: TASK6, to: CLIENT6 })));
  t.match(back, { output: 'port-1', toMac: macOfEndpoint(1) });
});

t.test('drops packets to clients without a return path', async (t) => {
  const vtep = bench();
  t.strictSame(vtep.egress('port-5', answer()), []);
  vtep.ingress('192.0.2.98', inward(3));
  t.strictSame(vtep.egress('port-5', answer({ toPort: 4001 })), []);
  t.equal(vtep.stats.drops.return_unknown, 2);
  t.strictSame(vtep.egress('port-5', answerUdp()), [], 'TCP paths do not apply to UDP');
});

t.test(
  'resets a second node’s connection from the same client port until the first has closed',
  async (t) => {
    const vtep = bench();
    vtep.ingress('192.0.2.98', inward(3));
    const refusal = one(vtep.ingress('192.0.2.99', inward(4, { sequence: 41 })));
    t.match(refusal, {
      output: '192.0.2.99',
      toMac: macOfEndpoint(4),
      from: TASK,
      fromPort: 80,
      toPort: 4000,
      flags: RST | ACK,
      acknowledgment: 42,
      isSound: true,
    });
    t.strictSame(vtep.ingress('192.0.2.99', inward(4, { flags: ACK })), []);
    t.equal(vtep.stats.drops.return_conflict, 1);
    t.equal(
      one(vtep.egress('port-5', answer())).output,
      '192.0.2.98',
      'the first path is unchanged',
    );

    vtep.egress('port-5', answer({ flags: FIN | ACK }));
    t.match(one(vtep.ingress('192.0.2.99', inward(4))), { flags: RST | ACK }, 'half-closed');
    vtep.ingress('192.0.2.98', inward(3, { flags: FIN | ACK }));
    t.match(
      one(vtep.ingress('192.0.2.99', inward(4))),
      { flags: RST | ACK },
      'the task is in TIME-WAIT',
    );
    vtep.nowMs += 59_999;
    t.match(one(vtep.ingress('192.0.2.99', inward(4))), { flags: RST | ACK });
    vtep.nowMs += 1;
    t.equal(one(vtep.ingress('192.0.2.99', inward(4))).output, 'port-5');
    t.equal(one(vtep.egress('port-5', answer())).output, '192.0.2.99');
  },
);

t.test('no waiting time if the client closed first or the connection was reset', async (t) => {
  const vtep = bench();
  vtep.ingress('192.0.2.98', inward(3));
  vtep.ingress('192.0.2.98', inward(3, { flags: FIN | ACK }));
  vtep.egress('port-5', answer({ flags: FIN | ACK }));
  t.equal(one(vtep.ingress('192.0.2.99', inward(4))).output, 'port-5');
  vtep.egress('port-5', answer({ flags: FIN | ACK }));
  vtep.egress('port-5', answer({ flags: RST }));
  t.equal(one(vtep.ingress('192.0.2.98', inward(3))).output, 'port-5');
});

t.test('the same node may reuse the port at once', async (t) => {
  const vtep = bench();
  vtep.ingress('192.0.2.98', inward(3));
  vtep.egress('port-5', answer({ flags: FIN | ACK }));
  vtep.ingress('192.0.2.98', inward(3, { flags: FIN | ACK }));
  t.equal(one(vtep.ingress('192.0.2.98', inward(3))).output, 'port-5');
  t.match(
    one(vtep.ingress('192.0.2.99', inward(4))),
    { flags: RST | ACK },
    'and the port is in use again',
  );
});

t.test('an idle connection expires', async (t) => {
  const vtep = bench();
  vtep.ingress('192.0.2.98', inward(3));
  vtep.nowMs = 150_000;
  t.equal(one(vtep.ingress('192.0.2.99', inward(4))).output, 'port-5');
});

t.test('learns no paths to endpoints', async (t) => {
  const vtep = bench();
  t.equal(one(vtep.ingress('192.0.2.98', inward(3, { from: '10.0.1.3' }))).output, 'port-5');
  t.strictSame(vtep.egress('port-5', answer({ to: '10.0.1.3' })), [], 'no path was learned');
});

t.test('replaces the longest idle entry when full', async (t) => {
  const paths = new ReturnPaths(7, () => true, 4);
  const batch = new PacketBatch(1 << 12);
  const learn = (fromPort: number, nowMs: number) => {
    const frame = inward(3, { fromPort });
    batch.arena.set(frame, 0);
    return paths.learn(batch, 0, 0, frame.length, nowMs);
  };
  const hasPath = (toPort: number) => {
    const frame = answer({ toPort });
    batch.arena.set(frame, 0);
    return paths.steer(batch, 0, 0, frame.length, 0);
  };
  for (let port = 1; port <= 4; port++) t.equal(learn(port, port), 'learned');
  learn(1, 5);
  learn(5, 6);
  t.strictSame([1, 2, 3, 4, 5].map(hasPath), [true, false, true, true, true]);
});

t.test('learns return paths of UDP flows, IPv4 and IPv6', async (t) => {
  const vtep = bench();
  for (const ends of [
    { from: CLIENT, to: TASK },
    { from: CLIENT6, to: TASK6 },
  ]) {
    const back = { from: ends.to, to: ends.from };
    t.match(one(vtep.ingress('192.0.2.98', inwardUdp(3, ends))), { output: 'port-5' });
    t.match(one(vtep.egress('port-5', answerUdp(back))), {
      output: '192.0.2.98',
      toMac: macOfEndpoint(3),
      isSound: true,
    });
    t.strictSame(vtep.egress('port-5', answerUdp({ ...back, toPort: 4001 })), []);
    t.strictSame(vtep.egress('port-5', answer(back)), [], 'UDP paths do not apply to TCP');
  }
});

t.test('routes ICMP errors by the quoted packet', async (t) => {
  const vtep = bench();
  for (const ends of [
    { from: CLIENT, to: TASK },
    { from: CLIENT6, to: TASK6 },
  ]) {
    for (const frame of [inwardUdp(3, ends), inward(3, ends)]) {
      t.strictSame(vtep.egress('port-5', errorAbout(frame)), [], 'no path yet');
      vtep.ingress('192.0.2.98', frame);
      const { output, toMac } = one(vtep.egress('port-5', errorAbout(frame)));
      t.strictSame({ output, toMac }, { output: '192.0.2.98', toMac: macOfEndpoint(3) });
    }
    const quotesAnError = errorAbout(errorAbout(inwardUdp(3, ends)));
    t.strictSame(vtep.egress('port-5', quotesAnError), []);
  }
});

t.test('later fragments follow the first one', async (t) => {
  const vtep = bench();
  vtep.ingress('192.0.2.98', inwardUdp(3));
  vtep.ingress('192.0.2.99', inwardUdp(4, { from: CLIENT6, to: TASK6 }));
  for (const [make, output] of [
    [fragment, '192.0.2.98'],
    [fragment6, '192.0.2.99'],
  ] as const) {
    t.strictSame(vtep.egress('port-5', make(false, 7)), [], 'before the first fragment');
    t.equal(vtep.egress('port-5', make(true, 7))[0]?.to, output);
    t.equal(vtep.egress('port-5', make(false, 7))[0]?.to, output);
    t.strictSame(vtep.egress('port-5', make(false, 8)), [], 'of another packet');
  }
});

t.test(
  'answers a second node’s datagrams from the same client port with an ICMP error',
  async (t) => {
    const vtep = bench();
    for (const [ends, header] of [
      [{ from: CLIENT, to: TASK }, '030d'],
      [{ from: CLIENT6, to: TASK6 }, '0101'],
    ] as const) {
      vtep.ingress('192.0.2.98', inwardUdp(3, ends));
      const asked = inwardUdp(4, ends);
      const [refusal] = vtep.ingress('192.0.2.99', asked);
      t.equal(refusal?.to, '192.0.2.99');
      const at = header === '030d' ? 34 : 54;
      t.equal(refusal?.frame.toString('hex', at, at + 2), header);
      t.strictSame(refusal?.frame.subarray(at + 8), asked.subarray(14), 'quotes the packet');
      t.equal(readFrame(refusal?.frame ?? Buffer.alloc(64)).toMac, macOfEndpoint(4));
      const back = one(vtep.egress('port-5', answerUdp({ from: ends.to, to: ends.from })));
      t.equal(back.output, '192.0.2.98', 'the first path is unchanged');
    }
    t.equal(vtep.stats.replies.return_prohibited, 2);
    for (let i = 0; i < 200; i++) vtep.ingress('192.0.2.99', inwardUdp(4));
    t.ok(vtep.stats.drops.return_conflict > 0, 'errors are rate-limited');
  },
);

t.test('replies refresh UDP paths', async (t) => {
  const vtep = bench();
  vtep.ingress('192.0.2.98', inwardUdp(3));
  vtep.nowMs = 100_000;
  vtep.egress('port-5', answerUdp());
  vtep.nowMs = 200_000;
  t.not(vtep.ingress('192.0.2.99', inwardUdp(4))[0]?.to, 'port-5');
});

t.test('paths of removed nodes cause no conflict', async (t) => {
  const vtep = bench();
  vtep.ingress('192.0.2.98', inwardUdp(3));
  vtep.ingress('192.0.2.98', inward(3));
  vtep.publish({ ...inputs, endpoints: [endpointOf('c', 4)] });
  t.equal(vtep.egress('port-5', answerUdp()).length, 0);
  for (const frame of [inwardUdp(4), inward(4)])
    t.equal(one(vtep.ingress('192.0.2.99', frame)).output, 'port-5');
  t.equal(one(vtep.egress('port-5', answerUdp())).output, '192.0.2.99');
});

t.test('a UDP flood does not replace TCP paths', async (t) => {
  const vtep = bench();
  vtep.ingress('192.0.2.98', inward(3));
  vtep.nowMs = 1;
  for (let n = 0; n < 200_000; n++) {
    const from = `198.51.${(n >> 16) & 255}.${(n >> 8) & 255}`;
    vtep.ingress('192.0.2.99', inwardUdp(4, { from, fromPort: 1 + (n & 255) }));
  }
  t.equal(one(vtep.egress('port-5', answer())).output, '192.0.2.98');
});

t.test('a successor returns answers to the nodes that the flows came through', async (t) => {
  const first = bench();
  first.nowMs = 1_000_000;
  first.ingress('192.0.2.98', inward(3));
  first.ingress('192.0.2.99', inwardUdp(4));
  const next = first.succeed(inputs);
  t.strictSame(
    [answer(), answerUdp()].map((frame) => next.egress('port-5', frame).map(({ to }) => to)),
    [['192.0.2.98'], ['192.0.2.99']],
  );
  t.notOk(
    next.ingress('192.0.2.99', inward(4)).some(({ to }) => to === 'port-5'),
    'and knows a conflict',
  );
});
