// Bounded floods of first packets from outside, through the programs alone.

import t, { type Test } from 'tap';
import { parseRanges } from '../../../../src/base/address-ranges.ts';
import { Programs } from '../../../../src/dataplane/kernel/io/programs.ts';
import { BYTECODE } from '../../../../src/dataplane/kernel/wire/bytecode.ts';
import {
  CONSTANTS,
  decode,
  encode,
  indexKey,
  PRESENT,
} from '../../../../src/dataplane/kernel/wire/layout.ts';
import {
  type FlowKey,
  FlowPacket,
} from '../../../../src/dataplane/services/kernel/wire/flow-packet.ts';
import { type FlowService, numberOfAddress } from '../../../../src/dataplane/services/offload.ts';
import { addressWords } from '../../../../src/dataplane/services/ports/client-address.ts';
import { PROTOCOL_TCP, PROTOCOL_UDP } from '../../../../src/dataplane/wire/ipv4.ts';
import { KERNEL_FLOWS } from '../../../../src/model/kernel-flows.ts';
import { skipWithoutBpf } from '../../../support/bpf.ts';
import { mac } from '../../../support/frames.ts';
import {
  ACK,
  CLIENT,
  FlowRig,
  frameOf,
  macOf,
  type Segment,
  SYN,
  VIP,
} from '../../../support/kernel-flows.ts';

const skip = skipWithoutBpf();
const { HALF_OPEN_MAX, HALF_OPEN_RESERVE, PORT_HALF_OPEN_MAX, PORT_RATES } = CONSTANTS;
const [BACKEND, DNS, WEB, MAIL] = [2, 53, 80, 25];
/** More than the LRU maps of the smallest host hold. */
const FLOOD = 9000;
const data = Buffer.from('hello');
const syn = { flags: SYN, sequence: 99 };
const synAck = { flags: SYN | ACK, sequence: 499, acknowledgment: 100 };
const ack = { flags: ACK, sequence: 100, acknowledgment: 500 };
/** The offset of `priority` in `struct __sk_buff`. */
const PRIORITY_AT = 32;
const ACCEPTED = Buffer.concat([Buffer.alloc(PRIORITY_AT), indexKey(CONSTANTS.FIREWALL_ACCEPTED)]);

const openRig = (t: Test, flags: number, flowsMax: number) =>
  new FlowRig(t, flags, new Programs(undefined, {}, BYTECODE, flowsMax));

/** Publishes three ports at the VIP's addresses, which stand for the host's. */
function openNode(t: Test, { flowsMax = KERNEL_FLOWS.min as number, balance = {} } = {}) {
  const rig = openRig(t, 0, flowsMax);
  rig.setBackends([BACKEND], balance);
  const { maps } = rig.programs;
  const { tables, store } = rig.agent;
  const addresses = [`10.0.1.${VIP}`, `fd00:1::${VIP}`].map((one) => [...addressWords(one)]);
  const vip = { vni: store.vniOf(1) ?? 0, number: numberOfAddress(addresses[0] ?? []) };
  const publish = (protocol: number, port: number, allowFrom?: string, at = addresses) => {
    const ranges = allowFrom === undefined ? undefined : parseRanges(allowFrom);
    const published = { protocol, port, targetPort: port, allowFrom: ranges };
    const service = tables.get(vip)?.service as FlowService;
    tables.set({ ...service, vni: 0, number: port, addresses: at, published }, rig.nowMs);
  };
  publish(PROTOCOL_UDP, DNS);
  for (const port of [WEB, MAIL]) publish(PROTOCOL_TCP, port);
  maps.flow_setup.set(indexKey(0), encode('flow_setup', { balancer: 3, entry: 1, is_current: 1 }));
  for (const words of addresses) maps.locals.set(encode('address', { words }), PRESENT);
  maps.external_devs.set(indexKey(1), encode('external_dev', { mtu: 1500 }));

  /** Each method returns whether the programs have translated the packet. If not, the proxy gets it. */
  const client = (port: number, service: number, is6 = false) => {
    // Test runs arrive on loopback, whose MAC is zero.
    const frame = (more: Partial<Segment>) =>
      frameOf({ from: CLIENT, to: VIP, ports: [port, service], is6, ...more }).fill(0, 0, 6);
    const up = (more: Partial<Segment> = { data }) =>
      rig.passTo('from_outside', frame(more))[5] === BACKEND;
    const open = (more: Partial<Segment> = { data }) => {
      up(more);
      const key = FlowPacket.read(frame(more))?.key(1, true) as FlowKey;
      // The firewall hands back only the packets that the programs have tagged.
      if (store.find(key)?.flow.state !== CONSTANTS.FLOW_PENDING) return false;
      return rig.passTo('from_firewall', frame(more), ACCEPTED)[5] === BACKEND;
    };
    const down = (more: Partial<Segment> = { data }) =>
      rig.pass(frameOf({ from: BACKEND, to: CLIENT, ports: [service, port], ...more }))[29] === VIP;
    return { open, up, down };
  };
  return { rig, maps, publish, client };
}

