// Gives the same rules and frames to the reference function, the eBPF programs and the packet core.

import { deepStrictEqual as same } from 'node:assert';
import { setTimeout as delay } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { Prng } from '../../../src/base/prng.ts';
import { markProbeSequence } from '../../../src/dataplane/core/policy.ts';
import { KernelPolicy } from '../../../src/dataplane/kernel/core/kernel-policy.ts';
import { BpfPolicyMaps } from '../../../src/dataplane/kernel/io/policy-maps.ts';
import {
  type CountedFlows,
  FLOW_COUNTS_MAX,
  type IdentityPolicy,
  type PolicyRule,
  REFUSAL_WINDOW,
  REFUSALS_PER_SECOND,
  SESSION_CHECK_MS,
  SESSION_IDLE_MS,
} from '../../../src/dataplane/overlay/index.ts';
import {
  evaluatePolicy,
  parsePolicyIdentity,
  readPolicy,
  resolveSource,
} from '../../../src/features/policy/index.ts';
import { skipWithoutBpf } from '../../support/bpf.ts';
import { arp, bytes, EXTENSION_HEADERS, ethernet, ipv4, ipv6 } from '../../support/frames.ts';
import { fuzzRuns } from '../../support/fuzz.ts';
import { CLIENT, FlowRig, frameOf, macOf, VIP as RIG_VIP } from '../../support/kernel-flows.ts';
import { macOfEndpoint } from '../../support/overlay.ts';
import {
  macNumber,
  type PolicyPath,
  ProgramPath,
  ThreadPath,
  toUpdate,
  VNI,
} from '../../support/policy-paths.ts';
import { damage, pick } from '../../support/random-frames.ts';
import {
  ACK,
  RST,
  readFrame,
  SYN,
  tcpPacket,
  toVip,
  udpPacket,
  VIP,
  VIP_MAC_TEXT,
  VIP6,
} from '../../support/vips.ts';

const skip = skipWithoutBpf();
const kernel = skip ? undefined : new ProgramPath(t);

const DB = 'service:shop_db';
/** Endpoint 9 has no identity. */
const NAMES = new Map([
  [1, DB],
  [2, 'attachment:debug'],
  [3, 'service:shop_api'],
  [4, 'service:blog_api'],
  [5, DB],
]);
const stackOf = (name: string) => /([a-z]+)_/.exec(name)?.[1];
const identityOf = (n: number, identity = NAMES.get(n) ?? '') => ({
  vni: VNI,
  mac: macNumber(n),
  identity,
  group: stackOf(identity) && `stack:${stackOf(identity)}`,
});
const identitiesSet = [...NAMES.keys()].map((n) => identityOf(n));
const policyOf = (rules: readonly PolicyRule[], more: Partial<IdentityPolicy> = {}) => ({
  policiesSet: [{ vni: VNI, identity: DB, mode: 'enforce' as const, rules, vips: [], ...more }],
});
const fromApi = (protocol: 'tcp' | 'udp', port: number) => ({
  source: 'service:shop_api',
  ports: { protocol, from: port, to: port },
});

interface Fields {
  readonly is6?: boolean;
  readonly flags?: number;
  readonly sequence?: number;
  readonly acknowledgment?: number;
}

const addressOf = (n: number, is6 = false) => (is6 ? `fd00:1::${n}` : `10.0.1.${n}`);
const wrap = (from: number, to: number, packet: Buffer) =>
  ethernet(macOfEndpoint(to), macOfEndpoint(from), packet[0] === 0x60 ? 0x86dd : 0x0800, packet);

/** The frame is UDP if it has no flags. */
function segment(from: number, fromPort: number, to: number, toPort: number, fields: Fields = {}) {
  const ends = { from: addressOf(from, fields.is6), to: addressOf(to, fields.is6) };
  const build = fields.flags === undefined ? udpPacket : tcpPacket;
  return wrap(from, to, build({ ...ends, fromPort, toPort, ...fields }));
}

