/** A store whose rows can also be written directly, so that a test reaches a limit without thousands of commands. */
import assert from 'node:assert/strict';
import type { CommandBody } from '../../../../src/control/store/core/command.ts';
import { decide } from '../../../../src/control/store/core/decide.ts';
import { change, type Decision } from '../../../../src/control/store/core/decision.ts';
import type { StoreRows, TableName } from '../../../../src/control/store/core/rows.ts';
import { State } from '../../../../src/control/store/core/state.ts';
import type { AttachmentRequest, KeyedAttachment } from '../../../../src/control/wire/model.ts';
import type { PortConfig, ServiceSpec } from '../../../../src/model/service-model.ts';
import { SwarmError } from '../../../../src/model/swarm-error.ts';
import type {
  AttachmentId,
  Labels,
  NetworkId,
  NetworkSpec,
  NodeDescription,
  NodeId,
  NodeObject,
  ServiceId,
} from '../../../../src/model/swarm-model.ts';
import { nodeOf, type TaskOptions, taskOf } from '../../orchestrate/objects.ts';
import { clusterCreate, networkSpec, relabel } from '../../support.ts';
import { serviceSpec } from './commands.ts';

export const INGRESS = { ingress: true, attachable: false } as const;

export const portOf = (
  targetPort: number,
  publishedPort = 0,
  publishMode: PortConfig['publishMode'] = 'ingress',
) => ({ protocol: 'tcp', targetPort, publishedPort, publishMode }) as const;

export const publishing = (...ports: PortConfig[]) =>
  ({ endpoint: { mode: 'vip', ports } }) as const;

export const onNetworks = (...names: string[]) => ({
  task: {
    container: { image: 'host' },
    networks: names.map((name) => ({ target: name as NetworkId })),
  },
});

export const createNetwork = (name: string, more: Partial<NetworkSpec> = {}) =>
  ({ kind: 'network_create', id: name as NetworkId, spec: networkSpec(name, more) }) as const;

export const createService = (name: string, more: Partial<ServiceSpec> = {}) =>
  ({ kind: 'service_create', id: name as ServiceId, spec: serviceSpec(name, more) }) as const;

/** Attaches the node `a`. */
export const createAttachment = (
  name: string,
  network: string,
  more: Partial<AttachmentRequest> = {},
) =>
  ({
    kind: 'attachment_create',
    id: name as AttachmentId,
    nodeId: 'a' as NodeId,
    request: { key: name, network, addresses: [], name, aliases: [], ...more },
  }) as const;

/** Describes each change as `+TABLE KEY` (created), `-TABLE KEY` (removed) or `~TABLE KEY`. */
export const summarize = ({ changes }: Pick<Decision, 'changes'>) =>
  changes.map(
    ({ table, key, before, after }) => `${after ? (before ? '~' : '+') : '-'}${table} ${key}`,
  );

/** Each object's id is its name. Time stands still until a test changes `nowMs`. */
export class SeededStore {
  readonly state = new State();
  nowMs = 100_000_000;

  constructor(first = clusterCreate()) {
    this.do(first);
  }

  /** Does not commit the decision. */
  decide(body: CommandBody): Decision {
    return decide(this.state, { ...body, atMs: this.nowMs });
  }

  do(body: CommandBody): Decision {
    const decision = this.decide(body);
    this.state.commit(decision.changes);
    return decision;
  }

  /** Returns `CODE: message`, or `undefined` if the command is accepted. Commits nothing. */
  refusal(body: CommandBody): string | undefined {
    return refusalOf(() => this.decide(body));
  }

  row<Name extends TableName>(table: Name, key: string): StoreRows[Name] {
    return this.state.row(table, key) ?? assert.fail(`${table} ${key} does not exist`);
  }

  put<Name extends TableName>(table: Name, key: string, row: StoreRows[Name]): StoreRows[Name] {
    this.state.commit([change(this.state, table, key, row)]);
    return row;
  }

  patch<Name extends TableName>(table: Name, key: string, fields: Partial<StoreRows[Name]>): void {
    this.put(table, key, { ...this.row(table, key), ...fields });
  }

  /** Gives a stored object labels that no rule has seen, as if it had been stored before they had a meaning. */
  relabel(table: Parameters<typeof relabel>[1], key: string, labels: Labels): void {
    relabel(this.state, table, key, labels);
  }

  /** Adds rows until the table has `size` of them. */
  fill<Name extends TableName>(
    table: Name,
    size: number,
    make: (key: string, n: number) => StoreRows[Name],
  ): void {
    for (let n = this.state.size(table); n < size; n++) this.put(table, `f${n}`, make(`f${n}`, n));
  }

  /** Adds attachments without addresses to a node, until the table has `size` rows. */
  fillAttachments(node: string, size: number): void {
    const common = {
      ...{ version: 1, createdAtMs: 0, updatedAtMs: 0 },
      ...{ nodeId: node as NodeId, networkId: 'other' as NetworkId },
      ...{ name: '', aliases: [], addresses: [], mac: '' },
    } satisfies Partial<KeyedAttachment>;
    this.fill('attachment', size, (key) => ({ ...common, id: key as AttachmentId, key }));
  }

  /** Adds or replaces a ready worker. */
  node(name: string, description: Partial<NodeDescription> = {}, more: Partial<NodeObject> = {}) {
    const node = nodeOf(name, { address: '198.51.100.1' });
    return this.put('node', name, {
      ...node,
      description: { ...node.description, ...description },
      ...more,
    });
  }

  network(name: string, more: Partial<NetworkSpec> = {}) {
    this.do(createNetwork(name, more));
    return this.row('network', name);
  }

  service(name: string, more: Partial<ServiceSpec> = {}) {
    this.do(createService(name, more));
    return this.row('service', name);
  }

  task(name: string, more: TaskOptions = {}) {
    return this.put('task', name, taskOf(name, more));
  }

  /** Returns the command that gives a service a new spec. */
  updateOf(name: string, more: Partial<ServiceSpec> = {}): CommandBody {
    const { version } = this.row('service', name);
    return { ...createService(name, more), kind: 'service_update', version, authFrom: 'spec' };
  }

  removeService(name: string): void {
    this.do({ kind: 'service_remove', id: name as ServiceId });
  }
}

/** Returns `CODE: message`, or `undefined` if nothing is refused. */
export function refusalOf(attempt: () => unknown): string | undefined {
  try {
    attempt();
    return undefined;
  } catch (error) {
    if (!(error instanceof SwarmError)) throw error;
    return `${error.code}: ${error.message}`;
  }
}