type Node = ReturnType<typeof openNode>;

const countOf = (count: number, test: (port: number) => boolean) =>
  Array.from({ length: count }, (_, i) => 10_000 + i).filter(test).length;

/**
 * Runs a step with counters that begin at these values. The programs' clock cannot be faked and resets the counters
 * each second, so a step that has crossed a second is repeated.
 */
function withCounts<Result>(
  { rig, maps }: Node,
  total: number,
  slots: Readonly<Record<number, number>>,
  step: () => Result,
): Result {
  // The programs' clock lags by a tick.
  const LAG_MS = 100;
  for (;;) {
    const second = Math.floor((rig.nowMs - LAG_MS) / 1000);
    const state = maps.flow_state.get(indexKey(0)) as Buffer;
    encode('rate', { second, count: total }).copy(state, 4);
    maps.flow_state.set(indexKey(0), state);
    for (const [slot, count] of Object.entries(slots))
      maps.rates.set(indexKey(Number(slot)), encode('rate', { second, count }));
    if (Math.floor(rig.nowMs / 1000) !== second) continue;
    const result = step();
    if (Math.floor(rig.nowMs / 1000) === second) return result;
  }
}

let lastPort = 30_000;

for (const [name, exchange] of Object.entries<(flow: ReturnType<Node['client']>) => boolean>({
  'one-way messages': ({ open }) => open(),
  'answered queries': ({ open, down }) => open() && down(),
  'pairs of queries': ({ open, up, down }) => open() && up() && down() && down(),
}))
  t.test(`${name} all pass, and displace no handshake or established flow`, { skip }, async (t) => {
    const { rig, maps, client } = openNode(t);
    const [connection, handshake, stream] = [client(1, WEB), client(2, WEB), client(3, DNS)];
    t.ok(connection.open(syn) && connection.down(synAck) && connection.up(ack));
    t.ok(handshake.open(syn) && stream.open() && stream.up());
    const isServed = (port: number) => {
      if (port % 1000 === 0) rig.deliverEvents();
      return exchange(client(port, DNS));
    };
    t.equal(countOf(FLOOD, isServed), FLOOD);
    t.ok(handshake.down(synAck) && handshake.up(ack), 'the handshake completes');
    t.ok(connection.up(ack) && stream.down() && stream.up(), 'established flows continue');
    t.ok(client(4, MAIL).open(syn), 'a new connection takes the kernel path');
    t.equal(maps.new_flows.entries().length, 3, 'only connections are in the map of handshakes');
    t.ok(maps.flows.entries().length <= KERNEL_FLOWS.min / 2 + 2, 'half is left for TCP');
  });