function raw(from: number, to: number, protocol: number, body: Buffer, is6 = false, more = {}) {
  const ends = { source: addressOf(from, is6), destination: addressOf(to, is6) };
  const packet = is6
    ? ipv6({ ...ends, next: protocol }, body)
    : ipv4({ ...ends, protocol, ...more }, body);
  return wrap(from, to, packet);
}

const icmp = (from: number, to: number, type: number, id: number, is6 = false) =>
  raw(from, to, is6 ? 58 : 1, Buffer.of(type, 0, 0, 0, 0, id, 0, 1), is6);

const describe = ({ flows }: CountedFlows) =>
  flows
    .map((f) => `${f.source} ${f.destination} ${f.port}/${f.protocol} ${f.verdict} ${f.count}`)
    .sort();

function onBothPaths(name: string, body: (t: Test, path: PolicyPath) => void): void {
  const run = async (t: Test, path: PolicyPath) => {
    path.apply({ identitiesSet });
    body(t, path);
  };
  t.test(`packet core: ${name}`, (t) => run(t, new ThreadPath()));
  t.test(`programs: ${name}`, { skip }, (t) => run(t, (kernel as ProgramPath).clear()));
}

const EDGES = [1, 53, 80, 255, 256, 1023, 1024, 5432, 32_767, 32_768, 65_535];
const randomPort = (prng: Prng) =>
  Math.min(65_535, Math.max(1, pick(prng, EDGES) + prng.nextBelow(3) - 1));

function randomLabels(prng: Prng): Record<string, string> {
  const rules = Array.from({ length: prng.nextBelow(6) }, () => {
    const [from, to] = [randomPort(prng), randomPort(prng)].sort((a, b) => a - b);
    const protocol = pick(prng, ['tcp', 'udp']);
    const ranges = [`:${from}/${protocol}`, `:${from}-${to}/${protocol}`];
    const sources = ['api', 'db', 'blog_api', 'stack:shop', 'stack:blog', 'container:debug', 'any'];
    return pick(prng, sources) + pick(prng, ['', ':icmp', `:${protocol}`, ...ranges, ...ranges]);
  });
  return {
    'com.docker.stack.namespace': 'shop',
    'shoal.accept': rules.join() || 'none',
    'shoal.policy': pick(prng, ['enforce', 'enforce', 'enforce', 'audit', 'off']),
  };
}

const findService = (name: string) =>
  [...NAMES.values()].includes(`service:${name}`)
    ? { 'com.docker.stack.namespace': stackOf(name) ?? '' }
    : undefined;

/** Gives random labels to endpoint 1 on all paths. @returns The policy for the reference function. */
function applyRandomPolicy(prng: Prng, paths: readonly PolicyPath[]) {
  const policy = readPolicy({ service: randomLabels(prng), network: {}, swarm: {} });
  const rules = policy?.rules.map((rule) => {
    const source = resolveSource(rule, findService);
    return {
      source: 'name' in source ? `${source.kind}:${source.name}` : 'any',
      ports: rule.ports,
    };
  });
  const update = policy
    ? policyOf(rules ?? [], { mode: policy.mode })
    : { policiesRemoved: [{ vni: VNI, identity: DB }] };
  for (const path of paths) path.apply(update);
  return policy;
}

function openAll(): PolicyPath[] {
  const paths = [new ThreadPath(), ...(kernel ? [kernel.clear()] : [])];
  for (const path of paths) path.apply({ identitiesSet });
  return paths;
}

