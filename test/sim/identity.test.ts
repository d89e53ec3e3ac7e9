// Invariant: no flow reaches a service other than the one asked for. Three nodes reuse four addresses, while their
// views of each other, and their data processes, lag behind for any time.
import assert from 'node:assert/strict';
import { setImmediate } from 'node:timers/promises';
import t from 'tap';
import type { Attachment } from '../../src/agent/network/attachment.ts';
import { TablePublisher } from '../../src/agent/swarm/table-publisher.ts';
import { Prng } from '../../src/base/prng.ts';
import { type DataRowChange, Rows } from '../../src/data-process/rows.ts';
import { TableRowReader } from '../../src/data-process/table-rows.ts';
import {
  deriveIdentityMac,
  type EndpointRecord,
  encodeEndpointRecord,
} from '../../src/dataplane/overlay/index.ts';
import { PolicyRows } from '../../src/features/policy/node/policy-rows.ts';
import { endpointOf, macOfEndpoint, NETWORK_ID, vtepAddressOf } from '../support/overlay.ts';
import { pick } from '../support/random-frames.ts';
import { seedCount } from '../support/seeds.ts';
import { frameOf, readFrame, toVip, udpPacket, VipBench } from '../support/vips.ts';

const NODES = ['a', 'b', 'c'];
const VIPS = { shop: '10.0.1.200', admin: '10.0.1.201' };
const PORTS = { shop: [4000, 4001], admin: [4002, 4003] };
const SERVICES = ['shop', 'admin'] as const;
/** The last bytes of the tasks' addresses. */
const POOL = [10, 11, 12, 13];
type Service = (typeof SERVICES)[number];

interface Scenario {
  /** Clients use the proxy of a published port, or else a VIP. */
  readonly isIngress: boolean;
  /** Records have no identity, as those of older agents. */
  readonly isAnonymous?: boolean;
}

/** A data process that applies its updates only when the simulation says so. */
class LaggingProcess {
  readonly serving = new Rows();
  readonly bench = new VipBench(null);
  readonly #tables = new TableRowReader();
  #rows = new Rows();
  #queue: Rows[] = [];

  set = (table: string, key: string, row: unknown): void => {
    this.#rows.apply(JSON.parse(JSON.stringify({ table, key, row })) as DataRowChange);
  };

  flush(): void {
    this.#queue.push(new Rows(this.#rows.changesFrom()));
  }

