// Runs the same frames through the eBPF programs (BPF_PROG_TEST_RUN) and the packet core. The programs either do exactly
// what the core does, or punt the packet unchanged. test/e2e/data-paths.test.ts compares them on real links.

import { deepStrictEqual as same } from 'node:assert';
import { closeSync } from 'node:fs';
import t, { type Test } from 'tap';
import { Prng } from '../../../src/base/prng.ts';
import { PacketBatch, TO_PORT } from '../../../src/dataplane/core/batch.ts';
import { isErrno } from '../../../src/dataplane/io/sys.ts';
import { KernelTables } from '../../../src/dataplane/kernel/core/kernel-tables.ts';
import { withKernelTotals } from '../../../src/dataplane/kernel/core/stats.ts';
import {
  linkProgram,
  loadProgram,
  programId,
  runProgram,
} from '../../../src/dataplane/kernel/io/bpf.ts';
import { Programs } from '../../../src/dataplane/kernel/io/programs.ts';
import { BYTECODE } from '../../../src/dataplane/kernel/wire/bytecode.ts';
import { CONSTANTS, encode, indexKey } from '../../../src/dataplane/kernel/wire/layout.ts';
import {
  newOverlayCounters,
  readOverlayStats,
} from '../../../src/dataplane/overlay/core/counters.ts';
import { DEFAULT_SEGMENT_LIMITS } from '../../../src/dataplane/overlay/core/vtep.ts';
import { addressWords } from '../../../src/dataplane/services/ports/client-address.ts';
import { ServiceVtep } from '../../../src/dataplane/services/vtep/index.ts';
import { parseAddress } from '../../../src/dataplane/wire/address.ts';
import { skipWithoutBpf, withTunnelKey } from '../../support/bpf.ts';
import { deriveTables } from '../../support/derive-tables.ts';
import { diffTables, NOTHING_PUBLISHED } from '../../support/diff-tables.ts';
import {
  bytes,
  checksum,
  EXTENSION_HEADERS,
  ethernet,
  ip6,
  ipv4,
  ipv6,
  udp,
} from '../../support/frames.ts';
import { fuzzRuns } from '../../support/fuzz.ts';
import {
  endpointOf,
  identityOfEndpoint,
  inputsOf,
  macOfEndpoint,
  portOf,
  vtepAddressOf,
} from '../../support/overlay.ts';
import { damage, pick, randomFrame } from '../../support/random-frames.ts';

const skip = skipWithoutBpf();
const station = (n: number) => ({ mac: macOfEndpoint(n), ip: `10.0.1.${n}`, ip6: `fd00:1::${n}` });
const identity = (n: number) => ({ identityMac: identityOfEndpoint(n) });
/** 1 and 2 are local, 3 is at b, 4 at c, whose agent is older; 5 is unknown. */
const STATIONS = [
  ...[1, 2, 3, 4, 5].map(station),
  ...[identityOfEndpoint(2), identityOfEndpoint(2, 'earlier')].map((mac) => ({
    ...station(2),
    mac,
  })),
];
const LOOPBACK_MAC = '00:00:00:00:00:00';
const TC_ACT = { UNSPEC: -1, SHOT: 2, REDIRECT: 7 };