t.test('random rules and first packets get the verdict of the reference function', async (t) => {
  const paths = openAll();
  const seen = { allowed: 0, audited: 0, denied: 0 };
  for (let seed = 0; seed < fuzzRuns(100); seed++) {
    const prng = new Prng(seed);
    const policy = applyRandomPolicy(prng, paths);
    for (let i = 0; i < 20; i++) {
      const [from, is6] = [pick(prng, [2, 3, 4, 5, 9]), prng.chance(0.5)];
      const protocol = pick(prng, ['tcp', 'tcp', 'udp', 'udp', 'icmp', 'other'] as const);
      const port = protocol === 'tcp' || protocol === 'udp' ? randomPort(prng) : 0;
      // The IP address is another endpoint's, and must not matter.
      const claimed = pick(prng, [2, 3, 4]);
      const frame = {
        tcp: () => segment(claimed, 40_000, 1, port, { is6, flags: SYN }),
        udp: () => segment(claimed, 40_000, 1, port, { is6 }),
        icmp: () => icmp(claimed, 1, is6 ? 128 : 8, 7, is6),
        other: () => raw(claimed, 1, 132, Buffer.alloc(12), is6),
      }[protocol]();
      frame[11] = from;
      const source = NAMES.get(from) ?? 'unknown';
      const attempt = { source: parsePolicyIdentity(source), protocol, port };
      const { verdict } = evaluatePolicy(policy, attempt, findService);
      seen[verdict] += 1;
      for (const path of paths) {
        const { isDelivered } = path.receive(frame);
        const expected = [`${source} ${DB} ${port}/${protocol} ${verdict} 1`];
        const counted = describe(path.takeCounts());
        same([seed, isDelivered, counted], [seed, verdict !== 'denied', expected]);
        if (protocol !== 'tcp') path.wait(SESSION_IDLE_MS + 1000);
      }
    }
  }
  t.ok(Math.min(...Object.values(seen)) > 100, JSON.stringify(seen));
});

function randomTraffic(prng: Prng, from: number, to: number): Buffer {
  const is6 = prng.chance(0.4);
  const [a, b] = [pick(prng, [53, 80, 5432]), pick(prng, [53, 80, 5432])];
  const flags = pick(prng, [SYN, SYN, SYN | ACK, ACK, ACK, RST, 0, SYN | 1]);
  const sequence = pick(prng, [1, 1, markProbeSequence(a)]);
  const tcp = segment(from, a, to, b, { flags, sequence }).subarray(34);
  const fragmentWord = pick(prng, [0x2000, 0x2001, 0x10]);
  const extension = Buffer.concat([
    bytes(pick(prng, ['0600 0001', '0600 0010', '3c00 0000'])),
    tcp,
  ]);
  return pick(prng, [
    () => segment(from, a, to, b, { is6, flags }),
    () => segment(from, a, to, b, { is6, flags, sequence }),
    () => segment(from, a, to, b, { is6 }),
    () => segment(from, a, to, b, { is6 }),
    () => icmp(from, to, pick(prng, is6 ? [1, 128, 129, 134, 143] : [0, 3, 5, 8, 13]), a % 2, is6),
    () => raw(from, to, 6, tcp.subarray(0, pick(prng, [8, 20])), false, { fragmentWord }),
    () => raw(from, to, pick(prng, [0, 44, 60]), Buffer.concat([extension, tcp]), true),
    () => raw(from, to, pick(prng, [1, 2, 47, 58]), tcp, is6),
  ])();
}

