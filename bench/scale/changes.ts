import { createHash } from 'node:crypto';
import { setImmediate } from 'node:timers/promises';
import { TablePublisher } from '../../src/agent/swarm/table-publisher.ts';
import { assert } from '../../src/base/assert.ts';
import { Prng } from '../../src/base/prng.ts';
import type { Assignments } from '../../src/control/index.ts';
import { type DataRowChange, Rows } from '../../src/data-process/rows.ts';
import { TableRowReader } from '../../src/data-process/table-rows.ts';
import {
  DEFAULT_SEGMENT_LIMITS,
  type EndpointRecord,
  encodeEndpointRecord,
  NO_TABLES,
  newOverlayCounters,
} from '../../src/dataplane/overlay/index.ts';
import { IngressTasks } from '../../src/dataplane/services/index.ts';
import { KernelVips } from '../../src/dataplane/services/kernel/core/kernel-vips.ts';
import { ServiceTables } from '../../src/dataplane/services/kernel/core/service-tables.ts';
import { PortTable } from '../../src/dataplane/services/ports/port-table.ts';
import { derivePublishedPorts } from '../../src/dataplane/services/ports/published-ports.ts';
import { ServiceVtep } from '../../src/dataplane/services/vtep/index.ts';
import { PolicyRows } from '../../src/features/policy/node/policy-rows.ts';
import { RecordCore, type RecordInput } from '../../src/gossip/core/record-core.ts';
import { decodeGossip, encodeGossip } from '../../src/gossip/wire/record-delta.ts';
import { memoryMaps } from '../../test/support/memory-maps.ts';

const NETWORK = 'network';
const VNI = 4097;
const SERVICES = 10;
const ENDPOINTS_PER_NODE = 10;
/** The records of a task that is replaced. */
const REPLACEMENT = ['draining', undefined, 'starting', 'ready'] as const;
const REPLACEMENTS_PER_ROUND = 500;

const lowBytes = (n: number) => [n >> 8, n & 255];

function assignmentsOf(isIngress: boolean): Assignments {
  const services = Array.from({ length: SERVICES }, (_, n) => ({
    id: `service${n}`,
    name: `service${n}`,
    labels: {},
    endpointMode: 'vip',
    virtualIps: [{ networkId: NETWORK, address: `10.1.0.${n + 1}/8` }],
    ports: isIngress ? [{ protocol: 'tcp', publishedPort: 8000 + n, targetPort: 80 }] : [],
    networks: isIngress ? [] : [{ target: NETWORK }],
  }));
  const network = {
    id: NETWORK,
    vni: VNI,
    subnets: [{ subnet: '10.0.0.0/8' }],
    spec: { name: NETWORK, labels: {}, ingress: isIngress },
  };
  return {
    cluster: { dataPathPort: 4789 },
    networks: [network],
    nodes: [],
    services,
  } as unknown as Assignments;
}

function recordOf(
  n: number,
  vtepAddress: string,
  state: NonNullable<EndpointRecord['state']>,
): Uint8Array {
  const [id, slot] = [`service${n % SERVICES}`, Math.floor(n / SERVICES) + 1];
  return encodeEndpointRecord({
    version: 1,
    networkId: NETWORK,
    vni: VNI,
    mac: `02:42:0a:00:${lowBytes(n)
      .map((byte) => byte.toString(16).padStart(2, '0'))
      .join(':')}`,
    addresses: [`10.0.${lowBytes(n).join('.')}/8`],
    name: `${id}.${slot}.task${n}`,
    aliases: [],
    vtepAddress,
    vtepPort: 4789,
    createdAtMs: n,
    service: { id, name: id, taskId: `task${n}`, slot },
    state,
  });
}

/**
 * Simulates one node of a swarm, from the bytes of a gossip message to the tables of packet thread, names and proxy. It
 * has no sockets and threads.
 */