/** Both paths with the same tables. Port 1 has the interface index of loopback, on which test runs arrive. */
function openPaths(
  t: Test,
  { isTrusted = false, isDirect = true, segment = {}, flags = (features: number) => features } = {},
) {
  const inputs = inputsOf({
    ports: [portOf(1, { isTrusted, ...identity(1) }), portOf(2, identity(2))],
    endpoints: [endpointOf('b', 3, identity(3)), endpointOf('c', 4)],
  });
  const derived = diffTables(NOTHING_PUBLISHED, deriveTables(inputs).tables).update;
  const update = {
    ...derived,
    segmentsSet: derived.segmentsSet.map((one) => ({ ...one, ...segment })),
  };
  const programs = new Programs();
  t.teardown(() => programs.close());
  programs.maps.settings.set(
    indexKey(0),
    encode('settings', { udp_port: 4789, flags: flags(programs.features) }),
  );
  const direct = { ifindex: 9, source: 0xc000_0201, nextHop: 1 };
  const tables = new KernelTables(programs.maps, 4789, () => ({
    mtuBytes: 1500,
    ...(isDirect && { direct }),
  }));
  tables.apply(update);
  for (const { index, mac } of update.portsSet)
    tables.setLinks(index, { veth: mac % 256, tap: 100 + index, isOnHost: false });
  const counters = newOverlayCounters(false);
  const vtep = new ServiceVtep(
    { limits: DEFAULT_SEGMENT_LIMITS, hashSeed: 1, counters },
    { now: () => 0 },
  );
  vtep.apply(update);
  const batch = new PacketBatch(1 << 16);
  return {
    programs,
    userspaceStats: () => readOverlayStats(counters),
    /** From port 1, or from a sender on the underlay. @returns Pairs of port number or VTEP address, and frame. */
    userspace(data: Buffer, sender?: string) {
      batch.clear();
      batch.arena.set(parseAddress(sender ?? '::') ?? []);
      batch.arena.set(data, 128);
      batch.rowCount = 1;
      batch.rowOffset[0] = 128;
      batch.rowLength[0] = data.length;
      batch.rowPort[0] = update.portsSet.find(({ mac }) => mac % 256 === 1)?.index ?? -1;
      vtep[sender === undefined ? 'egress' : 'ingress'](batch);
      return Array.from({ length: batch.outCount }, (_, i) => {
        const isTarget = ({ index }: { index: number }) => index === batch.outTarget[i];
        const target =
          batch.outKind[i] === TO_PORT
            ? (update.portsSet.find(isTarget)?.mac ?? 0) % 256
            : update.vtepsSet.find(isTarget)?.address;
        return [target, batch.arena.subarray(batch.outOffset[i]).subarray(0, batch.outLength[i])];
      });
    },
    /** `counted` is the first counter that has changed. */
    kernel(name: 'from_endpoint' | 'from_ethernet', frame: Buffer, context?: Buffer) {
      const before: Record<string, number> = programs.counters();
      try {
        const result = runProgram(programs.loadLate(name), frame, context);
        const [counted = 'nothing'] =
          Object.entries(programs.counters()).find(([key, n]) => n !== before[key]) ?? [];
        return { ...result, counted };
      } catch (error) {
        // Recent kernels run no test on a truncated IP header.
        if (isErrno(error, 'EINVAL') && frame.length < 54)
          return { verdict: 0, frame, counted: 'not run' };
        throw error;
      }
    },
  };
}

function datagramOf(
  frame: Buffer,
  { source = vtepAddressOf('b'), destination = '192.0.2.1', port = 0xf123, vni = '001001' } = {},
) {
  const payload = udp(port, 4789, Buffer.concat([bytes(`08000000 ${vni} 00`), frame]));
  return ethernet(
    LOOPBACK_MAC,
    macOfEndpoint(9),
    0x0800,
    ipv4({ source, destination, protocol: 17 }, payload),
  );
}

const macBytes = (mac: string) => bytes(mac.replaceAll(':', ''));
const addressed = (frame: Buffer, mac: string) => Buffer.concat([macBytes(mac), frame.subarray(6)]);

function frameOf(from: number, to: number, fields = {}, payload = udp(5000, 53, Buffer.alloc(20))) {
  const packet = ipv4(
    { source: station(from).ip, destination: station(to).ip, protocol: 17, ...fields },
    payload,
  );
  return ethernet(station(to).mac, station(from).mac, 0x0800, packet);
}

const classOf = (frame: Buffer) => (frame.readUInt16BE(14) >> (frame[12] === 0x86 ? 4 : 0)) & 0xff;

/** Sets the traffic class of the first IP header. */
function withClass(frame: Buffer, value: number): Buffer {
  const copy = Buffer.from(frame);
  if (copy[12] === 0x86) copy.writeUInt16BE(0x6000 | (value << 4), 14);
  else
    copy
      .fill(value, 15, 16)
      .fill(0, 24, 26)
      .writeUInt16BE(checksum(copy.subarray(14, 34)), 24);
  return copy;
}