t.test('random conversations have the same outcome on both paths', { skip }, async (t) => {
  const seen = { delivered: 0, refused: 0, dropped: 0 };
  for (let seed = 0; seed < fuzzRuns(12); seed++) {
    const prng = new Prng(seed);
    const paths = openAll();
    const each = <Result>(act: (path: PolicyPath) => Result) => {
      const [first, second] = paths.map(act);
      same([seed, second], [seed, first]);
      return first as Result;
    };
    for (let step = 0; step < 400; step++) {
      const peer = pick(prng, [3, 3, 4]);
      const identity = identityOf(peer, pick(prng, [...NAMES.values()]));
      const update = pick(prng, [{ identitiesSet: [identity] }, { identitiesRemoved: [identity] }]);
      if (step % 40 === 0) applyRandomPolicy(prng, paths);
      if (step % 40 === 20) {
        const rules = pick(prng, [[], [{ source: DB }], [{ ...fromApi('udp', 53), source: DB }]]);
        each((path) => path.apply(policyOf(rules, { identity: 'service:shop_api' })));
      }
      if (prng.chance(0.04)) each((path) => path.apply(update));
      // Each wait is longer than SESSION_CHECK_MS, and no sum of them is near SESSION_IDLE_MS.
      if (prng.chance(0.05)) each((path) => path.wait(70_000));
      const sent = randomTraffic(prng, 1, peer);
      if (prng.chance(0.3)) each((path) => path.send(sent));
      let frame = randomTraffic(prng, peer, 1);
      if (prng.chance(0.2))
        frame = Buffer.concat([frame.subarray(0, 14), damage(prng, frame.subarray(14), 50, 40)]);
      if (!canRun(frame)) continue;
      const { isDelivered, answers } = each((path) => path.receive(frame));
      seen[isDelivered ? 'delivered' : answers.length > 0 ? 'refused' : 'dropped'] += 1;
      each((path) => describe(path.takeCounts()));
    }
  }
  t.ok(Math.min(...Object.values(seen)) > 100, JSON.stringify(seen));
});

/** Recent kernels run no test on a truncated IP header. */
const canRun = (frame: Buffer) => frame.length >= (frame[12] === 0x86 ? 54 : 34);

onBothPaths(
  'a denied client gets a reset or an ICMP error, and an unknown one nothing',
  (t, path) => {
    path.apply(policyOf([]));
    for (const is6 of [false, true]) {
      const syn = path.receive(segment(3, 40_000, 1, 80, { is6, flags: SYN, sequence: 9 }));
      const reset = {
        toMac: macOfEndpoint(3),
        from: addressOf(1, is6),
        fromPort: 80,
        isSound: true,
      };
      t.match(
        syn.answers.map(({ frame }) => readFrame(frame)),
        [{ ...reset, toPort: 40_000, flags: RST | ACK, acknowledgment: 10 }],
      );
      const [error] = path.receive(segment(3, 40_000, 1, 53, { is6 })).answers;
      t.equal(error?.frame.readUInt16BE(is6 ? 54 : 34), is6 ? 0x0101 : 0x030d);
    }
    t.same(path.receive(segment(9, 40_000, 1, 80, { flags: SYN })), {
      isDelivered: false,
      answers: [],
    });
  },
);

onBothPaths('refusals are limited in rate, and counts in number', (t, path) => {
  path.apply(policyOf([]));
  path.wait(1000);
  let answers = 0;
  for (let port = 1; port <= FLOW_COUNTS_MAX + 10; port++)
    answers += path.receive(segment(3, 40_000, 1, port, { flags: SYN })).answers.length;
  t.equal(answers, REFUSALS_PER_SECOND);
  const { flows, overflow } = path.takeCounts();
  t.same([flows.length, overflow], [FLOW_COUNTS_MAX, 10]);
  t.same(path.takeCounts(), { flows: [], overflow: 0 });
  path.wait(1000);
  t.equal(path.receive(segment(3, 40_000, 1, 80, { flags: SYN })).answers.length, 1);
});

onBothPaths('only the answers to its own flows reach a closed endpoint', (t, path) => {
  path.apply(policyOf([]));
  const passes = (frame: Buffer) => path.receive(frame).isDelivered;
  path.send(segment(1, 40_000, 3, 53));
  path.send(icmp(1, 3, 8, 7));
  t.ok([segment(3, 53, 1, 40_000), icmp(3, 1, 0, 7)].every(passes));
  t.ok(passes(segment(3, 80, 1, 40_000, { flags: SYN | ACK })));
  t.same(path.takeCounts().flows, [], 'answers are no flows');
  const others = [segment(4, 53, 1, 40_000), segment(3, 54, 1, 40_000), segment(3, 53, 1, 40_001)];
  t.notOk([...others, icmp(3, 1, 8, 7), icmp(3, 1, 0, 8)].some(passes));
  path.succeed({ identitiesSet, ...policyOf([]) });
  t.ok(passes(segment(3, 53, 1, 40_000)), 'also after an upgrade');
  path.wait(SESSION_IDLE_MS + 1000);
  t.notOk(passes(segment(3, 53, 1, 40_000)), 'but not after a long silence');
  path.send(segment(1, 40_000, 3, 53));
  path.apply({ identitiesSet: [identityOf(3, 'service:next')] });
  t.notOk(passes(segment(3, 53, 1, 40_000)), 'nor from the next holder of the address');
});