t.test('datagrams displace no return path of a handshake', { skip }, async (t) => {
  const rig = openRig(t, CONSTANTS.IS_INGRESS, KERNEL_FLOWS.min);
  const enter = (node: number, port: number, more = {}) =>
    rig.pass(
      frameOf({ from: 50, to: CLIENT, ports: [port, 80], ...more }).fill(mac(macOf(node)), 6, 12),
    );
  const answer = (port: number, more = {}) =>
    rig.pass(
      frameOf({ from: CLIENT, to: 50, ports: [80, port], ...more }).fill(mac(macOf(VIP)), 0, 6),
    )[5];
  enter(2, 1, syn);
  const isAnswered = (port: number) => {
    enter(3, port);
    enter(3, port);
    return answer(port) === 3;
  };
  t.equal(countOf(FLOOD, isAnswered), FLOOD);
  t.equal(answer(1, synAck), 2);
  const countKept = () => rig.programs.maps.returns.entries().length;
  t.ok(countKept() <= KERNEL_FLOWS.min / 2, 'half is left for TCP');
  rig.sweep(4 * 60_000);
  t.strictSame([countKept(), isAnswered(5), countKept()], [0, true, 1], 'a sweep frees the quota');
});

t.test('pairs of queries leave room for flows that last, and for TCP', { skip }, async (t) => {
  const { rig, maps, client } = openNode(t, { flowsMax: 16 });
  const countEstablished = () => maps.flows.entries().length;
  const flows = Array.from({ length: 20 }, (_, i) => client(1 + i, DNS));
  /** Sets the age of each flow. The programs' clock cannot be faked. */
  const setAge = (ms: number) => {
    const opened = Math.round((rig.nowMs - ms) * 1e6);
    for (const [key, value] of maps.udp_flows.entries())
      maps.udp_flows.set(key, encode('flow', { ...decode('flow', value), opened }));
  };
  t.ok(flows.every(({ open }) => open()));
  setAge(-60_000);
  t.strictSame([flows.every(({ up }) => up()), countEstablished()], [true, 4]);
  setAge(2000);
  t.strictSame([flows.every(({ up }) => up()), countEstablished()], [true, 8]);
  rig.sweep();
  t.strictSame([flows.every(({ up }) => up()), countEstablished()], [true, 8], 'after a sweep');
  rig.sweep(4 * 60_000);
  const next = client(99, DNS);
  t.strictSame([next.open() && next.up(), countEstablished()], [true, 1], 'once they have expired');
});

t.test('a flow leaves its ports to another flow that the proxy relays', { skip }, async (t) => {
  const { rig, client } = openNode(t);
  const sendAsProxy = (port: number) =>
    rig.pass(frameOf({ from: CLIENT, to: BACKEND, ports: [port, DNS], data }));
  const [query, stream, large] = [client(40_001, DNS), client(40_002, DNS), client(40_003, DNS)];
  t.ok(query.open() && query.down() && stream.open() && stream.up() && large.open());
  t.notOk(large.up({ data: Buffer.alloc(1460) }), 'the proxy gets a large datagram');
  for (const port of [40_001, 40_002, 40_003]) sendAsProxy(port);
  t.notOk(query.down() || stream.down(), 'the proxy gets its answers');
  t.ok(large.down(), 'the answer to a large datagram still follows its flow');

  const early = client(40_004, DNS);
  early.up();
  early.up({ data: Buffer.alloc(1460) });
  t.ok(early.open(), 'a large datagram has overtaken the first one at the firewall');
  sendAsProxy(40_004);
  t.ok(early.down(), 'that flow keeps its ports too');
});

t.test('a SYN flood moves only its own port to the proxy', { skip }, async (t) => {
  const node = openNode(t);
  const countTaken = (count: number, service: number, isCompleted = false) =>
    countOf(count, () => {
      const { open, down, up } = node.client(++lastPort, service);
      // A forged client never gets the SYN-ACK.
      return open(syn) && down(synAck) && (!isCompleted || up(ack));
    });
  const almost = HALF_OPEN_MAX - 2;
  t.strictSame(
    withCounts(node, almost, { [WEB]: almost, [MAIL]: PORT_HALF_OPEN_MAX - 2 }, () => [
      countTaken(4, WEB),
      countTaken(4, MAIL, true),
      node.client(++lastPort, DNS).open(),
      countTaken(4, MAIL),
    ]),
    [2, 4, true, 2],
  );
  const full = HALF_OPEN_MAX + HALF_OPEN_RESERVE;
  t.equal(
    withCounts(node, full - 1, { [MAIL]: 0 }, () => countTaken(2, MAIL)),
    1,
    'floods on many ports end with the reserve',
  );
});