export class SimulatedNode {
  readonly #prng = new Prng(1);
  readonly #core = new RecordCore({
    self: 'self',
    epoch: 1,
    seed: 1,
    hash: (bytes) => createHash('sha256').update(bytes).digest(),
  });
  readonly #peers;
  readonly #publisher: TablePublisher;
  #tables = NO_TABLES;

  constructor(nodes: number, isIngress: boolean) {
    const members = Array.from({ length: nodes }, (_, n) => ({
      id: `node${n}`,
      address: `198.18.${lowBytes(n).join('.')}`,
      port: 7946,
      state: 'alive' as const,
      incarnation: 0,
      seq: 0,
    }));
    this.#peers = members;
    this.#publisher = this.#openPublisher(assignmentsOf(isIngress));
    this.#step({ kind: 'admitted', ids: new Set(members.map(({ id }) => id)) });
    this.#step({ kind: 'members', members });
    this.#step({ kind: 'subscribe', topic: NETWORK });
    for (let n = 0; n < this.endpoints; n++) this.#receive(this.#message(n, 'ready'));
    this.#publisher.publish();
  }

  get endpoints(): number {
    return this.#peers.length * ENDPOINTS_PER_NODE;
  }

  /** CPU time of the process per changed record, each in an event loop turn of its own. */
  async measureChangeMs(): Promise<number> {
    const messages = Array.from({ length: REPLACEMENTS_PER_ROUND }, () =>
      this.#prng.nextBelow(this.endpoints),
    ).flatMap((n) =>
      REPLACEMENT.map((state) => ({
        bytes: this.#message(n, state),
        count: this.endpoints - (state ? 0 : 1),
      })),
    );
    const before = process.cpuUsage();
    for (const { bytes, count } of messages) {
      this.#receive(bytes);
      await setImmediate();
      assert(this.#tables.segments.get(VNI)?.fdb.size === count, 'the change is in the tables');
    }
    const { user, system } = process.cpuUsage(before);
    return (user + system) / 1000 / messages.length;
  }

  #openPublisher(assignments: Assignments): TablePublisher {
    const { table } = this.#core;
    const vtep = new ServiceVtep(
      { limits: DEFAULT_SEGMENT_LIMITS, hashSeed: 1, counters: newOverlayCounters(false) },
      { now: () => 0 },
    );
    const [proxy, tasks] = [new PortTable(1), new IngressTasks()];
    proxy.apply(derivePublishedPorts({ ...assignments, endpoints: [], hostPorts: [] }).ports, 0);
    const services = new ServiceTables(memoryMaps());
    const vips = new KernelVips(1, {
      set: (service, changed) => services.set(service, 0, changed),
      remove: (id) => services.remove(id),
    });
    const [rows, reader] = [new Rows(), new TableRowReader()];
    const ignore = () => {};
    const publisher = new TablePublisher({
      self: 'self',
      underlay: { address: '198.19.0.1', family: 'ipv4', mtuBytes: 1500 },
      staticVteps: [],
      paths: { adapt: (_, record) => record, noteRecord() {} },
      assignments: () => assignments,
      ownAddresses: () => [],
      gossip: {
        members: () => this.#peers,
        records: {
          topics: () => table.topics(),
          entries: (topic) => table.records(topic),
          entriesOf: (topic, owner) => table.recordsOf(topic, owner),
        },
      },
      attachments: { list: () => [] },
      dataplane: {
        publish: (change) => {
          this.#tables = change.tables;
          const applied = change.rows.flatMap((row) => rows.apply(row as DataRowChange) ?? []);
          const update = reader.read(applied, rows);
          vtep.apply(structuredClone(update));
          vips.apply(update, 0);
        },
      },
      inherited: () => new Map(),
      nameServersOf: () => ({ requested: [] }),
      data: {
        set: (table, key, row) => {
          const change = { table, key, row } as DataRowChange;
          JSON.stringify(change);
          if (change.table === 'backends') tasks.set(key, change.row);
        },
      },
      ingress: {
        update: ignore,
        flush: () => {
          for (const change of tasks.takeChanges()) proxy.changeTasks(change, 0);
        },
      },
      checks: { update: ignore },
      acknowledgements: { tablesPublished: ignore },
    });
    publisher.addFollower((sources) => new PolicyRows(sources));
    return publisher;
  }

  #message(n: number, state: EndpointRecord['state']): Buffer {
    const peer = this.#peers[Math.floor(n / ENDPOINTS_PER_NODE)];
    assert(peer !== undefined, 'each endpoint has a node');
    peer.seq += 1;
    const { id: owner, seq, address } = peer;
    const events = [{ key: `endpoint${n}`, seq, value: state && recordOf(n, address, state) }];
    return encodeGossip({ topic: NETWORK, owner, epoch: 1, from: seq - 1, to: seq, events });
  }

  #receive(bytes: Buffer): void {
    const delta = decodeGossip(bytes);
    assert(typeof delta === 'object', 'the message is valid');
    this.#step({ kind: 'gossip', delta });
  }

  #step(input: RecordInput): void {
    this.#core.step(input, 0);
    for (const { topic, owners } of this.#core.takeReady().changed)
      this.#publisher.recordsChanged(topic, owners);
  }
}