onBothPaths(
  'a lost permission ends the flows that had it, also older ones than the policy',
  (t, path) => {
    const data = (port: number) =>
      segment(3, 40_000, 1, port, { flags: ACK, sequence: 100, acknowledgment: 500 });
    for (const port of [80, 5432]) path.receive(segment(3, 40_000, 1, port, { flags: SYN }));
    path.receive(segment(3, 40_000, 1, 53));
    path.succeed({ identitiesSet, ...policyOf([fromApi('tcp', 5432)]) });
    t.ok(path.receive(data(5432)).isDelivered);
    const { isDelivered, answers } = path.receive(data(80));
    t.notOk(isDelivered);
    t.match(
      answers.map(({ frame }) => readFrame(frame)),
      [
        { to: addressOf(3), flags: RST, sequence: 500, isSound: true },
        { to: addressOf(1), flags: RST, sequence: 100, isSound: true },
      ],
    );
    t.ok(path.receive(answers[1]?.frame as Buffer).isDelivered, 'the task gets its reset');
    path.send(segment(1, 53, 3, 40_000));
    t.notOk(
      path.receive(segment(3, 40_000, 1, 53)).isDelivered,
      "a server's datagram opens nothing",
    );
    path.send(segment(1, 80, 3, 40_000, { flags: SYN }));
    t.ok(path.receive(data(80)).isDelivered, 'the task may connect from that port');
    path.apply({ identitiesRemoved: [identityOf(3)] });
    t.ok(path.receive(data(5432)).isDelivered, 'a client that has ended may still close');
  },
);

for (const sender of ['both', 'the server', 'the client'])
  onBothPaths(`a revoked UDP flow stays revoked while ${sender} sends`, (t, path) => {
    const [up, down] = [segment(3, 5004, 1, 5004), segment(1, 5004, 3, 5004)];
    path.apply(policyOf([fromApi('udp', 5004)]));
    t.ok(path.receive(up).isDelivered);
    path.apply(policyOf([]));
    for (let ms = 0; ms < 3 * SESSION_IDLE_MS; ms += 70_000) {
      path.wait(70_000);
      if (sender !== 'the client') path.send(down);
      if (sender !== 'the server') t.notOk(path.receive(up).isDelivered);
    }
    path.send(down);
    t.notOk(path.receive(up).isDelivered);
    path.apply(policyOf([fromApi('udp', 5004)]));
    t.ok(path.receive(up).isDelivered, 'until it is allowed again');

    path.apply({ ...policyOf([]), identitiesSet: [identityOf(3, 'service:next')] });
    path.wait(SESSION_CHECK_MS + 1000);
    t.notOk(path.receive(up).isDelivered);
    path.send(down);
    t.ok(path.receive(up).isDelivered, 'the next holder of the address may answer');
  });