t.test('only the handshakes of outside clients lower the flood counter', { skip }, async (t) => {
  const node = openNode(t);
  const { rig, maps, client } = node;
  const countAfter = (step: () => void) =>
    withCounts(node, 9, { [WEB]: 5, [DNS]: 5 }, () => {
      step();
      const total = maps.flow_state.get(indexKey(0))?.subarray(4);
      const ports = [WEB, DNS].map((port) => maps.rates.get(indexKey(port)));
      return [total, ...ports].map((bytes) => decode('rate', bytes as Buffer).count);
    });
  const connect = (isCompleted: boolean) => () => {
    const { open, down, up } = client(++lastPort, WEB);
    if (open(syn) && down(synAck) && isCompleted) up(ack);
  };
  const stream = () => {
    const { open, down, up } = client(++lastPort, DNS);
    if (open() && down()) up();
  };
  const useVip = () => {
    rig.connect(++lastPort, WEB);
    rig.open(++lastPort, { isUdp: true, service: DNS }).up({ data });
  };
  t.strictSame(countAfter(connect(false)), [10, 6, 5], 'an incomplete handshake');
  t.strictSame(countAfter(connect(true)), [9, 5, 5], 'a complete one');
  t.strictSame(countAfter(stream), [9, 5, 5], 'a UDP flow');
  t.strictSame(countAfter(useVip), [9, 5, 5], 'flows to a VIP');
});

t.test(
  'datagrams that need the data process go to the proxy beyond a rate',
  { skip },
  async (t) => {
    const node = openNode(t, { balance: { method: 'lc' } });
    const slots = { [PORT_RATES]: CONSTANTS.UDP_UPCALLS_MAX - 2 };
    t.strictSame(
      withCounts(node, 0, slots, () => [
        countOf(4, () => node.client(++lastPort, DNS).open()),
        node.client(++lastPort, WEB).open(syn),
      ]),
      [2, true],
    );
  },
);

for (const method of ['rr', 'lc'])
  t.test(`a UDP port takes only allowed clients (${method})`, { skip }, async (t) => {
    const { maps, publish, client } = openNode(t, { balance: { method } });
    const everywhere = [[0, 0, 0, 0]];
    for (const at of [undefined, everywhere])
      for (const [allowFrom, taken] of [
        ['10.0.1.1', [true, false]],
        ['10.0.1.2/31,fd00:1::2/127', [false, false]],
        ['10.0.1.9/24,10.0.1.0/24,192.0.2.1', [true, false]],
        ['10.0.1.0/24', [true, false]],
        ['::/0', [false, true]],
        ['0.0.0.0/0', [true, false]],
        ['fd00:1::/64,10.0.0.0/23', [true, true]],
        [undefined, [true, true]],
      ] as const) {
        publish(PROTOCOL_UDP, DNS, allowFrom, at);
        const found = [false, true].map((is6) => client(++lastPort, DNS, is6).open());
        t.strictSame(found, taken, String(allowFrom));
      }
    t.strictSame(maps.allowed_ranges.entries(), []);
    publish(PROTOCOL_UDP, DNS, '10.0.1.1', [[...addressWords('10.0.1.77')]]);
    t.notOk(client(++lastPort, DNS).open(), 'nor at another address of the host');
  });

t.test('the next process deletes the ranges of its predecessor', { skip }, async (t) => {
  const { rig, maps, publish, client } = openNode(t);
  publish(PROTOCOL_UDP, DNS, '10.0.1.1');
  const service = rig.agent.tables.get({ vni: 0, number: DNS })?.service as FlowService;
  rig.startAgent();
  t.ok(client(1, DNS).open(), 'they serve meanwhile');
  const published = { protocol: PROTOCOL_UDP, port: DNS, targetPort: DNS };
  const allowFrom = parseRanges('192.0.2.1');
  rig.agent.tables.set({ ...service, published: { ...published, allowFrom } }, rig.nowMs);
  t.notOk(client(2, DNS).open());
  rig.startAgent();
  rig.agent.tables.settleNetworks(new Set([0]));
  t.strictSame(maps.allowed_ranges.entries(), []);
});