for (const isTrusted of [false, true])
  t.test(
    `random frames from a${isTrusted ? ' trusted' : 'n ordinary'} port`,
    { skip },
    async (t) => {
      const paths = openPaths(t, { isTrusted });
      const prng = new Prng(isTrusted ? 2 : 1);
      const seen: Record<string, number> = {};
      for (let run = 0; run < fuzzRuns(2500); run++) {
        const sent = randomFrame(prng, station(1), STATIONS);
        const { verdict, frame, counted } = paths.kernel('from_endpoint', sent);
        if (counted === 'not run') continue;
        seen[counted] = (seen[counted] ?? 0) + 1;
        same(verdict, TC_ACT.REDIRECT);
        if (counted === 'punts') same(frame, sent);
        else if (counted === 'tx_frames') {
          const destination = frame.subarray(30, 34).join('.');
          same([[destination, frame.subarray(50)]], paths.userspace(sent));
          const to = destination === vtepAddressOf('b') ? identityOfEndpoint(3) : macOfEndpoint(4);
          const expected = datagramOf(addressed(sent, to), {
            source: '192.0.2.1',
            destination,
            port: frame.readUInt16BE(34) | 0xf000,
          });
          expected[15] = classOf(sent);
          // The identification is random, and with it the checksum.
          for (const at of [18, 24]) frame.copy(expected, at, at, at + 2);
          same(frame.subarray(14), expected.subarray(14));
          same(checksum(frame.subarray(14, 34)), 0);
        } else same([[frame[5], frame]], paths.userspace(sent));
      }
      for (const kind of ['tx_frames', 'local_frames', 'arp_replies', 'advertisements', 'punts'])
        t.ok((seen[kind] ?? 0) > 20, `${kind}: ${seen[kind]}`);
    },
  );

for (const [kernel, flags] of [
  ['this kernel', (all: number) => all],
  ['a kernel without the flags for decapsulation', () => 0],
] as const)
  t.test(`random datagrams on ${kernel}`, { skip }, async (t) => {
    const paths = openPaths(t, { flags });
    const prng = new Prng(3);
    const seen = { delivered: 0, punted: 0, passed: 0 };
    for (let run = 0; run < fuzzRuns(2500); run++) {
      const whole = datagramOf(randomFrame(prng, station(3), STATIONS), {
        source: vtepAddressOf(pick(prng, [...'bbbbbbbacz'])),
        port: pick(prng, [0xf123, 0x9000]),
        vni: prng.chance(0.9) ? '001001' : '001002',
      });
      const sent = prng.chance(0.2) ? damage(prng, whole, 50, 54) : whole;
      const { verdict, frame, counted } = paths.kernel('from_ethernet', sent);
      const expected = paths.userspace(sent.subarray(42), sent.subarray(26, 30).join('.'));
      if (counted === 'rx_frames') {
        seen.delivered += 1;
        same([verdict, checksum(sent.subarray(14, 34))], [TC_ACT.REDIRECT, 0]);
        same([[frame[5], frame]], expected);
        continue;
      }
      same(
        [verdict, frame.subarray(0, 34), frame.subarray(42)],
        [TC_ACT.UNSPEC, sent.subarray(0, 34), sent.subarray(42)],
      );
      const selectsDevice = frame.readUInt16BE(34) >= CONSTANTS.SOURCE_PORT_MIN;
      seen[counted === 'punts' ? 'punted' : 'passed'] += 1;
      if (counted === 'punts') same(selectsDevice, false);
      else if (sent === whole) {
        const n = sent.subarray(50, 56).equals(macBytes(identityOfEndpoint(2)))
          ? 2
          : sent.readUInt8(55);
        same(
          [selectsDevice, expected],
          [true, [[n, addressed(sent.subarray(50), macOfEndpoint(n))]]],
        );
      }
    }
    for (const [kind, count] of Object.entries(seen)) t.ok(count > 50, `${kind}: ${count}`);
  });

t.test('routed TCP takes the vxlan device only behind a super-frame', { skip }, async (t) => {
  const { kernel, programs } = openPaths(t, { flags: () => 0 });
  const tcp = Buffer.concat([bytes('1000 0009 00000001 00000001 5010'), Buffer.alloc(1000)]);
  const isDirect = (destination: string, port: number, gsoSize: number) =>
    kernel(
      'from_ethernet',
      datagramOf(frameOf(3, 2, { protocol: 6, destination }, tcp), { port }),
      Buffer.concat([Buffer.alloc(176), indexKey(gsoSize)]),
    ).counted === 'rx_frames';
  const [own, routed] = [station(2).ip, '198.51.100.7'];
  // The super-frames of a test run have no GSO type, so the kernel decapsulates none of them.
  isDirect(own, 0xf001, 500);
  t.ok(isDirect(routed, 0xf001, 0), "an endpoint's own super-frame does not count");
  t.same([isDirect(routed, 0xf001, 500), isDirect(routed, 0xf001, 0)], [false, false]);
  t.same([isDirect(own, 0xf001, 0), isDirect(routed, 0xf002, 0)], [true, true], 'other flows');
  const { aggregates } = programs.maps;
  const time = aggregates.get(indexKey(1)) as Buffer;
  time.writeBigUInt64LE(time.readBigUInt64LE() - 100_000_000n);
  aggregates.set(indexKey(1), time);
  t.ok(isDirect(routed, 0xf001, 0), 'a tenth of a second later');
});

