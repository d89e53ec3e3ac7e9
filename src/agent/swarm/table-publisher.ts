import { randomInt } from 'node:crypto';
import { entryOf, MultiMap, syncRows } from '../../base/collections.js';
import type { ServiceEntry } from '../../base/service-model.js';
import type { NetworkObject } from '../../base/swarm-model.js';
import type { Assignments } from '../../control/index.js';
import { NameDirectory, NameView } from '../../dataplane/names/index.js';
import {
  type DeriveStats,
  decodeEndpointRecord,
  IncrementalTables,
  type OwnerState,
} from '../../dataplane/overlay/index.js';
import type { Gossip, Records } from '../../gossip/index.js';
import type { AgentConfig } from '../host/config.js';
import type { Attachment } from '../network/attachment.js';
import type { Attachments } from '../network/attachments.js';
import type { Dataplane } from '../network/dataplane.js';
import type { NodeIngress } from '../network/ingress.js';
import type { NameServers } from '../network/name-servers.js';
import type { NodeAcknowledgements } from '../peers/acknowledgements.js';
import type { NodeChecks } from '../tasks/task-checks.js';
import { areInternal, type Underlay } from './networks.js';
import {
  ingressEndpointOf,
  localEndpointOf,
  namedEndpointOf,
  namedServiceOf,
  overlayServiceOf,
  remoteEndpointOf,
} from './table-inputs.js';

/** The host's addresses and resolvers are read again this long after a change: that is slow with many interfaces. */
const HOST_REFRESH_MS = 5000;

export interface TablePublisherOptions {
  /** Id of this node. */
  readonly self: string;
  readonly underlay: Underlay;
  readonly staticVteps: AgentConfig['staticVteps'];
  readonly assignments: () => Assignments;
  readonly ownAddresses: () => readonly string[];
  readonly gossip: Pick<Gossip, 'members'> & {
    readonly records: Pick<Records, 'topics' | 'entries' | 'entriesOf'>;
  };
  readonly attachments: Pick<Attachments, 'list'>;
  readonly dataplane: Pick<Dataplane, 'publish'>;
  readonly names: Pick<NameServers, 'set' | 'reloadUpstreams'>;
  readonly ingress: Pick<NodeIngress, 'tasks' | 'update' | 'applyTasks'>;
  readonly checks: Pick<NodeChecks, 'update'>;
  readonly acknowledgements: Pick<NodeAcknowledgements, 'tablesPublished'>;
}

/** Endpoint records excluded from the tables, by reason. */
export type RecordStats = Readonly<DeriveStats> & { readonly malformed: number };

/** A network that this node takes part in. */
interface JoinedNetwork {
  /** `undefined` on the ingress network, whose tasks are reached through published ports only. */
  readonly names: NameDirectory | undefined;
  /** Encoded records by owner and key. */
  readonly values: Map<string, Map<string, Uint8Array>>;
}

/**
 * Passes changes of members, assignments, endpoint records and attachments to the forwarding tables, names and
 * published ports, once per event loop turn. Inputs are immutable rows: changes are found by comparing identities
 * with the last pass, for records only among those of the owners that wrote.
 */
export class TablePublisher {
  readonly #options: TablePublisherOptions;
  readonly #tables: IncrementalTables;
  readonly #nameOrderSeed = randomInt(2 ** 32);

  readonly #members = new Map<string, OwnerState>();
  readonly #networks = new Map<string, NetworkObject>();
  readonly #services = new Map<string, ServiceEntry>();
  readonly #attachments = new Map<string, Attachment>();
  #serviceList: Assignments['services'] = [];

  /** By network id. */
  readonly #joined = new Map<string, JoinedNetwork>();
  readonly #servicesByNetwork = new MultiMap<string, string>();
  /** The attachments that give a namespace a resolver. */
  readonly #resolvingByNamespace = new MultiMap<string, string>();
  readonly #malformed = new Set<string>();

  /** By network id. */
  readonly #changedOwners = new MultiMap<string, string>();
  #hasOtherChanges = true;
  #scheduled: NodeJS.Immediate | undefined;
  #hostRefresh: NodeJS.Timeout | undefined;
  #isClosed = false;

