// Single packets through the programs for services. test/e2e/kernel-flows.test.ts has real links and published ports.

import { deepStrictEqual as same } from 'node:assert';
import { closeSync, readFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { Prng } from '../../../../src/base/prng.ts';
import { linkProgram, loadProgram, runProgram } from '../../../../src/dataplane/kernel/io/bpf.ts';
import { Programs } from '../../../../src/dataplane/kernel/io/programs.ts';
import { BYTECODE } from '../../../../src/dataplane/kernel/wire/bytecode.ts';
import {
  CONSTANTS,
  decode,
  encode,
  indexKey,
  NEW_FLOWS_MAX,
  PRESENT,
} from '../../../../src/dataplane/kernel/wire/layout.ts';
import { FlowSender } from '../../../../src/dataplane/services/kernel/core/flow-sender.ts';
import { Upcalls } from '../../../../src/dataplane/services/kernel/core/upcalls.ts';
import { instruction, OPCODES, skipWithoutBpf, withTunnelKey } from '../../../support/bpf.ts';
import { bytes, checksum, ethernet, ipv4, mac } from '../../../support/frames.ts';
import { fuzzRuns } from '../../../support/fuzz.ts';
import {
  ACK,
  CLIENT,
  FIN,
  FlowRig,
  frameOf,
  macOf,
  RST,
  type Segment,
  SYN,
  VIP,
} from '../../../support/kernel-flows.ts';
import { damage } from '../../../support/random-frames.ts';
import { UNREADY_CASES } from '../../../support/unready-tasks.ts';

const skip = skipWithoutBpf();
const MINUTE_MS = 60_000;
const data = Buffer.from('hello');

function rigOf(t: Test, ready = [2, 3, 4], balance = {}) {
  const rig = new FlowRig(t);
  rig.setBackends(ready, balance);
  return rig;
}

let lastPort = 2000;
const next = (rig: FlowRig, count: number) =>
  Array.from({ length: count }, () => rig.connect(++lastPort).backend).sort();
/** The last byte of an IPv4 source address. */
const sourceOf = (frame: Buffer) => frame[29];
/** Addresses and TCP header. */
const tail = (frame: Buffer) => frame.subarray(26);

function errorOf(from: number, to: number, about: Buffer): Buffer {
  const message = Buffer.concat([bytes('0304 0000 0000 0500'), about.subarray(14, 42)]);
  message.writeUInt16BE(checksum(message), 2);
  return ethernet(
    macOf(to),
    macOf(from),
    0x0800,
    ipv4({ source: `10.0.1.${from}`, destination: `10.0.1.${to}`, protocol: 1 }, message),
  );
}

t.test(
  'random packets, also with IP options, come out as if built for the other side',
  { skip },
  async (t) => {
    const rig = rigOf(t, [2]);
    const prng = new Prng(1);
    const random = (length: number) =>
      Buffer.from(Array.from({ length }, () => prng.nextBelow(256)));
    for (let run = 0; run < fuzzRuns(500); run++) {
      const is6 = prng.chance(0.4);
      const isTcp = prng.chance(0.5);
      const common = {
        is6,
        options: random(prng.nextBelow(11) * 4),
        data: random(prng.nextBelow(200)),
      };
      const [port, service] = [1 + prng.nextBelow(65_535), 1 + prng.nextBelow(65_535)];
      const up: Segment = {
        ...common,
        from: CLIENT,
        to: VIP,
        ports: [port, service],
        ...(isTcp && { flags: SYN }),
      };
      const sent = rig.pass(frameOf(up));
      const moved = sent.readUInt16BE(is6 ? 54 : 34 + common.options.length);
      same(moved === port, !isTcp || port < 32_768);
      same(sent, frameOf({ ...up, to: 2, ports: [moved, service] }));
      const down: Segment = {
        ...common,
        from: 2,
        to: CLIENT,
        ports: [service, moved],
        ...(isTcp && { flags: SYN | ACK }),
      };
      same(
        rig.pass(frameOf(down)).subarray(12),
        frameOf({ ...down, from: VIP, ports: [service, port] }).subarray(12),
      );
    }
    const unchecked = frameOf({ from: CLIENT, to: VIP, ports: [1, 2] }).fill(0, 40, 42);
    t.equal(rig.pass(unchecked).readUInt16BE(40), 0, 'a datagram without checksum gets none');
  },
);

t.test('super-frames with the length 0 (BIG TCP) follow their flow', { skip }, async (t) => {
  const rig = rigOf(t, [2]);
  for (const form of ['IPv4', 'IPv6', 'jumbo']) {
    const is6 = form !== 'IPv4';
    const common = { from: CLIENT, ports: [++lastPort, 80], is6 } as const;
    const bigOf = (to: number) => {
      const frame = frameOf({ ...common, to, flags: ACK, data: Buffer.alloc(3000, 7) });
      if (!is6)
        frame
          .fill(0, 16, 18)
          .fill(0, 24, 26)
          .writeUInt16BE(checksum(frame.subarray(14, 34)), 24);
      else frame.fill(0, 18, form === 'jumbo' ? 21 : 20);
      if (form !== 'jumbo') return frame;
      return Buffer.concat([
        frame.subarray(0, 54),
        bytes('0600 c204 00000bd4'),
        frame.subarray(54),
      ]);
    };
    const run = (gsoSize: number) =>
      runProgram(
        rig.programs.fds.from_endpoint,
        bigOf(VIP),
        Buffer.concat([Buffer.alloc(176), indexKey(gsoSize)]),
      );
    rig.pass(frameOf({ ...common, to: VIP, flags: SYN }));
    t.same(run(1000).frame, bigOf(2), form);
    t.same(run(0).frame, bigOf(VIP), 'without segments the length is invalid');
  }
});

t.test('ICMP errors are translated in both directions', { skip }, async (t) => {
  const rig = rigOf(t, [2]);
  const { moved } = rig.connect(40_000);
  const down = (server: number, port: number) =>
    errorOf(server, CLIENT, frameOf({ from: CLIENT, to: server, ports: [port, 80], flags: ACK }));
  const up = (server: number, port: number) =>
    errorOf(CLIENT, server, frameOf({ from: server, to: CLIENT, ports: [80, port], flags: ACK }));
  t.same(rig.pass(down(2, moved)), down(VIP, 40_000));
  t.same(rig.pass(up(VIP, 40_000)), up(2, moved));
  t.same(rig.pass(down(2, 7)), down(2, 7), 'others stay');
  t.equal(rig.pass(down(2, moved).fill(7, 36, 37)).length, 0, 'a damaged one is not repaired');
});

t.test('damaged frames never make the agent throw', { skip }, async (t) => {
  const rig = rigOf(t, [2]);
  const prng = new Prng(2);
  let answers = 0;
  const upcalls = new Upcalls({ ...rig.agent, sender: new FlowSender(() => answers++) });
  rig.connect(5000);
  for (let run = 0; run < fuzzRuns(5000); run++) {
    const plain = frameOf({
      from: CLIENT,
      to: 2,
      ports: [5000, 80],
      is6: prng.chance(0.3),
      ...(prng.chance(0.5) && { flags: SYN }),
    });
    const whole = prng.chance(0.5) ? plain : errorOf(2, CLIENT, plain);
    const frame = damage(prng, whole, whole.length, 0);
    encode('upcall_header', {
      veth: 1,
      action: prng.chance(0.2) ? CONSTANTS.ASK_EARLY_UP + prng.nextBelow(2) : prng.nextBelow(7),
    }).copy(frame);
    upcalls.answer(frame, 0);
  }
  t.ok(answers > 100);
});

t.test('turns stay strict over random changes of the backends', { skip }, async (t) => {
  const rig = rigOf(t);
  const prng = new Prng(3);
  for (let run = 0; run < 100; run++) {
    const ready = [2, 3, 4, 5, 6, 7, 8].filter(() => prng.chance(0.5));
    rig.setBackends(ready, {}, [9]);
    same(next(rig, ready.length), ready);
    same(
      [
        rig.programs.maps.backend_slots.entries().length,
        rig.programs.maps.backends.entries().length,
      ],
      [ready.length, ready.length + 1],
    );
  }
  rig.setBackends([]);
  const syn = frameOf({ from: CLIENT, to: VIP, ports: [1, 80], flags: SYN });
  t.same(rig.pass(syn), syn, 'without a backend the packet thread gets it');
});

t.test(
  'the agent chooses for other methods; without it the backends take turns',
  { skip },
  async (t) => {
    const rig = rigOf(t, [2, 3], { method: 'wrr' });
    t.same(next(rig, 5), [2, 2, 3, 3, 3]);
    rig.setBackends([2, 3, 4], { method: 'lc' });
    t.same(next(rig, 3), [4, 4, 4]);
    rig.setBackends([2, 3, 4], { preferLocal: true });
    t.same(next(rig, 2), [2, 2]);
    rig.setBackends([2, 3, 4], { affinityMs: MINUTE_MS });
    t.equal(new Set(next(rig, 6)).size, 1);
    rig.stopAgent();
    t.same(next(rig, 3), [2, 3, 4]);
  },
);

t.test(
  'a backend that aborts or stays silent is ejected, also from the turns',
  { skip },
  async (t) => {
    for (const isSilent of [false, true]) {
      const rig = rigOf(t);
      for (let port = 1; port <= 18; port++) {
        const { backend, up, down } = rig.connect(port);
        up({ flags: ACK, sequence: 100, data });
        if (backend !== 3) down({ flags: ACK, sequence: 500, data });
        else if (!isSilent) down({ flags: RST, sequence: 500 });
      }
      const lastSilentMs = rig.nowMs;
      rig.deliverEvents();
      // Silence counts if another backend has answered a later request.
      for (const { backend, up, down } of [rig.connect(19), rig.connect(20)]) {
        if (backend === 3) continue;
        up({ flags: ACK, sequence: 100, data });
        down({ flags: ACK, sequence: 500, data });
      }
      rig.deliverEvents();
      rig.agent.accounting.tick(lastSilentMs + 1000, false);
      t.match(rig.agent.vips.addOutliers([]), [{ ejections: 1, passedOver: ['3'] }]);
      t.same(next(rig, 4), [2, 2, 4, 4]);
      rig.stopAgent();
      t.same(next(rig, 4), [2, 2, 4, 4]);
    }
  },
);

t.test(
  'a connection ends by two FINs or a reset, and its port can be used again',
  { skip },
  async (t) => {
    const rig = rigOf(t, [2]);
    const { flows, replies } = rig.programs.maps;
    const state = () => [rig.activeOf(2), flows.entries().length, replies.entries().length];
    const { up, down } = rig.connect(5000);
    up({ flags: RST, sequence: 2 ** 31 });
    up({ flags: FIN | ACK, sequence: 100 });
    t.same(state(), [1, 1, 1]);
    down({ flags: FIN | ACK, sequence: 500 });
    t.same(state(), [0, 0, 0]);
    t.equal(sourceOf(down({ flags: FIN | ACK, sequence: 500 })), VIP, 'a retransmission');
    rig.connect(5000);
    t.same(state(), [1, 1, 1]);
    up({ flags: RST, sequence: 100 });
    t.same(state(), [0, 0, 0]);
    rig.pass(frameOf({ from: CLIENT, to: 2, ports: [5000, 80], flags: SYN }));
    t.equal(sourceOf(down({ flags: SYN | ACK })), 2, 'a direct connection');
  },
);

// A second CPU may record a request in the entry that the first one is moving. These tests omit the request instead.
t.test('a flow ends even if its first request was not recorded', { skip }, async (t) => {
  const rig = rigOf(t, [2]);
  const { up, down } = rig.connect(5000);
  down({ flags: FIN | ACK, sequence: 500, acknowledgment: 150 });
  t.equal(rig.activeOf(2), 1);
  up({ flags: FIN | ACK, sequence: 150, acknowledgment: 501 });
  t.same([rig.activeOf(2), rig.programs.maps.flows.entries().length], [0, 0]);
});

t.test('so does a return path', { skip }, async (t) => {
  const rig = new FlowRig(t, CONSTANTS.IS_INGRESS);
  const enter = (node: number, more: object) =>
    rig.pass(
      frameOf({ from: 50, to: CLIENT, ports: [1, 80], ...more }).fill(mac(macOf(node)), 6, 12),
    )[5];
  const answer = (more: object) =>
    rig.pass(
      frameOf({ from: CLIENT, to: 50, ports: [80, 1], ...more }).fill(mac(macOf(VIP)), 0, 6),
    );
  enter(2, { flags: SYN, sequence: 99 });
  answer({ flags: SYN | ACK, sequence: 499, acknowledgment: 100 });
  enter(2, { flags: ACK, sequence: 100, acknowledgment: 500 });
  answer({ flags: FIN | ACK, sequence: 500, acknowledgment: 150 });
  t.equal(enter(3, { flags: SYN }), 3, 'another node is refused while the connection is open');
  enter(2, { flags: FIN | ACK, sequence: 150, acknowledgment: 501 });
  t.equal(enter(3, { flags: SYN }), CLIENT);
});

t.test('a direct connection may have the port of a flow to a VIP', { skip }, async (t) => {
  for (const hasAgent of [true, false]) {
    const rig = rigOf(t, [2]);
    if (!hasAgent) rig.stopAgent();
    const vip = rig.connect(40_000);
    const up = (more: Partial<Segment>) =>
      rig.pass(frameOf({ from: CLIENT, to: 2, ports: [vip.moved, 80], ...more }));
    const moved = up({ flags: SYN, sequence: 9 }).readUInt16BE(34);
    t.not(moved, vip.moved);
    const down = (more: Partial<Segment>) =>
      rig.pass(frameOf({ from: 2, to: CLIENT, ports: [80, moved], ...more }));
    const accept = { flags: SYN | ACK, sequence: 49, acknowledgment: 10 };
    const request = { flags: ACK, sequence: 10, acknowledgment: 50, data };
    t.same(
      [down(accept), up(request)].map(tail),
      [
        frameOf({ from: 2, to: CLIENT, ports: [80, vip.moved], ...accept }),
        frameOf({ from: CLIENT, to: 2, ports: [moved, 80], ...request }),
      ].map(tail),
    );
    t.same([rig.sweep(), rig.activeOf(2)], [[], 1], 'only the flow to the VIP is counted');
    t.equal(sourceOf(vip.down({ flags: ACK, sequence: 500, data })), VIP);

    vip.up({ flags: RST, sequence: 100 });
    t.equal(up({ flags: FIN | ACK, sequence: 15 }).readUInt16BE(34), moved, 'it outlasts the flow');
    down({ flags: FIN | ACK, sequence: 50 });
    t.equal(up({ flags: SYN, sequence: 900 }).readUInt16BE(34), vip.moved, 'the next is unchanged');
    t.equal(sourceOf(vip.down({ flags: SYN | ACK, acknowledgment: 901 })), 2);
  }
});

t.test(
  'a direct connection that is a flow tries another port, or is refused',
  { skip },
  async (t) => {
    const rig = rigOf(t, [2]);
    const ports = [rig.connect(40_000).moved, 80] as const;
    const first = rig.pass(frameOf({ from: CLIENT, to: 2, ports, flags: SYN, sequence: 9 }));
    const answer = (syn: Buffer, more: Partial<Segment>) =>
      rig.pass(frameOf({ from: 2, to: CLIENT, ports: [80, syn.readUInt16BE(34)], ...more }));
    const second = answer(first, { flags: ACK, acknowledgment: 7777 });
    t.same([second[33], second[47]], [2, SYN], 'the task has another connection with those ports');
    t.same(
      tail(answer(second, { flags: RST | ACK, acknowledgment: 10 })).subarray(0, 12),
      tail(frameOf({ from: 2, to: CLIENT, ports: [80, ports[0]], flags: RST })).subarray(0, 12),
    );
  },
);

t.test(
  'idle flows time out: UDP after three minutes, TCP after five days with resets',
  { skip },
  async (t) => {
    const rig = rigOf(t, [2]);
    const datagrams = [rig.open(1, { isUdp: true }), rig.open(2, { isUdp: true })];
    datagrams[0]?.up({ data });
    rig.open(3);
    const idle = rig.connect(4);
    idle.up({ flags: ACK, sequence: 100, data });
    idle.up({ flags: SYN, sequence: 7000 });
    for (const [minutes, left] of [
      [0, 4],
      [2, 3],
      [4, 1],
      [7100, 1],
    ] as const)
      t.same([rig.sweep(minutes * MINUTE_MS), rig.activeOf(2)], [[], left]);
    t.same(
      datagrams.map(({ down }) => sourceOf(down())),
      [2, 2],
    );
    t.same(
      rig.sweep(7300 * MINUTE_MS).map(tail),
      [
        frameOf({
          from: VIP,
          to: CLIENT,
          ports: [80, 4],
          flags: RST | ACK,
          sequence: 500,
          acknowledgment: 105,
        }),
        frameOf({
          from: CLIENT,
          to: 2,
          ports: [4, 80],
          flags: RST | ACK,
          sequence: 105,
          acknowledgment: 500,
        }),
      ].map(tail),
    );
    t.same([rig.activeOf(2), rig.programs.maps.replies.entries()], [0, []]);
  },
);

t.test(
  'a connection stays with a draining task, and is reset when that is gone',
  { skip },
  async (t) => {
    const rig = rigOf(t, [2]);
    const [tcp, udp] = [rig.connect(1), rig.open(1, { isUdp: true })];
    rig.setBackends([3], {}, [2]);
    t.same([udp.up()[5], tcp.up({ flags: ACK })[5], rig.sweep(10_000)], [3, 2, []]);
    rig.setBackends([3]);
    t.same([udp.up()[5], rig.sweep(-10_000)], [3, []]);
    t.same(rig.sweep(4000).map(tail), [
      tail(
        frameOf({
          from: VIP,
          to: CLIENT,
          ports: [80, 1],
          flags: RST | ACK,
          sequence: 500,
          acknowledgment: 100,
        }),
      ),
    ]);
  },
);

t.test('a reserve keeps its flows, and gets only refused connections', { skip }, async (t) => {
  const rig = rigOf(t, [2]);
  const [tcp, udp] = [rig.connect(1), rig.open(1, { isUdp: true })];
  rig.setTasks(new Map((['reserve', 'ready'] as const).map((state, i) => [2 + i, { state }])));
  t.same([tcp.up({ flags: ACK })[5], udp.up()[5]], [2, 2]);
  t.same(next(rig, 4), [3, 3, 3, 3]);
  const retry = rig.open(2).down({ flags: RST | ACK, acknowledgment: 100 });
  t.same([retry[5], retry[47]], [2, SYN]);
  rig.setBackends([2], {}, [3]);
  t.same(next(rig, 2), [2, 2]);
});

t.test('only a member of its cluster reaches a starting task', { skip }, async (t) => {
  const rig = new FlowRig(t);
  const cluster = { memberKey: 'db' };
  rig.setTasks(new Map([[2, { state: 'starting' }]]), cluster);
  rig.setClientService('web');
  rig.stall('upcall');
  rig.pass(frameOf({ from: CLIENT, to: VIP, ports: [1, 80], flags: SYN }));
  // The rig passes a declined frame to the programs again, so let only one upcall through.
  rig.stopAgent();
  t.strictSame(
    rig.resume().map((frame) => frame.subarray(0, 6)),
    [mac(macOf(VIP))],
    'declined',
  );
  rig.startAgent();
  rig.setTasks(new Map([[2, { state: 'starting' }]]), cluster);
  rig.setClientService('db');
  const [tcp, udp] = [rig.connect(2), rig.open(2, { isUdp: true })];
  t.strictSame([tcp.backend, udp.backend], [2, 2]);
  rig.setBackends([2], cluster);
  t.strictSame([rig.sweep(10_000), tcp.up({ flags: ACK })[5]], [[], 2], 'the connection stays');
});

t.test('a task at the address of its predecessor inherits no connection', { skip }, async (t) => {
  for (const hasGap of [false, true])
    for (const key of ['2', 'successor']) {
      const rig = rigOf(t, [2]);
      rig.connect(1);
      // The programs' clock cannot be faked, and is too coarse to order closer events.
      await delay(150);
      if (hasGap) rig.setBackends([]);
      rig.setTasks(new Map([[2, { state: 'ready', key }]]));
      rig.connect(2);
      const resetPorts = rig.sweep(10_000).map((frame) => frame.readUInt16BE(36));
      t.strictSame(resetPorts, key === '2' ? [] : [1], `task ${key}, gap ${hasGap}`);
    }
});

for (const { name, tasks, moves } of UNREADY_CASES)
  t.test(
    `a UDP flow ${name}; a connection stays, also with the next agent`,
    { skip },
    async (t) => {
      const rig = rigOf(t, [2]);
      const [tcp, udp] = [rig.connect(1), rig.open(1, { isUdp: true })];
      udp.up({ data });
      rig.setTasks(new Map(tasks.map((task, i) => [2 + i, task])));
      t.ok(
        udp
          .down({ data })
          .subarray(26, 30)
          .equals(Buffer.of(10, 0, 1, VIP)),
        'a late answer',
      );
      t.equal(udp.up({ data })[5], moves ? 3 : 2);
      rig.startAgent();
      t.same([rig.sweep(10_000), tcp.up({ flags: ACK })[5]], [[], 2]);
      rig.setBackends([2]);
      t.equal(rig.open(2).backend, 2, 'the task is used again once it is ready');
    },
  );

t.test('a sweep adopts flows, and makes up for lost events', { skip }, async (t) => {
  const rig = rigOf(t, [2]);
  const [first] = [rig.connect(1), rig.connect(2)];
  rig.startAgent();
  rig.setBackends([]);
  t.same([rig.sweep(10_000), next(rig, 1)], [[], [2]], 'the earlier table serves meanwhile');
  rig.setBackends([], {}, [2]);
  t.equal(rig.activeOf(2), 3);
  first.up({ flags: RST, sequence: 100 });
  rig.loseEvents();
  rig.sweep();
  t.equal(rig.activeOf(2), 2);
});

t.test('a flood of forged handshakes replaces no established flow', { skip }, async (t) => {
  const rig = rigOf(t, [2]);
  // SHOAL_E2E_FULL=1 fills the maps.
  const count = process.env['SHOAL_E2E_FULL'] ? rig.programs.flowsMax : 200;
  const portsOf = (i: number) => [80 + (i >> 14), 1 + (i % 16_384)] as const;
  for (let i = 0; i < count; i++) {
    rig.connect(portsOf(i)[1], portsOf(i)[0]);
    if (i % 1000 === 0) rig.deliverEvents();
  }
  for (let port = 1; port < 1.5 * NEW_FLOWS_MAX; port++) {
    const { up, down } = rig.open(port, { service: 7 });
    if (port % 100 !== 0) continue;
    down({ flags: SYN | ACK, sequence: 499, acknowledgment: 100 });
    up({ flags: ACK, sequence: 100, acknowledgment: 501 });
  }
  t.equal(rig.activeOf(2), count + NEW_FLOWS_MAX);
  const { flows, replies } = rig.programs.maps;
  t.equal(
    Array.from(flows.batches(), ({ length }) => length).reduce((a, b) => a + b),
    count,
  );
  for (let i = 0; i < count; i++)
    same(
      sourceOf(
        rig.pass(frameOf({ from: 2, to: CLIENT, ports: portsOf(i), flags: ACK, sequence: 500 })),
      ),
      VIP,
    );
  const [a = 0, b = 0] = [flows, replies].map(({ fd }) =>
    Number(/memlock:\s*(\d+)/.exec(readFileSync(`/proc/self/fdinfo/${fd}`, 'latin1'))?.[1]),
  );
  t.ok(a + b < 450 * 2 ** 20, `${count} flows take ${(a + b) >> 20} MiB`);
});

t.test(
  'a flow that finds the table full is counted, and keeps its backend',
  { skip },
  async (t) => {
    const rig = new FlowRig(t, 0, new Programs(undefined, {}, BYTECODE, 4));
    rig.setBackends([2, 3, 4]);
    const flows = Array.from({ length: 7 }, (_, i) => rig.connect(1 + i));
    t.strictSame(
      [rig.programs.maps.flows.entries().length, rig.programs.drops().flow_table_full],
      [4, 3],
    );
    const send = () =>
      flows.map(({ up }) => up({ flags: ACK, sequence: 100, acknowledgment: 500 })[5]);
    const backends = flows.map(({ backend }) => backend);
    t.strictSame(send(), backends);
    rig.programs.maps.new_flows.drain();
    const reached = send();
    t.strictSame(reached.slice(0, 4), backends.slice(0, 4));
    t.notOk(
      reached.slice(4).some((to) => backends.includes(to ?? 0)),
      'a replaced one reaches no task',
    );
  },
);

t.test('a task answers through the node that its client entered by', { skip }, async (t) => {
  const rig = new FlowRig(t, CONSTANTS.IS_INGRESS);
  const enter = (node: number, port: number, more = {}) =>
    rig.pass(
      frameOf({ from: 50, to: CLIENT, ports: [port, 80], ...more }).fill(mac(macOf(node)), 6, 12),
    );
  const answer = (port: number, more = {}) =>
    rig.pass(
      frameOf({ from: CLIENT, to: 50, ports: [80, port], ...more }).fill(mac(macOf(VIP)), 0, 6),
    )[5];
  enter(2, 1, { flags: SYN });
  t.equal(answer(1, { flags: SYN | ACK }), 2);
  enter(2, 1, { flags: ACK, acknowledgment: 1 });
  enter(3, 1);
  enter(3, 1);
  for (let port = 2; port < 1.5 * NEW_FLOWS_MAX; port++) enter(4, port, { flags: SYN });
  t.same([answer(1, { flags: ACK }), answer(1)], [2, 3], 'also after a SYN flood');
  const [reset, prohibited] = [enter(4, 1, { flags: SYN }), enter(4, 1)];
  t.same(
    [reset[5], reset[47], prohibited[5], prohibited.readUInt16BE(34)],
    [4, RST | ACK, 4, 0x030d],
    'a second node is refused',
  );
  enter(2, 1, { flags: RST });
  rig.sweep(4 * MINUTE_MS);
  t.same(
    [enter(4, 1, { flags: SYN })[5], enter(4, 1)[5]],
    [CLIENT, CLIENT],
    'until the flows have ended',
  );
});

t.test('a port in TIME-WAIT needs no agent on either node', { skip }, async (t) => {
  const task = new FlowRig(t, CONSTANTS.IS_INGRESS);
  task.stopAgent();
  const enter = (node: number, flags: number) =>
    task.pass(
      frameOf({ from: 50, to: CLIENT, ports: [1, 80], flags }).fill(mac(macOf(node)), 6, 12),
    );
  const answer = (flags: number) =>
    task.pass(
      frameOf({ from: CLIENT, to: 50, ports: [80, 1], flags }).fill(mac(macOf(VIP)), 0, 6),
    )[5];
  enter(2, SYN);
  answer(SYN | ACK);
  answer(FIN | ACK);
  enter(2, FIN | ACK);
  enter(3, SYN);
  t.equal(answer(ACK), 3, 'the task answers through the second node');

  const entry = rigOf(t, [2]);
  entry.stopAgent();
  t.equal(sourceOf(entry.open(5000).down({ flags: ACK })), VIP, 'its ACK reaches the client');
});

t.test(
  'beyond a rate, first packets of outside clients are left to the proxy',
  { skip },
  async (t) => {
    const rig = new FlowRig(t);
    const { maps } = rig.programs;
    const fromOutside = rig.programs.loadLate('from_outside');
    maps.flow_setup.set(indexKey(0), encode('flow_setup', { entry: 1, is_current: 1 }));
    maps.frontends.set(encode('frontend', { port: 80, protocol: 6 }), encode('service_id', {}));
    maps.locals.set(encode('address', { words: [0, 0, 0xffff, 0x0a00_013c] }), PRESENT);
    const synOf = (port: number, to = 60) =>
      frameOf({ from: 50, to, ports: [port, 80], flags: SYN }).fill(0, 0, 6);
    runProgram(fromOutside, synOf(1));
    t.same(maps.new_flows.entries(), [], 'nothing at a link that has joined a bond');
    maps.external_devs.set(indexKey(1), encode('external_dev', { mtu: 1500 }));
    runProgram(fromOutside, synOf(1, 61));
    t.same(maps.new_flows.entries(), [], 'nothing for a packet that the host only routes');
    const frames = Array.from({ length: 3 * CONSTANTS.HALF_OPEN_MAX }, (_, port) => synOf(port));
    const startMs = rig.nowMs;
    for (const frame of frames) same(runProgram(fromOutside, frame), { verdict: -1, frame });
    // The programs' clock lags by a tick.
    const seconds = 1 + Math.ceil((rig.nowMs - startMs + 10) / 1000);
    const shares = maps.new_flows.entries().length / CONSTANTS.HALF_OPEN_MAX;
    t.ok(shares >= 1 && shares <= seconds);
  },
);

const REDIRECT_NEIGH = 152;
const ROUTED = 99;

/**
 * Loads a program in which `bpf_redirect_neigh` returns `ROUTED`.
 *
 * @param tunnelFlags Of `bpf_skb_set_tunnel_key`, with which each packet first gets tunnel metadata.
 */
function loadTraced(t: Test, rig: FlowRig, name: keyof typeof BYTECODE, tunnelFlags?: number) {
  const code = linkProgram(BYTECODE[name], rig.programs.maps);
  const call = instruction(OPCODES.call, { value: REDIRECT_NEIGH });
  for (let at = 0; at < code.length; at += call.length)
    if (call.equals(code.subarray(at, at + call.length)))
      instruction(OPCODES.set, { value: ROUTED }).copy(code, at);
  const fd = loadProgram(
    name,
    'tc',
    tunnelFlags === undefined ? code : withTunnelKey(code, { flags: tunnelFlags }),
  );
  t.teardown(() => closeSync(fd));
  return fd;
}

t.test('no packet with tunnel metadata is routed by bpf_redirect_neigh', { skip }, async (t) => {
  const rig = rigOf(t, [2]);
  const gate = 0x12_3456;
  const balancer = loadTraced(t, rig, 'from_balancer');
  // Metadata of an IPv4 tunnel, of an IPv6 tunnel, and none.
  const [over4, over6, plain] = [0, 1, undefined].map((flags) =>
    loadTraced(t, rig, 'from_agent', flags),
  ) as [number, number, number];
  for (const is6 of [false, true]) {
    rig.pass(frameOf({ from: CLIENT, to: VIP, ports: [++lastPort, 53], data, is6 }));
    const { flows, udp_flows, settings } = rig.programs.maps;
    for (const map of [flows, udp_flows])
      for (const [key, value] of map.entries())
        map.set(key, encode('flow', { ...decode('flow', value), ingress_ifindex: gate }));
    const answer = { to: CLIENT, ports: [53, lastPort], data, is6 } as const;
    const sent = frameOf({ ...answer, from: 2 });
    const expected = frameOf({ ...answer, from: VIP });
    t.equal(runProgram(plain, sent).verdict, ROUTED, 'without metadata there is no detour');
    for (const program of [over4, over6]) {
      const { verdict, frame } = runProgram(program, sent);
      t.not(verdict, ROUTED);
      t.same([frame.readUInt16LE(4), frame.readUInt32BE(8)], [CONSTANTS.DO_ANSWER, gate]);
      t.same(runProgram(balancer, frame), { verdict: ROUTED, frame: expected });
    }
    // On a newer kernel only packets from the vxlan device take the detour. Test runs arrive on link 1.
    for (const device of [1, 9]) {
      settings.set(indexKey(0), encode('settings', { device, flags: CONSTANTS.SETTING_DECAP_GSO }));
      t.equal(runProgram(plain, sent).verdict === ROUTED, device !== 1);
    }
    settings.set(indexKey(0), encode('settings', {}));
  }
});