t.test('frames for the vxlan device have the identity MAC too', { skip }, async (t) => {
  const { kernel } = openPaths(t, { isDirect: false });
  for (const [n, mac] of [
    [3, identityOfEndpoint(3)],
    [4, macOfEndpoint(4)],
  ] as const)
    t.strictSame(kernel('from_endpoint', frameOf(1, n)), {
      verdict: TC_ACT.REDIRECT,
      frame: addressed(frameOf(1, n), mac),
      counted: 'tx_frames',
    });
});

t.test('VXLAN that the host only routes stays unchanged', { skip }, async (t) => {
  const { kernel } = openPaths(t);
  const toOther = (frame: Buffer) => datagramOf(frame, { destination: '192.0.2.77' });
  const [known, unknown] = [toOther(frameOf(3, 1)), toOther(frameOf(8, 1))];
  const envelope = Buffer.from(known).fill(0x50, 42, 43);
  for (const sent of [known, unknown, envelope])
    t.same(kernel('from_ethernet', sent), {
      verdict: TC_ACT.UNSPEC,
      frame: sent,
      counted: 'nothing',
    });
});

t.test('a punted datagram keeps a valid UDP checksum', { skip }, async (t) => {
  const sumOf = (frame: Buffer) =>
    checksum(Buffer.concat([Buffer.of(0, 17), frame.subarray(38, 40), frame.subarray(26)]));
  const sent = datagramOf(frameOf(3, 1));
  sent.writeUInt16BE(sumOf(sent), 40);
  const { frame } = openPaths(t).kernel('from_ethernet', sent);
  t.same([frame.readUInt16BE(34), sumOf(frame)], [0x7123, 0]);
  const starting = openPaths(t, { flags: () => CONSTANTS.SETTING_HANDOVER });
  t.same(
    starting.kernel('from_ethernet', frame).frame,
    sent,
    'during a handover it goes to the device',
  );
});

t.test('nothing is forwarded in bypass', { skip }, async (t) => {
  const { kernel } = openPaths(t, { flags: () => CONSTANTS.SETTING_BYPASS });
  t.equal(kernel('from_endpoint', frameOf(1, 3)).counted, 'punts');
  t.equal(kernel('from_ethernet', datagramOf(frameOf(3, 1))).verdict, TC_ACT.UNSPEC);
});

t.test('of an encrypted network, only what stays on the node is forwarded', { skip }, async (t) => {
  const prng = new Prng(4);
  const seen = new Set<string>();
  for (const [isDirect, flag] of [
    [true, 0],
    [false, CONSTANTS.SETTING_HANDOVER],
  ] as const) {
    const flags = (features: number) => features | flag;
    const paths = openPaths(t, { segment: { isEncrypted: true }, isDirect, flags });
    for (let run = 0; run < fuzzRuns(250); run++) {
      const sent = randomFrame(prng, station(1), STATIONS);
      const { frame, counted } = paths.kernel('from_endpoint', sent);
      if (counted === 'not run') continue;
      seen.add(counted);
      if (counted === 'punts') same(frame, sent);
      else same([[frame[5], frame]], paths.userspace(sent));
      const received = paths.kernel(
        'from_ethernet',
        datagramOf(randomFrame(prng, station(3), STATIONS)),
      );
      same([received.verdict, received.counted], [TC_ACT.UNSPEC, 'punts']);
    }
  }
  t.strictSame([...seen].sort(), ['advertisements', 'arp_replies', 'local_frames', 'punts']);
});

