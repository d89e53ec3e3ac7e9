import t from 'tap';
import { Prng } from '../../src/base/prng.ts';
import { encodeProbe } from '../../src/dataplane/wire/tcp-reset.ts';
import { Classifier } from '../../src/faults/core/classifier.ts';
import { affectedNothing, describeAffected } from '../../src/faults/core/describe.ts';
import { mergeParts } from '../../src/faults/core/listing.ts';
import { Matcher } from '../../src/faults/core/matching.ts';
import type { Party } from '../../src/faults/core/parties.ts';
import { planRequests } from '../../src/faults/core/requests.ts';
import { Schedule } from '../../src/faults/core/schedule.ts';
import type { FaultNode } from '../../src/faults/core/selectors.ts';
import { Shaper } from '../../src/faults/core/shaper.ts';
import { deriveServiceTargets } from '../../src/faults/core/task-targets.ts';
import {
  ENDED_MAX,
  type FaultRequest,
  type PartState,
  partSchema,
} from '../../src/faults/wire/messages.ts';
import { faultHost, readDestination } from '../../src/faults/wire/packet.ts';
import { encodeResets } from '../../src/faults/wire/resets.ts';
import { SwarmError } from '../../src/model/swarm-error.ts';
import { fuzzRuns } from '../support/fuzz.ts';
import { fc } from '../support/properties.ts';

type Flags = Omit<FaultRequest, 'fault'>;

const NODES = ['n0', 'n1', 'n2', 'n3'].map(
  (id): FaultNode => ({
    id,
    name: id,
    address: '',
    role: 'worker',
    labels: {},
    isReady: true,
    isSelf: id === 'n0',
  }),
);

/** The service comes first, and has the address ending in 0. Replica N runs on node N. */
function service(
  name: string,
  replicas: number,
  subnet: number,
  more: Partial<Party> = {},
): Party[] {
  const slots = Array.from({ length: replicas }, (_, i) => i + 1);
  const common = { names: [`service:${name}`], networkIds: ['net'], ...more };
  return [
    { ...common, nodeIds: slots.map((slot) => `n${slot}`) },
    ...slots.map((slot) => ({
      ...common,
      names: [...common.names, `task:${name}.${slot}`],
      nodeIds: [`n${slot}`],
      aliases: [`10.0.${subnet}.${slot}`, `fd0${subnet}::${slot}`, `${name}-${slot}`],
    })),
  ];
}

const PARTIES = [
  ...service('db', 3, 1),
  ...service('web', 2, 2),
  ...service('kv_etcd', 5, 3),
  ...service('user-service', 1, 4),
  ...service('80', 1, 5),
  ...service('bare', 1, 6, { isOnHost: true, networkIds: ['host'] }),
  { names: ['attachment:box'], networkIds: ['net'], nodeIds: ['n1'] },
];

const plan = (fault: string, flags: Flags = {}) =>
  planRequests(
    [{ fault, ...flags }],
    { nodes: NODES, defaults: { stack: 'kv' }, parties: () => PARTIES },
    { origin: () => ({ id: fault.slice(0, 64), by: '' }), seed: () => 7 },
  );
const faultsOf = (fault: string, flags?: Flags) =>
  plan(fault, flags).map(({ parts }) => partSchema.parse(parts.get('n0')).fault);
const faultOf = (fault: string, flags?: Flags) => faultsOf(fault, flags)[0]!;

t.test('resolves replicas, ports and addresses', async (t) => {
  for (const [where, text] of Object.entries({
    'task:db.2-service:db.3': 'task:db.2 | task:db.3',
    'task:10.0.1.2:5432 - Container:db-3': 'task:db.2:5432 | task:db.3',
    'task:FD01:0::2|task:[fd01::3]:80': 'task:db.2 | task:db.3:80',
    'task:etcd.1-service:etcd': 'task:kv_etcd.1 | service:kv_etcd',
    'task:user-service-port:80': 'task:user-service.1 | port:80',
    'service:user-service:8080-service:db': 'service:user-service:8080 | service:db',
    'service:db-service:80': 'service:db | service:80',
    'service:db-address:192.0.2.9/24:443': 'service:db | address:192.0.2.0/24:443',
    'service:db-address:[2001:DB8::9]:443': 'service:db | address:[2001:db8::9]:443',
    'address:::/0': 'address:::/0 | all others',
  }))
    t.equal(faultOf(`partition ${where}`).text, `partition ${text}`);
});