  applySome(count: number): void {
    const rows = this.#queue.splice(0, count).at(-1);
    if (rows === undefined) return;
    const { serving } = this;
    const applied = rows.changesFrom(serving).flatMap((change) => serving.apply(change) ?? []);
    const update = this.#tables.read(applied, serving);
    this.bench.apply({ update, published: this.#tables as never });
  }

  adopt(): void {
    this.#rows = new Rows();
    this.#queue = [];
  }
}

class Node {
  readonly id: string;
  /** The last byte of its client's address. */
  readonly client: number;
  readonly data = new LaggingProcess();
  readonly bench = this.data.bench;
  /** By the name of the endpoint, which is also the id of its port. */
  readonly own = new Map<string, { record: EndpointRecord; attachment: Attachment }>();
  /** By owner. */
  readonly heard = new Map<string, [string, Uint8Array][]>();
  readonly states = new Map(NODES.map((id) => [id, 'alive' as 'alive' | 'dead']));
  readonly #scenario: Scenario;
  publisher!: TablePublisher;

  constructor(id: string, scenario: Scenario) {
    this.id = id;
    this.client = 1 + NODES.indexOf(id);
    this.#scenario = scenario;
    this.attach(this.client, `client-${id}`, 0);
    this.startAgent();
  }

  attach(n: number, name: string, createdAtMs: number, serviceId?: Service): void {
    const service = serviceId && { id: serviceId, name: serviceId, taskId: name, slot: 1 };
    const plain = endpointOf(this.id, n, { name, createdAtMs, ...(service && { service }) }).record;
    const identityMac = deriveIdentityMac(plain);
    const attachment = {
      saved: { ...plain, id: name, netnsId: name },
      state: 'up',
      assigned: { purpose: 'task', service },
    } as never;
    const record = this.#scenario.isAnonymous ? plain : { ...plain, identityMac };
    this.own.set(name, { record, attachment });
  }

  hear(owner: Node): void {
    const records = [...owner.own].map(([id, { record }]) => [id, encodeEndpointRecord(record)]);
    this.heard.set(owner.id, records as [string, Uint8Array][]);
    this.publisher.recordsChanged(NETWORK_ID, [owner.id]);
  }

  startAgent(): void {
    this.publisher?.close();
    this.data.adopt();
    const { isIngress } = this.#scenario;
    const spec = { name: 'app', labels: {}, ingress: isIngress };
    const assignments = {
      cluster: { dataPathPort: 4789 },
      nodes: [],
      networks: [{ id: NETWORK_ID, vni: 4097, subnets: [{ subnet: '10.0.1.0/24' }], spec }],
      services: SERVICES.map((id) => ({
        id,
        name: id,
        labels: {},
        ports: [],
        endpointMode: 'vip',
        networks: [{ target: NETWORK_ID }],
        virtualIps: [{ networkId: NETWORK_ID, address: `${VIPS[id]}/24` }],
      })),
    };
    const ignore = () => {};
    this.publisher = new TablePublisher({
      self: this.id,
      underlay: { address: vtepAddressOf(this.id), family: 'ipv4', mtuBytes: 1500 },
      staticVteps: [],
      paths: { adapt: (_, record) => record, noteRecord: ignore },
      assignments: () => assignments as never,
      ownAddresses: () => [],
      gossip: {
        members: () => [...this.states].map(([id, state]) => ({ id, state })),
        records: {
          topics: () => [NETWORK_ID],
          entries: () => [...this.heard.keys()].map((owner) => ({ owner })),
          entriesOf: (_, owner) => this.heard.get(owner) ?? [],
        },
      },
      attachments: { list: () => [...this.own.values()].map(({ attachment }) => attachment) },
      dataplane: {
        publish: ({ rows }) => {
          for (const { table, key, row } of rows) this.data.set(table, key, row);
        },
      },
      inherited: () => new Map(),
      nameServersOf: () => ({ requested: [] }),
      data: this.data,
      ingress: { update: ignore, flush: () => this.data.flush() },
      checks: { update: ignore },
      acknowledgements: { tablesPublished: ignore },
    });
    this.publisher.addFollower((sources) => new PolicyRows(sources));
    this.publisher.publish();
  }

  /** The datagrams of a client that asks for the service. A few ports, so that flows are long. */
  framesFor(service: Service): Buffer[] {
    const datagram = (to: string, fromPort: number) =>
      udpPacket({ from: `10.0.1.${this.client}`, to, fromPort, toPort: 53 });
    if (!this.#scenario.isIngress)
      return PORTS[service].map((port) => toVip(this.client, datagram(VIPS[service], port)));
    const backends = [...this.data.serving.of('backends').values()];
    return backends.flatMap(({ serviceId, addresses: [to = ''] }) => {
      const mac = macOfEndpoint(Number(to.split('.')[3]));
      return serviceId === service
        ? frameOf(macOfEndpoint(this.client), mac, datagram(to, 4000), to)
        : [];
    });
  }
}

async function simulate(seed: number, scenario: Scenario) {
  const prng = new Prng(seed);
  const nodes = NODES.map((id) => new Node(id, scenario));
  const counts = { right: 0, wrong: 0, refused: 0, refusedAfterHealing: 0 };
  /** The endpoint that the managers have given each address to. */
  const holders = new Map<number, string>();

  /** The services whose tasks get the frame. */
  const send = (from: Node, frame: Buffer) =>
    from.bench.egress(`client-${from.id}`, frame).flatMap((sent) => {
      const to = nodes.find(({ id }) => vtepAddressOf(id) === sent.to);
      const arrived = to?.bench.ingress(vtepAddressOf(from.id), sent.frame) ?? [sent];
      return arrived.flatMap(({ to: port, frame }) => {
        const record = (to ?? from).own.get(port)?.record;
        return record?.mac === readFrame(frame).toMac ? (record.service?.id ?? []) : [];
      });
    });
  const requests = () =>
    nodes.flatMap((node) =>
      SERVICES.flatMap((asked) =>
        node.framesFor(asked).map((frame) => ({ asked, answered: send(node, frame) })),
      ),
    );
  const settle = (node: Node) => {
    node.publisher.publish();
    node.data.applySome(Number.POSITIVE_INFINITY);
  };

  for (let step = 1; step <= 150; step++) {
    const node = pick(prng, nodes);
    const other = pick(
      prng,
      nodes.filter((one) => one !== node),
    );
    const startTask = () => {
      const n = pick(prng, POOL);
      // A node that is cut off keeps running the earlier holder.
      for (const one of nodes)
        if ((one === node || prng.chance(0.7)) && one.own.delete(holders.get(n) ?? ''))
          one.publisher.publish();
      for (const [id, { record }] of node.own)
        if (record.mac === macOfEndpoint(n)) node.own.delete(id);
      holders.set(n, `task-${step}`);
      node.attach(n, `task-${step}`, step, pick(prng, [...SERVICES]));
    };
    const hear = () => node.hear(other);
    pick(prng, [
      startTask,
      startTask,
      hear,
      hear,
      () => node.data.applySome(1 + prng.nextBelow(30)),
      () => node.states.set(other.id, prng.chance(0.3) ? 'dead' : 'alive'),
      () => prng.chance(0.3) && node.startAgent(),
    ])();
    node.publisher.publish();
    if (prng.chance(0.5)) settle(node);
    for (const { asked, answered } of requests()) {
      if (answered.length === 0) counts.refused += 1;
      for (const service of answered) counts[service === asked ? 'right' : 'wrong'] += 1;
    }
  }

  const current = new Set(holders.values());
  for (const node of nodes)
    for (const [id, { record }] of node.own)
      if (record.service && !current.has(id)) node.own.delete(id);
  for (const node of nodes) {
    for (const other of nodes) node.states.set(other.id, 'alive');
    for (const other of nodes) if (other !== node) node.hear(other);
    settle(node);
  }
  const running = nodes.flatMap(({ own }) =>
    [...own.values()].map(({ record }) => record.service?.id),
  );
  for (const { asked, answered } of requests())
    if (running.includes(asked) && answered.join() !== asked) counts.refusedAfterHealing += 1;
  for (const { publisher } of nodes) publisher.close();
  return counts;
}

for (const isIngress of [false, true]) {
  const way = isIngress ? 'a published port' : 'a VIP';

  t.test(`old tables never send the clients of ${way} to another service`, async (t) => {
    let [right, refused] = [0, 0];
    for (let seed = 1; seed <= seedCount(8); seed++) {
      const counts = await simulate(seed, { isIngress });
      assert.deepEqual([counts.wrong, counts.refusedAfterHealing], [0, 0], `seed ${seed}`);
      right += counts.right;
      refused += counts.refused;
    }
    t.ok(right > 1000 && refused > 1000, `${right} answers, ${refused} refusals`);
  });

  t.test(`without identities the clients of ${way} are served, and some wrongly`, async (t) => {
    const { wrong, refusedAfterHealing } = await simulate(1, { isIngress, isAnonymous: true });
    t.ok(wrong > 0);
    t.equal(refusedAfterHealing, 0);
  });
}

t.test('a UDP flow does not follow the address of a lost task to another service', async (t) => {
  const [a, b, c] = NODES.map((id) => new Node(id, { isIngress: false })) as [Node, Node, Node];
  t.teardown(() => [a, b, c].forEach(({ publisher }) => void publisher.close()));
  const targets = async () => {
    a.publisher.publish();
    a.data.applySome(Number.POSITIVE_INFINITY);
    await setImmediate();
    return a
      .framesFor('shop')
      .flatMap((frame) => a.bench.egress('client-a', frame).map(({ to }) => to));
  };
  b.attach(10, 'shop', 1, 'shop');
  a.hear(b);
  t.strictSame(await targets(), [vtepAddressOf('b'), vtepAddressOf('b')]);
  a.states.set('b', 'dead');
  c.attach(10, 'admin', 2, 'admin');
  a.hear(c);
  t.strictSame(await targets(), []);
});

t.test('only the ingress network does not flood unicast to an unknown MAC', async (t) => {
  for (const isIngress of [false, true]) {
    const [a, b] = NODES.slice(0, 2).map((id) => new Node(id, { isIngress })) as [Node, Node];
    t.teardown(() => [a, b].forEach(({ publisher }) => void publisher.close()));
    a.hear(b);
    a.publisher.publish();
    a.data.applySome(Number.POSITIVE_INFINITY);
    const packet = udpPacket({ from: '10.0.1.1', to: '10.0.1.10', fromPort: 4000, toPort: 53 });
    const frame = frameOf(macOfEndpoint(1), macOfEndpoint(10), packet, '10.0.1.10');
    t.strictSame(
      [a.bench.egress('client-a', frame).length, a.bench.stats.drops.mac_unknown],
      isIngress ? [0, 1] : [1, 0],
    );
  }
});