t.test('the next agent adopts no remote endpoint from one in bypass', { skip }, async (t) => {
  for (const [flags, expected] of [
    [0, 'tx_frames'],
    [CONSTANTS.SETTING_BYPASS, 'punts'],
  ] as const) {
    const { programs, kernel } = openPaths(t, { flags: () => flags });
    new Programs(programId(programs.fds.from_device)).close();
    programs.maps.settings.set(indexKey(0), encode('settings', { udp_port: 4789 }));
    const ways = [3, 2].map((to) => kernel('from_endpoint', frameOf(1, to)).counted);
    t.strictSame(ways, [expected, 'local_frames']);
  }
});

t.test(
  'DSCP is copied outwards only, and ECN crosses the tunnel as RFC 6040 says',
  { skip },
  async (t) => {
    const { kernel, programs } = openPaths(t);
    const [NOT_ECT, ECT1, ECT0, CE, DSCP] = [0, 1, 2, 3, 0xb8];
    // Figure 4: by the inner and then the outer field, in the order of their values. The vxlan device does the drop.
    const results = [
      [NOT_ECT, NOT_ECT, NOT_ECT, undefined],
      [ECT1, ECT1, ECT1, CE],
      [ECT0, ECT1, ECT0, CE],
      [CE, CE, CE, CE],
    ];
    const frame6Of = (from: number, to: number) =>
      ethernet(
        station(to).mac,
        station(from).mac,
        0x86dd,
        ipv6(
          { source: station(from).ip6, destination: station(to).ip6, next: 17 },
          udp(5000, 53, Buffer.alloc(20)),
        ),
      );
    for (const build of [frameOf, frame6Of])
      for (const [inner, row] of results.entries()) {
        const sent = kernel('from_endpoint', withClass(build(1, 3), DSCP | inner)).frame;
        t.same([sent[15], checksum(sent.subarray(14, 34))], [DSCP | inner, 0]);
        // Before Linux 6.3 the device decapsulates all of IPv6.
        if (build === frame6Of && (programs.features & CONSTANTS.SETTING_DECAP_IPV6) === 0)
          continue;
        for (const [outer, result] of row.entries()) {
          const datagram = withClass(
            datagramOf(withClass(build(3, 1), DSCP | inner)),
            0x20 | outer,
          );
          const { verdict, frame } = kernel('from_ethernet', datagram);
          t.same(
            [verdict, frame],
            result === undefined
              ? [TC_ACT.UNSPEC, datagram]
              : [TC_ACT.REDIRECT, withClass(build(3, 1), DSCP | result)],
            `inner ${inner}, outer ${outer}`,
          );
        }
      }
  },
);

t.test('the MTU applies to each segment of a super-frame', { skip }, async (t) => {
  const { kernel } = openPaths(t);
  const tcp = Buffer.concat([bytes('1000 0009 00000001 00000001 8010'), Buffer.alloc(3000)]);
  const v6 = ethernet(
    station(2).mac,
    station(1).mac,
    0x86dd,
    ipv6({ source: 'fd00:1::1', destination: 'fd00:1::2', next: 6 }, tcp),
  );
  for (const [frame, largest] of [
    [frameOf(1, 2, { protocol: 6 }, tcp), 1398],
    [frameOf(1, 2, {}, tcp), 1422],
    [v6, 1378],
    [Buffer.concat([v6.subarray(0, 54), bytes('0600 c204 00000bce'), tcp]).fill(0, 18, 21), 1378],
  ] as const) {
    const way = (gsoSize: number) =>
      kernel('from_endpoint', frame, Buffer.concat([Buffer.alloc(176), indexKey(gsoSize)])).counted;
    t.same([way(largest), way(largest + 1)], ['local_frames', 'punts']);
  }
});

t.test(
  'flows spread over source ports, and a first fragment stays with its flow',
  { skip },
  async (t) => {
    const { kernel } = openPaths(t);
    const portOfFlow = (port: number, fields = {}) =>
      kernel(
        'from_endpoint',
        frameOf(1, 3, fields, udp(port, 53, Buffer.alloc(8))),
      ).frame.readUInt16BE(34);
    t.ok(new Set(Array.from({ length: 100 }, (_, i) => portOfFlow(40_000 + i))).size > 90);
    t.equal(portOfFlow(7, { fragmentWord: 0x2000 }), portOfFlow(7));
  },
);