  constructor(options: TablePublisherOptions) {
    this.#options = options;
    const { self, underlay, staticVteps, assignments } = options;
    this.#tables = new IncrementalTables({
      self: {
        id: self,
        vtep: { address: underlay.address, udpPort: assignments().cluster.dataPathPort },
      },
      family: underlay.family,
      underlayMtuBytes: underlay.mtuBytes,
      staticVteps: staticVteps.map(({ port, ...vtep }) => ({ ...vtep, udpPort: port })),
    });
    this.#tables.setOwnAddresses(options.ownAddresses());
  }

  get stats(): RecordStats {
    return { ...this.#tables.stats(), malformed: this.#malformed.size };
  }

  /** False if an input has changed since the last pass. */
  get isCurrent(): boolean {
    return this.#scheduled === undefined;
  }

  /** Members, assignments, attachments or subscriptions have changed. */
  schedule(): void {
    this.#hasOtherChanges = true;
    this.#passSoon();
  }

  recordsChanged(networkId: string, owners: readonly string[]): void {
    for (const owner of owners) this.#changedOwners.set(networkId, owner);
    this.#passSoon();
  }

  /** As `schedule`, without waiting for the end of the turn. */
  publish(): void {
    this.#hasOtherChanges = true;
    this.#pass();
  }

  close(): void {
    this.#isClosed = true;
    clearImmediate(this.#scheduled);
    clearTimeout(this.#hostRefresh);
  }

  #passSoon(): void {
    if (!this.#isClosed) this.#scheduled ??= setImmediate(() => this.#pass());
  }

  #pass(): void {
    const { dataplane, ingress, acknowledgements } = this.#options;
    clearImmediate(this.#scheduled);
    this.#scheduled = undefined;
    if (this.#hasOtherChanges) this.#syncOthers();
    for (const networkId of this.#changedOwners.keys())
      for (const owner of this.#changedOwners.get(networkId)) this.#syncRecords(networkId, owner);
    this.#changedOwners.clear();
    dataplane.publish(this.#tables.takeChange());
    ingress.applyTasks();
    acknowledgements.tablesPublished();
    this.#hostRefresh ??= setTimeout(() => this.#refreshHost(), HOST_REFRESH_MS).unref();
  }

  #refreshHost(): void {
    this.#tables.setOwnAddresses(this.#options.ownAddresses());
    this.#options.names.reloadUpstreams();
    this.#pass();
    this.#hostRefresh = undefined;
  }

  #syncOthers(): void {
    this.#hasOtherChanges = false;
    const assignments = this.#options.assignments();
    const attachments = this.#options.attachments.list();
    this.#syncMembers();
    this.#syncNetworks(assignments.networks, attachments);
    this.#syncServices(assignments.services);
    this.#syncAttachments(attachments);
    this.#options.ingress.update({ assignments, attachments });
  }

  #syncMembers(): void {
    const rows = this.#options.gossip.members().map(({ id, state }) => [id, state] as const);
    for (const { id, after } of syncRows(this.#members, rows)) {
      this.#tables.setMember(id, after);
      for (const [networkId, { values }] of this.#joined)
        for (const [key, value] of values.get(id) ?? []) this.#setRecord(networkId, id, key, value);
    }
  }

  #syncNetworks(networks: Assignments['networks'], attachments: readonly Attachment[]): void {
    const ids = new Set(this.#options.gossip.records.topics());
    for (const { saved } of attachments) ids.add(saved.networkId);
    const joined = networks.filter(({ id }) => ids.has(id));
    const changes = syncRows(
      this.#networks,
      joined.map((network) => [network.id, network]),
    );
    if (changes.length > 0) this.#tables.setNetworks(joined);
    for (const { id, before, after } of changes) {
      if (after === undefined) this.#leave(id);
      else if (before === undefined) this.#join(after);
      for (const serviceId of this.#servicesByNetwork.get(id)) this.#setService(serviceId, [id]);
      for (const attachment of this.#attachments.values())
        if (attachment.saved.networkId === id) this.#setAttachment(attachment.saved, attachment);
    }
  }

  #join({ id, spec }: NetworkObject): void {
    const names = spec.ingress ? undefined : new NameDirectory(spec.name, this.#nameOrderSeed);
    this.#joined.set(id, { names, values: new Map() });
    for (const { owner } of this.#options.gossip.records.entries(id))
      this.#changedOwners.set(id, owner);
  }

  #leave(networkId: string): void {
    for (const [owner, values] of this.#joined.get(networkId)?.values ?? [])
      for (const key of values.keys()) this.#setRecord(networkId, owner, key, undefined);
    this.#joined.delete(networkId);
  }

  #syncServices(services: Assignments['services']): void {
    if (services === this.#serviceList) return;
    this.#serviceList = services;
    const rows = services.map((service) => [service.id, service] as const);
    for (const { id, before, after } of syncRows(this.#services, rows)) {
      const current = networkIdsOf(after);
      const affected = new Set([...networkIdsOf(before), ...current]);
      for (const networkId of affected)
        this.#servicesByNetwork.set(networkId, id, current.includes(networkId));
      this.#setService(id, affected);
    }
    this.#options.checks.update();
  }

  #setService(id: string, networkIds: Iterable<string>): void {
    const service = this.#services.get(id);
    const overlays = networkIdsOf(service).filter(
      (each) => this.#joined.get(each)?.names !== undefined,
    );
    this.#tables.setService(id, service && overlayServiceOf(service, overlays));
    for (const networkId of networkIds)
      this.#joined
        .get(networkId)
        ?.names?.setService(id, service && namedServiceOf(service, networkId));
  }

  #syncRecords(networkId: string, owner: string): void {
    const { self, gossip } = this.#options;
    const values = this.#joined.get(networkId)?.values;
    // This node's endpoints are taken from its attachments.
    if (values === undefined || owner === self) return;
    const known = entryOf(values, owner, () => new Map<string, Uint8Array>());
    for (const { id, after } of syncRows(known, gossip.records.entriesOf(networkId, owner)))
      this.#setRecord(networkId, owner, id, after);
    if (known.size === 0) values.delete(owner);
  }

  #setRecord(networkId: string, owner: string, key: string, value: Uint8Array | undefined): void {
    const id = `${networkId} ${owner} ${key}`;
    const decoded = value && decodeEndpointRecord(value);
    const record = decoded?.networkId === networkId ? decoded : undefined;
    if (value !== undefined && record === undefined) this.#malformed.add(id);
    else this.#malformed.delete(id);
    this.#tables.setEndpoint(id, record && { owner, record });
    const state = this.#members.get(owner);
    const endpoint = state === 'left' ? undefined : record && remoteEndpointOf(record, state);
    const names = this.#joined.get(networkId)?.names;
    if (names === undefined)
      this.#options.ingress.tasks.set(id, state && ingressEndpointOf(endpoint, false));
    else names.setEndpoint(id, state === 'dead' ? undefined : namedEndpointOf(endpoint));
  }

  #syncAttachments(attachments: readonly Attachment[]): void {
    const rows = attachments.map((attachment) => [attachment.saved.id, attachment] as const);
    for (const { before, after } of syncRows(this.#attachments, rows)) {
      if (before && before.saved.netnsId !== after?.saved.netnsId)
        this.#setAttachment(before.saved, undefined);
      if (after) this.#setAttachment(after.saved, after);
    }
  }

  #setAttachment(
    { id, networkId, netnsId }: Attachment['saved'],
    attachment: Attachment | undefined,
  ): void {
    const endpoint = attachment && localEndpointOf(attachment);
    const isUp = attachment?.state === 'up';
    const isBackend = isUp && this.#networks.get(networkId)?.spec.ingress === true;
    this.#tables.setPort(id, endpoint);
    this.#joined.get(networkId)?.names?.setEndpoint(id, namedEndpointOf(endpoint));
    this.#options.ingress.tasks.set(id, isBackend ? ingressEndpointOf(endpoint, true) : undefined);
    // A resolver binds to the loopback interface, which comes up together with the attachment. The
    // host's own interface on the ingress network must not give the host a resolver.
    this.#resolvingByNamespace.set(netnsId, id, isUp && attachment.assigned?.purpose !== 'ingress');
    this.#setResolver(netnsId);
  }

  #setResolver(netnsId: string): void {
    const own = [...this.#resolvingByNamespace.get(netnsId)].flatMap(
      (id) => this.#attachments.get(id) ?? [],
    );
    const networkIds = own.map(({ saved }) => saved.networkId);
    const directories = networkIds.flatMap((id) => this.#joined.get(id)?.names ?? []);
    const [first] = own;
    this.#options.names.set(
      netnsId,
      first && {
        netns: first.netns,
        names: new NameView(directories, first.assigned?.service?.id),
        hasUpstreams: !areInternal(this.#options.assignments(), networkIds),
      },
    );
  }
}

function networkIdsOf(service: ServiceEntry | undefined): string[] {
  const { networks = [], virtualIps = [] } = service ?? {};
  return [
    ...new Set([
      ...networks.map(({ target }) => target),
      ...virtualIps.map(({ networkId }) => networkId),
    ]),
  ];
}