t.test('requires the nodes that must act', async (t) => {
  const cases: [string, string, Flags?][] = [
    ['pause task:db.2', 'n0 n2'],
    ['stop task:db.2', 'n0 n2'],
    ['crash task:db.2', 'n0 n2'],
    ['kill service:bare', 'n0 n1'],
    ['delay 1s service:user-service-task:db.3', 'n0 n1 n3', { 'one-way': true }],
    ['delay 1s service:user-service-service:db', 'n0 n1', { 'one-way': true }],
    ['loss 1% address:192.0.2.1-service:web', 'n0 n1 n2', { 'one-way': true }],
    ['partition n1-n2', 'n0 n1 n2'],
    ['partition n1-n2', 'n0 n1 n2', { paths: 'ALL' }],
  ];
  for (const [fault, nodes, flags] of cases) {
    t.equal(plan(fault, flags)[0]!.required.join(' '), nodes, fault);
  }
});

t.test('rejects what it cannot do, with a remedy', async (t) => {
  const cases: [string, RegExp, Flags?][] = [
    ['partition task:db.4', /unknown task 'db.4'/],
    ['partition task:db', /matches 3 replicas: name one, such as task:db.1/],
    ['partition service:db:65536', /one port from 1 to 65535/],
    ['partition port:0', /one port from 1/],
    ['partition address:example.com', /not an IP address or subnet/],
    ['partition address:192.0.2.0/33', /not an IP address or subnet/],
    ['partition address:10.0.1.2', /write task:10.0.1.2/],
    ['partition address:192.0.2.1-address:192.0.2.2', /no task is on either side/],
    ['partition service:bare-service:bare', /uses the host's network/],
    ['pause service:db-service:web', /one list of tasks/],
    ['crash n1', /crash applies to tasks.*kill or reboot for a node/],
    ['crash container:box', /use 'docker kill'/],
    ['stop service:db-service:web', /one list of tasks/],
    ['kill service:db:80', /one list of tasks/],
    ['kill container:box', /use 'docker kill'/],
    ['reset n1-n2', /connections of tasks/],
    ['reset service:db', /both directions/, { 'one-way': true }],
    ['partition n1', /a topology needs/, { topology: 'bridge' }],
    ['pause service:db', /a topology needs/, { topology: 'isolate' }],
    [
      'partition service:web',
      /needs 3 to 16 replicas, and service:web has 2/,
      { topology: 'bridge' },
    ],
    ['partition service:db', /must be one of isolate, /, { topology: 'star' }],
    ['partition service:db', /at most 16 phases/, { topology: 'random', flap: '1s' }],
    ['partition service:db', /must be an integer/, { topology: 'random', seed: -1 }],
    ['partition service:db', /add 'topology'/, { seed: 1 }],
    ['partition service:db', /always applies on all paths/, { paths: 'direct' }],
    ['partition n1', /add 'data' to 'plane'/, { paths: 'all', plane: 'gossip' }],
  ];
  for (const [fault, message, flags] of cases) t.throws(() => plan(fault, flags), message, fault);
});

t.test('any list of terms gives valid parts or a refusal', async (t) => {
  const kinds = ['task:', 'service:', 'address:', 'port:'];
  const words = [
    ...kinds,
    'db',
    'db.1',
    '80',
    '10.0.1.2',
    '::ffff:',
    'fd01::',
    '/24',
    '/120',
    ...'-|,:[]% ',
  ];
  await fc.assert(
    fc.property(
      fc.constantFrom('partition', 'reset', 'kill'),
      fc.constantFrom(...kinds),
      fc.array(fc.constantFrom(...words), { maxLength: 6 }),
      fc.constantFrom(undefined, undefined, 'bridge', 'random'),
      (kind, first, tail, topology) => {
        try {
          for (const { between } of faultsOf(`${kind} ${first}${tail.join('')}`, { topology }))
            if (new Matcher(between!).terms.length !== between!.sides.flat().length) return false;
        } catch (error) {
          if (!(error instanceof SwarmError)) throw error;
        }
        return true;
      },
    ),
    { numRuns: fuzzRuns(2000), seed: 1 },
  );
  t.pass();
});

t.test('topologies split the replicas', async (t) => {
  for (const [where, topology, text] of [
    ['service:etcd', 'isolate', '1 | 2,3,4,5'],
    ['task:etcd.4', 'isolate', '4 | 1,2,3,5'],
    ['task:etcd.4', 'majority', '4,1 | 2,3,5'],
    ['task:etcd.4', 'bridge', '1,2 | 3,5'],
    ['task:etcd.4', 'one-way', '4 > 1,2,3,5'],
    ['service:web,container:box', 'bridge', 'task:web.1 | task:web.2'],
  ])
    t.equal(
      faultOf(`partition ${where}`, { topology }).text.replaceAll('task:kv_etcd.', ''),
      `partition ${text} (${topology})`,
    );
});

t.test('a random schedule covers its duration, and repeats with its seed', async (t) => {
  const schedule = (seed?: number | string) =>
    faultsOf('partition service:etcd', { topology: 'random', after: '1s', for: '17s', seed });
  t.strictSame(
    schedule().map(({ afterMs, forMs, seed }) => [afterMs, forMs, seed]),
    [
      [1000, 5000, 7],
      [6000, 5000, 7],
      [11_000, 7000, 7],
    ],
  );
  t.strictSame(schedule('7'), schedule());
  const many = Array.from({ length: 20 }, (_, seed) => schedule(seed)).flat();
  t.equal(new Set(many.map(({ topology }) => topology)).size, 4);
  t.equal(new Set(many.map(({ between }) => between!.sides[0]![0])).size, 5);
  t.equal(faultsOf('partition service:web', { topology: 'random', for: '1h' }).length, 16);
});

t.test('each affected packet is delayed exactly once, and no VIP avoids a partition', async (t) => {
  const network = PARTIES.slice(0, 7).map(({ names, aliases }, i) => ({
    names,
    addresses: [aliases?.[0] ?? `10.9.9.${i}`],
  }));
  const tasks = network.filter(({ names }) => names.length > 1);
  const interfaces = tasks.map(({ names }) => ({
    id: names[1]!,
    netnsId: '',
    mac: '',
    networkId: 'net',
    names,
  }));
  const terms = ['service:db', 'service:web', 'task:db.1', 'task:db.2', 'task:web.1'];
  const side = fc.subarray(terms, { minLength: 1, maxLength: 2 });
  await fc.assert(
    fc.property(
      fc.array(side, { minLength: 2, maxLength: 2 }),
      fc.boolean(),
      fc.boolean(),
      (sides, isOneWay, isCut) => {
        const fault = faultOf(`${isCut ? 'partition' : 'delay 1s'} ${sides.join('|')}`, {
          'one-way': isOneWay,
        });
        const { links, targets } = deriveServiceTargets([fault], interfaces, () => network);
        type Endpoint = (typeof tasks)[0];
        const hits = (at: Endpoint, isIncoming: boolean, peer: Endpoint) => {
          const link = links.find((one) => one.id === at.names[1] && one.isIncoming === isIncoming);
          return Number(
            targets[fault.id]!.some(
              ({ scope, address }) => scope === link?.scope && address === peer.addresses[0],
            ),
          );
        };
        const isOn = (i: number, { names }: Endpoint) =>
          names.some((name) => sides[i]!.includes(name));
        const vipOf = ({ names }: Endpoint) => network.find((one) => one.names[0] === names[0])!;
        return tasks.every((from) =>
          tasks.every((to) => {
            const isWanted =
              (isOn(0, from) && isOn(1, to)) || (!isOneWay && isOn(1, from) && isOn(0, to));
            const direct = hits(from, false, to) + hits(to, true, from);
            const request = hits(from, false, vipOf(to)) + hits(to, true, from);
            const reply = hits(from, false, to) + hits(to, true, vipOf(from));
            if (isCut) return [direct, request, reply].every((count) => count > 0 === isWanted);
            // Documented limit: between two named replicas, one end sees only the VIP.
            const areBothNamed = [from, to].every(({ names }) => sides.flat().includes(names[1]!));
            return (areBothNamed ? [direct] : [direct, request, reply]).every(
              (count) => count === Number(isWanted),
            );
          }),
        );
      },
    ),
    { numRuns: fuzzRuns(300), seed: 1 },
  );
  t.pass();
});

t.test('matches subnets, and a port only at its own end', async (t) => {
  const classifier = new Classifier();
  const ports = { local: 0, remote: 443 };
  classifier.add(
    { peer: '', address: '192.0.2.128', prefixLength: 25, port: 443, ports },
    { faultId: 'a' },
  );
  classifier.add({ peer: '', address: '192.0.2.200', port: 0 }, { faultId: 'b' });
  classifier.add({ peer: '', address: '::', prefixLength: 0, port: 0 }, { faultId: 'c' });
  const find = (address: string, sourcePort: number, port: number) =>
    classifier
      .find({ host: faultHost(address), sourcePort, port })
      .map(({ faultId }) => faultId)
      .join('');
  t.equal(find('192.0.2.200', 1, 443), 'ab');
  t.equal(find('192.0.2.200', 443, 1), 'b');
  t.equal(find('192.0.2.127', 1, 443), '');
  t.equal(find('2001:db8::1', 1, 443), 'c');
});

t.test('counts only the packets whose fate a fault changed', async (t) => {
  const run = (...kinds: string[]) => {
    const counts = kinds.map(() => 0);
    let sent = 0;
    const shaper = new Shaper(
      new Prng(1),
      () => sent++,
      (id) => counts[Number(id)]!++,
    );
    const targets = [{ peer: '', address: '10.0.0.1', port: 0 }];
    shaper.update(
      kinds.map((kind, i) => ({
        fault: { ...faultOf(`${kind} service:db`), id: String(i) },
        isSubject: false,
        targets,
      })),
    );
    for (let i = 0; i < 100; i++)
      shaper.push(i, 100, { host: faultHost('10.0.0.1'), sourcePort: 1, port: 2 }, 0);
    shaper.advance(Infinity);
    return { counts, sent };
  };
  const { counts, sent } = run('loss 30%', 'delay 1s');
  t.strictSame(counts, [100 - sent, sent]);
  t.strictSame(run('partition', 'delay 1s', 'partition'), { counts: [100, 0, 100], sent: 0 });
  t.strictSame(run('reset'), { counts: [0], sent: 100 }, 'a reset ignores other protocols');
});

t.test('keeps the counts of recent faults for the next injector', async (t) => {
  const [first, second] = [new Schedule(), new Schedule()];
  for (let i = 0; i <= ENDED_MAX; i++) {
    const fault = { ...faultOf('partition n1', { for: '1s' }), id: String(i) };
    first.prepare([{ fault, isSubject: false, targets: [] }], i * 1000);
    first.step({ op: 'start', ids: [fault.id] }, i * 1000);
    first.count(fault.id, i - 1);
  }
  t.strictSame(first.parts(1e6), []);
  for (const { fault } of first.ended) first.count(fault.id, 1);
  second.inherit(first.ended);
  second.inherit(first.ended);
  t.strictSame(
    second.ended.map(({ count }) => count),
    Array.from({ length: ENDED_MAX }, (_, i) => i + 1),
  );
});

t.test('flags a fault only if every required node reports zero', async (t) => {
  const base = {
    fault: faultOf('partition n1'),
    isSubject: false,
    state: 'active',
    leftMs: 1,
    count: 0,
    requiredParts: 2,
  } as const;
  const cases: [Partial<PartState>[], string][] = [
    [[{ count: 0 }, { count: 0 }], 'nothing'],
    [[{ count: 0 }], 'unknown'],
    [[{ count: 0 }, { requiredParts: undefined }], 'unknown'],
    [[{ count: 1 }], 'at least 1 packet'],
    [
      [{ count: 1 }, { count: 2, hasEnded: true }, { count: 4, requiredParts: undefined }],
      '7 packets',
    ],
  ];
  for (const [parts, text] of cases) {
    const [listed] = mergeParts(parts.map((part, i) => [`n${i}`, [{ ...base, ...part }]]));
    t.strictSame(
      [describeAffected(listed!), affectedNothing(listed!), listed!.state],
      [text, text === 'nothing', 'active'],
    );
  }
});

t.test('answers a segment with resets that carry the exact sequence numbers', async (t) => {
  for (const bytes of [4, 16]) {
    const [a, b] = [1, 2].map((n) => ({
      mac: 2 * n,
      address: Buffer.alloc(bytes, 200 + n),
      port: 60_000 + n,
    }));
    const frame = encodeProbe(a!, b!);
    const at = readDestination(frame, 14)!.tcpAt!;
    frame.writeUInt32BE(0xffff_ffff, at + 4);
    frame.writeUInt32BE(77, at + 8);
    const read = (reset?: Buffer) => {
      if (reset === undefined) return undefined;
      const { host, port, tcpAt } = readDestination(reset, 14)!;
      t.equal(tcpAt, undefined, 'a reset is never answered');
      return [
        reset[5],
        host.charCodeAt(0),
        port,
        reset.readUInt32BE(at + 4),
        reset.readUInt32BE(at + 8),
        reset[at + 13],
      ];
    };
    t.strictSame(read(encodeResets(frame, at).toSender), [2, 201, 60_001, 77, 0, 0x04]);
    t.strictSame(read(encodeResets(frame, at).toReceiver), [4, 202, 60_002, 0xffff_ffff, 0, 0x04]);
    frame[at + 13] = 0x02;
    t.strictSame(read(encodeResets(frame, at).toSender), [2, 201, 60_001, 0, 0, 0x14], 'a SYN');
    t.equal(encodeResets(frame, at).toReceiver, undefined);
  }
});

t.test('an external side covers routed addresses, but not the overlay itself', async (t) => {
  const own = { id: 'a', netnsId: '1', mac: 'm', networkId: 'n', names: ['service:db'] };
  const subnets = [{ subnet: '10.0.1.0/24' }];
  const cases = [
    ['address:192.168.1.5', '192.168.1.0/24', '192.168.1.5', 2],
    ['address:192.168.1.5', '192.168.1.0/24', '192.168.1.6', 0],
    ['address:192.168.0.0/16', '192.168.1.0/24', '192.168.1.6', 2],
    ['address:192.168.0.0/16', '192.168.1.0/24', '192.168.2.6', 0],
    ['address:10.0.0.0/8', '0.0.0.0/0', '10.0.2.9', 2],
    ['address:10.0.0.0/8', '0.0.0.0/0', '10.0.1.9', 0],
    ['address:fd02::5', '::/0', 'fd02::5', 2],
    ['port:80', '192.168.1.0/24', '192.168.1.5', 2],
  ] as const;
  for (const [side, prefix, address, directions] of cases) {
    const fault = faultOf(`delay 1s service:db|${side}`);
    const network = { spec: { name: 'n' }, subnets, routes: [{ prefix, via: ['edge'] }] };
    const { links, targets } = deriveServiceTargets(
      [fault],
      [own],
      () => [],
      new Map([['n', network]]),
    );
    const classifier = new Classifier();
    for (const target of targets[fault.id] ?? []) classifier.add(target, { faultId: fault.id });
    const packet = { host: faultHost(address), port: 80, sourcePort: 40_000 };
    const hits = links.flatMap(({ scope }) => classifier.find({ ...packet, scope }));
    t.equal(hits.length, directions, `${side} with a route to ${prefix}: ${address}`);
  }
});