onBothPaths('a flow that its destination denies has no answers', (t, path) => {
  const ofApi = (rules: readonly PolicyRule[], mode: IdentityPolicy['mode'] = 'enforce') =>
    path.apply(policyOf(rules, { identity: 'service:shop_api', mode }));
  const answers = () => {
    path.send(segment(1, 7000, 3, 7946));
    path.send(icmp(1, 3, 8, 7));
    return [segment(3, 7946, 1, 7000), icmp(3, 1, 0, 7)].map(
      (one) => path.receive(one).isDelivered,
    );
  };
  path.apply(policyOf([]));
  ofApi([]);
  t.same(answers(), [false, false], 'two closed services do not open each other');
  ofApi([{ source: 'stack:shop', ports: { protocol: 'udp', from: 7946, to: 7946 } }]);
  t.same(answers(), [true, false]);
  ofApi([{ source: DB, ports: { protocol: 'icmp', from: 0, to: 0 } }]);
  t.same(answers(), [false, true], 'the answers end with the permission');
  ofApi([], 'audit');
  t.same(answers(), [true, true]);
});

onBothPaths("Shoal's own probes get their verdict, and are not counted", (t, path) => {
  path.apply(policyOf([fromApi('tcp', 80)]));
  const passes = (port: number, fields: Fields) =>
    path.receive(segment(3, 40_000, 1, port, fields)).isDelivered;
  for (const is6 of [false, true]) {
    const probe = { is6, flags: SYN, sequence: markProbeSequence(is6 ? 0 : -1) };
    t.same([passes(80, probe), passes(81, probe)], [true, false]);
    path.wait(SESSION_CHECK_MS + 1000);
    t.ok(passes(80, { is6, flags: ACK }));
    t.same(path.takeCounts().flows, []);
  }
  passes(80, { flags: SYN, sequence: markProbeSequence(0) + 1 });
  t.same(describe(path.takeCounts()), [`service:shop_api ${DB} 80/tcp allowed 1`]);
  passes(80, { flags: SYN, sequence: markProbeSequence(0) });
  path.apply(policyOf([]));
  t.notOk(passes(80, { flags: ACK }), 'the mark does not outlast a permission');
});

t.test('the cache of passed keys hides no long flow from the counts', { skip }, async (t) => {
  const path = (kernel as ProgramPath).clear();
  path.apply({ identitiesSet });
  const data = segment(3, 40_000, 1, 5432, { flags: ACK });
  for (const frame of [segment(3, 40_000, 1, 5432, { flags: SYN }), data]) path.receive(frame);
  path.takeCounts();
  path.ageSessions(SESSION_CHECK_MS + 1000);
  // Each processor's cache expires within 1.3 s.
  let lines: string[] = [];
  for (let tries = 0; tries < 100 && lines.length === 0; tries++) {
    await delay(20);
    path.receive(data);
    lines = describe(path.takeCounts());
  }
  t.same(lines, [`service:shop_api ${DB} 5432/tcp allowed 0`]);
});

onBothPaths('flows are counted without any rule, and long ones stay visible', (t, path) => {
  const traffic = [segment(3, 40_000, 1, 5432, { flags: ACK }), segment(4, 40_000, 1, 53)];
  for (const port of [40_000, 40_001]) path.receive(segment(3, port, 1, 5432, { flags: SYN }));
  for (const frame of [...traffic, ...traffic]) path.receive(frame);
  const lines = (udp: number, tcp: number) => [
    `service:blog_api ${DB} 53/udp allowed ${udp}`,
    `service:shop_api ${DB} 5432/tcp allowed ${tcp}`,
  ];
  path.apply({ identitiesRemoved: [identityOf(4)] });
  t.same(describe(path.takeCounts()), lines(1, 2));
  path.wait(SESSION_CHECK_MS + 1000);
  for (const frame of traffic) path.receive(frame);
  t.same(describe(path.takeCounts()), lines(0, 0));
});