t.test('neighbour discovery behind extension headers goes to the agent', { skip }, async (t) => {
  const paths = openPaths(t);
  const [from, to] = [station(1), station(3)];
  const advertisement = Buffer.concat([bytes('8800 0000 20000000'), ip6(to.ip6)]);
  const countedFor = (next: number, hopLimit: number, ...parts: Buffer[]) => {
    const fields = { source: from.ip6, destination: to.ip6, next, hopLimit };
    const sent = ethernet(to.mac, from.mac, 0x86dd, ipv6(fields, Buffer.concat(parts)));
    return paths.kernel('from_endpoint', sent).counted;
  };
  for (const [next, headers] of EXTENSION_HEADERS) {
    t.equal(countedFor(next, 255, headers, advertisement), 'punts', `next header ${next}`);
    t.equal(countedFor(next, 64, headers, bytes('8000 0000 0001 0001')), 'tx_frames');
  }
});

t.test('the vxlan device drops for the same reasons as the packet thread', { skip }, async (t) => {
  for (const [from, to, sender, reason] of [
    [3, macOfEndpoint(1), 'c', 'mac_spoofed'],
    [2, macOfEndpoint(1), 'b', 'looped'],
    [3, macOfEndpoint(1), 'b', 'unsealed'],
    [3, macOfEndpoint(5), 'b', 'mac_unknown'],
    [3, macOfEndpoint(4), 'b', 'mac_remote'],
    [3, identityOfEndpoint(1, 'earlier'), 'b', 'mac_unknown'],
    [3, identityOfEndpoint(1), 'b', undefined],
    [3, macOfEndpoint(1), 'b', undefined],
  ] as const) {
    const segment = { isEncrypted: reason === 'unsealed' };
    const { programs, userspace, userspaceStats } = openPaths(t, { segment });
    const [frame, address] = [addressed(frameOf(from, 1), to), vtepAddressOf(sender)];
    const word = Buffer.from(address.split('.').map(Number)).readInt32BE();
    const code = withTunnelKey(linkProgram(BYTECODE.from_device, programs.maps), {
      vni: 0x1001,
      sender: word,
    });
    const fd = loadProgram('from_device', 'tc', code);
    t.teardown(() => closeSync(fd));
    t.strictSame(
      runProgram(fd, frame),
      reason
        ? { verdict: TC_ACT.SHOT, frame }
        : { verdict: TC_ACT.REDIRECT, frame: frameOf(from, 1) },
    );
    userspace(datagramOf(frame).subarray(42), address);
    const { drops } = withKernelTotals(userspaceStats(), programs.counters(), programs.drops(), {});
    t.strictSame(
      Object.entries(drops).filter(([, count]) => count > 0),
      reason ? [[reason, 2]] : [],
    );
    t.equal(programs.counters().drops, reason ? 1 : 0, 'the total of the kernel path');
  }
});

t.test("a lane's frame is delivered only from its sender's node", { skip }, async (t) => {
  const { programs } = openPaths(t, { segment: { isEncrypted: true } });
  const run = (sender: string) => {
    const vtep = [...addressWords(vtepAddressOf(sender))];
    const header = encode('lane_header', { type: 0x0800, vtep, flags: 1 << 27, vni: 0x1001 << 8 });
    return runProgram(programs.loadLate('from_lane'), Buffer.concat([header, frameOf(3, 1)]));
  };
  t.strictSame(run('b'), { verdict: TC_ACT.REDIRECT, frame: frameOf(3, 1) });
  run('c');
  t.match(programs.counters(), { rx_frames: 1, punts: 1 });
});

t.test('the verifier accepts the programs that are loaded late', { skip }, async (t) => {
  const programs = new Programs();
  t.teardown(() => programs.close());
  for (const name of ['from_outside', 'from_firewall', 'from_ip'] as const)
    t.ok(programs.loadLate(name) > 0, name);
});

t.test('a program without its tables drops with a reason', { skip }, async (t) => {
  const programs = new Programs();
  t.teardown(() => programs.close());
  const run = (name: keyof typeof BYTECODE) =>
    t.equal(runProgram(programs.loadLate(name), frameOf(1, 2)).verdict, TC_ACT.SHOT, name);
  for (const name of ['from_endpoint', 'from_agent', 'from_balancer', 'from_device'] as const)
    run(name);
  programs.maps.settings.set(indexKey(0), encode('settings', { flags: CONSTANTS.SETTING_BYPASS }));
  run('from_device');
  t.has(programs.drops(), { port_unknown: 3, vtep_unknown: 1, kernel_bypassed: 1 });
  t.equal(programs.counters().drops, 5);
});