onBothPaths(
  'group frames are evaluated without an answer, and nothing unreadable passes',
  (t, path) => {
    path.apply(policyOf([fromApi('udp', 5353), fromApi('tcp', 80)]));
    const to = (destination: string, frame: Buffer) =>
      path.receive(Buffer.concat([bytes(destination), frame.subarray(6)]));
    const dropped = { isDelivered: false, answers: [] };
    t.ok(to('01005e0000fb', segment(3, 5353, 1, 5353)).isDelivered);
    t.same(to('ffffffffffff', segment(4, 5353, 1, 5353)), dropped);
    const request = arp(
      1,
      { mac: macOfEndpoint(4), ip: '10.0.1.4' },
      { mac: macOfEndpoint(1), ip: '10.0.1.77' },
    );
    t.ok(
      to('ffffffffffff', ethernet(macOfEndpoint(1), macOfEndpoint(4), 0x0806, request)).isDelivered,
    );
    const report = bytes('3a00 0502 0000 0100 8f00 0000 0000 0000');
    t.ok(to('333300000016', raw(4, 1, 0, report, true)).isDelivered, 'a listener report passes');
    t.notOk(
      to('333300000001', icmp(4, 1, 134, 0, true)).isDelivered,
      'a router advertisement does not',
    );
    path.takeCounts();
    t.same(
      to('02420a000163', segment(2, 5353, 1, 5353).fill(2, 11, 12)),
      dropped,
      'nor does a flooded frame',
    );
    t.same(path.takeCounts().flows, []);

    const syn = segment(3, 40_000, 1, 22, { flags: SYN }).subarray(34);
    const padding = Buffer.alloc(12, ACK);
    const short = raw(3, 1, 6, syn.subarray(0, 8), false, { fragmentWord: 0x2000 });
    t.same(
      path.receive(Buffer.concat([short, padding])),
      dropped,
      'padding is no part of a header',
    );
    for (const [next, headers] of EXTENSION_HEADERS) {
      const hidden = Buffer.from(headers);
      hidden[hidden.indexOf(0x3a)] = 6;
      t.notOk(path.receive(raw(3, 1, next, Buffer.concat([hidden, syn]), true)).isDelivered);
    }
  },
);

t.test("packet core: no other node may send from the balancer's MAC", async (t) => {
  const { bench } = new ThreadPath();
  const frame = ethernet(macOfEndpoint(1), VIP_MAC_TEXT, 0x0800, segment(3, 1, 1, 1).subarray(14));
  t.same(bench.ingress('192.0.2.98', frame), []);
  t.equal(bench.stats.drops.mac_spoofed, 1);
});

t.test('packet core: a denied client of a VIP reaches no backend and ejects none', async (t) => {
  const path = new ThreadPath();
  const { bench } = path;
  const connect = (n: number, fromPort: number, vip = VIP) => {
    const from = addressOf(n, vip === VIP6);
    const syn = tcpPacket({ from, to: vip, fromPort, toPort: 80, flags: SYN });
    return bench.egress(`port-${n}`, toVip(n, syn, vip)).map(({ frame }) => readFrame(frame));
  };
  path.apply({ identitiesSet, ...policyOf([{ source: DB }], { vips: [VIP, VIP6] }) });
  for (const vip of [VIP, VIP6])
    t.match(connect(2, 40_000, vip), [{ from: vip, flags: RST | ACK, isSound: true }]);
  t.same(describe(path.takeCounts()), [`attachment:debug ${DB} 80/tcp denied 2`]);
  t.equal(bench.stats.totals.vipFlows, 0);
  for (let port = 1; port <= 3; port++) connect(5, port);
  t.same(describe(path.takeCounts()), [`${DB} ${DB} 80/tcp allowed 1`], 'a call to itself counts');

  // This node has not heard of the policy at its VIP, and the local backend's port refuses.
  path.apply(policyOf([]));
  const resets = Array.from({ length: 60 }, (_, i) => connect(2, 41_000 + i))
    .flat()
    .filter(({ flags }) => flags & RST);
  t.same([resets.length, new Set(resets.map(({ from }) => from))], [20, new Set([VIP])]);
  t.match(bench.stats.totals, { vipFailures: 0, vipEjections: 0 });
});

t.test(
  'programs: a denied client of a VIP reaches no backend and ejects none',
  { skip },
  async (t) => {
    const rig = new FlowRig(t);
    const maps = new BpfPolicyMaps(rig.programs);
    const client = { vni: 7, mac: Number.parseInt(macOf(CLIENT).replaceAll(':', ''), 16) };
    const own = { vni: 7, identity: 'client', mode: 'enforce', rules: [], vips: [] } as const;
    const vips = [`10.0.1.${RIG_VIP}`];
    const rules = [{ source: 'client', ports: { protocol: 'udp', from: 53, to: 53 } }] as const;
    const web = { ...own, identity: 'web', vips, rules };
    rig.setBackends([2, 3]);
    maps.apply(
      toUpdate({ identitiesSet: [{ ...client, identity: 'client' }], policiesSet: [own, web] }),
    );
    rig.pass(frameOf({ from: CLIENT, to: RIG_VIP, ports: [5000, 80], flags: SYN }));
    t.same(rig.programs.maps.new_flows.entries(), [], 'the packet thread gets it');
    const query = rig.open(5000, { isUdp: true, service: 53 });
    t.ok(query.down({ data: Buffer.of(1) }).length > 0, "a closed client gets its VIP's answer");

    maps.apply(toUpdate({ policiesRemoved: [web] }));
    const backends = Array.from({ length: 20 }, (_, i) => {
      const { backend, moved } = rig.open(6000 + i);
      const ports = [80, moved] as const;
      const reset = frameOf({
        from: backend,
        to: CLIENT,
        ports,
        flags: RST | ACK,
        acknowledgment: 100,
      });
      reset.writeUInt16BE(REFUSAL_WINDOW, 48);
      t.match(readFrame(rig.pass(reset)), { from: vips[0], toPort: 6000 + i, flags: RST | ACK });
      return backend;
    });
    rig.deliverEvents();
    t.equal(backends.filter((backend) => backend === 2).length, 10);
    t.match(rig.agent.vips.totals, { vipFailures: 0, vipEjections: 0 });
  },
);

t.test('programs: a full map denies until there is room', { skip }, async (t) => {
  const path = (kernel as ProgramPath).clear();
  const { maps } = path.programs;
  const passes = (port: number) => path.receive(segment(3, 1, 1, port, { flags: SYN })).isDelivered;
  let full = '';
  const limit = (name: 'rules' | 'policies' | 'identities') => ({
    entries: () => maps[name].entries(),
    delete: (key: Buffer) => maps[name].delete(key),
    set(key: Buffer, value: Buffer) {
      if (full === name) throw new Error('E2BIG');
      maps[name].set(key, value);
    },
  });
  for (const name of ['rules', 'policies', 'identities'] as const) {
    path.clear();
    const policy = new KernelPolicy({ ...maps, [name]: limit(name) }, (text) => text.length);
    full = name;
    policy.apply(toUpdate({ identitiesSet, ...policyOf([fromApi('tcp', 80)]) }));
    t.same([passes(80), passes(81), policy.refusals > 0], [false, false, true], name);
    full = '';
    policy.retry();
    t.same([passes(80), passes(81)], [true, false]);
  }
});

t.test(
  'programs: a new process keeps adopted policies until it knows better',
  { skip },
  async (t) => {
    const path = (kernel as ProgramPath).clear();
    const open = () =>
      [80, 81, 82].filter(
        (port) => path.receive(segment(3, 1, 1, port, { flags: SYN })).isDelivered,
      );
    // These need more than one batch to be read back.
    const many = Array.from({ length: 1000 }, (_, i) => fromApi('tcp', 2000 + i));
    path.apply({ identitiesSet, ...policyOf([fromApi('tcp', 80), fromApi('tcp', 81), ...many]) });
    path.succeed({});
    t.same(open(), [80, 81]);
    path.apply(policyOf([fromApi('tcp', 81)]));
    t.same([open(), path.programs.maps.rules.entries().length], [[81], 1]);
    path.succeed({ identitiesSet });
    path.maps.settle();
    t.same([open(), path.programs.maps.rules.entries()], [[80, 81, 82], []]);
  },
);
