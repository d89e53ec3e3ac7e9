import { MultiMap, setOrDelete, syncRows } from '../../base/collections.ts';
import type { Assignments } from '../../control/index.ts';
import type { DataClient } from '../../data-process/client.ts';
import type { RowTypes } from '../../data-process/rows.ts';
import type { NamedEndpoint } from '../../dataplane/names/index.ts';
import {
  type DeriveStats,
  decodeEndpointRecord,
  type EndpointRecord,
  IncrementalTables,
  type OwnerState,
  type TablesChange,
} from '../../dataplane/overlay/index.ts';
import { isHostPortLink } from '../../model/host-port-subnet.ts';
import { isProxy } from '../../model/https/http-routes.ts';
import { readLabel } from '../../model/labels.ts';
import type { ServiceEntry } from '../../model/service-model.ts';
import type { NetworkObject } from '../../model/swarm-model.ts';
import type { AgentConfig } from '../host/config.ts';
import type { Attachment } from '../network/attachment.ts';
import type { Attachments } from '../network/attachments.ts';
import type { NodeDataplane } from '../network/dataplane.ts';
import type { NodeIngress } from '../network/ingress.ts';
import type { NodeAcknowledgements } from '../peers/acknowledgements.ts';
import type { NodeChecks } from '../tasks/task-checks.ts';
import { IngressBackends } from './ingress-backends.ts';
import type { GossipView } from './inherited-view.ts';
import { areInternal, type Underlay } from './networks.ts';
import type { NodePaths } from './node-paths.ts';
import type { OwnEndpoint } from './own-records.ts';
import { Reserves } from './reserves.ts';
import {
  ingressEndpointOf,
  localEndpointOf,
  namedEndpointOf,
  namedServiceOf,
  networkIdsOf,
  overlayServiceOf,
  remoteEndpointOf,
  type TableEndpoint,
} from './table-inputs.ts';

/** Delay between a table update and rereading the host's addresses, which is too slow to do in every update. */
const HOST_REFRESH_MS = 5000;

const decoder = new TextDecoder();

export interface TableSources {
  readonly data: Pick<DataClient, 'set'>;
  readonly assignments: () => Pick<Assignments, 'cluster' | 'tasks'>;
  /** The overlay networks on which this node has an interface or whose gossip it subscribes to, by network id. */
  readonly networks: ReadonlyMap<string, NetworkObject>;
}

/**
 * A hook through which a feature, such as network policy, observes services and endpoints and derives its own tables.
 * They reach the packet-forwarding process in the same update as the forwarding tables.
 */
export interface TableFollower {
  /**
   * Called when this node has joined or left an overlay network, or when the settings of a joined network have changed.
   */
  networksChanged(): void;
  setService(before: ServiceEntry | undefined, after: ServiceEntry | undefined): void;
  /**
   * Called when an overlay endpoint is added or changed, or with `undefined` when it is removed.
   * `TableSources.networks` is already up to date, so the endpoint's network can be looked up there.
   */
  setEndpoint(id: string, endpoint: TableEndpoint | undefined, isLocal: boolean): void;
  /**
   * Called at the end of each update, for the feature to write its changed table rows. They are sent to the
   * packet-forwarding process in one batch with `change`, the changes to the forwarding tables.
   */
  write(change: TablesChange): void;
  /** Returns whether a network policy applies to anything on the network. */
  hasPolicyOn(networkId: string): boolean;
}

export type FollowTables = (sources: TableSources) => TableFollower;

export interface TablePublisherOptions {
  /** Id of this node. */
  readonly self: string;
  readonly underlay: Underlay;
  readonly staticVteps: AgentConfig['staticVteps'];
  readonly assignments: () => Assignments;
  readonly ownAddresses: () => readonly string[];
  readonly gossip: GossipView;
  /**
   * Local endpoints from before an agent restart. They stay in the tables until reattached, so that traffic continues.
   */
  readonly inherited: () => ReadonlyMap<string, OwnEndpoint>;
  readonly attachments: Pick<Attachments, 'list'>;
  readonly dataplane: Pick<NodeDataplane, 'publish'>;
  /**
   * Buffers table changes for the packet-forwarding (data) process. They are sent in one batch at the end of each
   * update.
   */
  readonly data: Pick<DataClient, 'set'>;
  /** Returns the DNS settings, such as upstream servers and search domains, of an attachment's container or task. */
  readonly nameServersOf: (
    attachmentId: string,
    taskId: string | undefined,
  ) => Pick<RowTypes['resolvers'], 'requested' | 'search' | 'hasSecondAddress' | 'guest'>;
  readonly paths: Pick<NodePaths, 'adapt' | 'noteRecord'>;
  readonly ingress: Pick<NodeIngress, 'update' | 'flush'>;
  readonly checks: Pick<NodeChecks, 'update'>;
  readonly onPublished?: () => void;
  readonly acknowledgements: Pick<NodeAcknowledgements, 'tablesPublished'>;
}

/** Counts the endpoints received through gossip that were left out of the forwarding tables, by reason. */
export type RecordStats = Readonly<DeriveStats> & { readonly malformed: number };

/** A network that this node takes part in. */
interface JoinedNetwork {
  /** The network's key in the DNS tables. `undefined` for the ingress network, which has no DNS names. */
  readonly names: string | undefined;
  /**
   * The network's gossiped endpoints as of the last table update, by publishing node and key. Kept to detect changes.
   */
  readonly values: Map<string, Map<string, Uint8Array>>;
}

/**
 * Derives the data process's tables (forwarding, DNS names, load-balancer backends) from four inputs: gossip
 * membership, the managers' assignments, other nodes' endpoint records, and this node's attachments.
 *
 * A large swarm has many thousands of endpoints, so rebuilding the tables after each change would be too slow. Instead,
 * a notification only marks its input as dirty, and one update (`#pass`) runs per event-loop iteration. It compares the
 * dirty inputs with the previous update's, and rewrites only the affected rows. Endpoint records are compared only for
 * the owners (the nodes that publish them) for which gossip has reported a change.
 *
 * Invariants:
 * - Input objects are immutable, because changes are detected by reference. A change made in place would be missed.
 * - The rows of one update, including those of features, are flushed together. So an endpoint does not become reachable
 *   before its policy rules arrive.
 * - Peers' records are acknowledged only after the update that contains them. Rolling updates rely on this to know that
 *   every node has seen a new task.
 * - Local endpoints come from attachments, or from the previous agent's saved state, and never from gossip.
 */
export class TablePublisher {
  readonly #options: TablePublisherOptions;
  readonly #tables: IncrementalTables;
  readonly #backends = new IngressBackends();
  readonly #reserves = new Reserves(
    (id) => readLabel('shoal.slow-start', this.#services.get(id)?.labels ?? {}) > 0,
  );
  readonly #followers: TableFollower[] = [];

  readonly #members = new Map<string, OwnerState>();
  readonly #networks = new Map<string, NetworkObject>();
  readonly #services = new Map<string, ServiceEntry>();
  readonly #attachments = new Map<string, Attachment>();
  readonly #inherited = new Map<string, OwnEndpoint>();
  readonly #keptServices = new Map<string, readonly string[]>();
  readonly #untrusted = new Map<string, true>();
  #serviceList: Assignments['services'] = [];

  /** The networks that this node takes part in, keyed by network id. */
  readonly #joined = new Map<string, JoinedNetwork>();
  readonly #servicesByNetwork = new MultiMap<string, string>();
  /** This node's endpoints whose interface is up. */
  readonly #serving = new Map<
    string,
    Omit<OwnEndpoint, 'record'> & { readonly record: TableEndpoint }
  >();
  /**
   * For each network namespace, the ids of its overlay interfaces in the order of attachment. The namespace's DNS
   * resolver searches their networks in that order.
   */
  readonly #resolvingByNamespace = new MultiMap<string, string>();
  readonly #malformed = new Set<string>();

  /** For each network id, the nodes whose endpoint records have changed since the last update. */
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

  /**
   * Registers a feature's observer of services and endpoints. Call it before the first table update, because earlier
   * changes are not replayed.
   */
  addFollower(follow: FollowTables): void {
    const { data, assignments } = this.#options;
    this.#followers.push(follow({ data, assignments, networks: this.#networks }));
  }

  get stats(): RecordStats {
    return { ...this.#tables.stats(), malformed: this.#malformed.size };
  }

  /**
   * Returns the id of the node that runs this backend task of a published port; `undefined` if the task is local or
   * unknown.
   */
  nodeOfBackend(taskId: string): string | undefined {
    return this.#backends.remoteIdOf(taskId)?.split(' ')[1];
  }

  /** Returns whether this local task, once ready, will take over the traffic of an older task of the same replica. */
  hasPredecessor(attachmentId: string): boolean {
    return this.#reserves.hasPredecessor(attachmentId);
  }

  /**
   * Whether the forwarding tables reflect all known changes. False while an update is scheduled but has not run yet.
   */
  get isCurrent(): boolean {
    return this.#scheduled === undefined;
  }

  /** Returns whether a network policy applied to anything on the network at the last update. */
  hasPolicyOn(networkId: string): boolean {
    return this.#followers.some((one) => one.hasPolicyOn(networkId));
  }

  /** Schedules an update. Call it when members, assignments, attachments or gossip subscriptions change. */
  schedule(): void {
    this.#hasOtherChanges = true;
    this.#passSoon();
  }

  /** Changes the address of this node's VXLAN tunnel endpoint (VTEP). */
  move(address: string): void {
    this.#tables.setOwnAddresses(this.#options.ownAddresses());
    this.#tables.move(address);
    this.schedule();
  }

  recordsChanged(networkId: string, owners: readonly string[]): void {
    for (const owner of owners) this.#changedOwners.set(networkId, owner);
    this.#passSoon();
  }

  pathChanged(owner: string): void {
    this.#setRecordsOf(owner);
    this.#passSoon();
  }

  /** Updates the tables immediately, whereas `schedule` defers the update to batch changes. */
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
    const { dataplane, ingress, data, acknowledgements } = this.#options;
    clearImmediate(this.#scheduled);
    this.#scheduled = undefined;
    if (this.#hasOtherChanges) this.#syncOthers();
    this.#syncInherited();
    for (const networkId of this.#changedOwners.keys())
      for (const owner of this.#changedOwners.get(networkId)) this.#syncRecords(networkId, owner);
    this.#changedOwners.clear();
    for (const id of this.#reserves.takeChanges()) this.#setAgain(id);
    const change = this.#tables.takeChange();
    for (const { id, after } of this.#backends.takeChanges(change)) data.set('backends', id, after);
    for (const one of this.#followers) one.write(change);
    dataplane.publish(change);
    ingress.flush();
    this.#options.onPublished?.();
    acknowledgements.tablesPublished();
    this.#hostRefresh ??= setTimeout(() => this.#refreshHost(), HOST_REFRESH_MS).unref();
  }

  /**
   * Recomputes the forwarding, DNS and load balancer entries of one endpoint.
   * @param id For a local endpoint, its attachment id. For a remote one, its network id, node id and record key,
   * separated by spaces.
   */
  #setAgain(id: string): void {
    const [networkId = '', owner, ...rest] = id.split(' ');
    const key = rest.join(' ');
    if (owner === undefined) this.#setLocal(id);
    else
      this.#setRecord(
        networkId,
        owner,
        key,
        this.#joined.get(networkId)?.values.get(owner)?.get(key),
      );
  }

  /** Marks the endpoint of a replaced task as a fallback, which gets new flows only if its successor fails. */
  #withReserve<Endpoint>(id: string, endpoint: Endpoint): Endpoint {
    return endpoint && this.#reserves.has(id) ? { ...endpoint, isReserve: true } : endpoint;
  }

  #refreshHost(): void {
    this.#tables.setOwnAddresses(this.#options.ownAddresses());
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
    this.#syncUntrusted(assignments.nodes);
    this.#syncKept(assignments.nodes);
    this.#syncAttachments(attachments);
    this.#options.ingress.update({ assignments, attachments });
  }

  #syncMembers(): void {
    const rows = this.#options.gossip.members().map(({ id, state }) => [id, state] as const);
    for (const { id, after } of syncRows(this.#members, rows)) {
      this.#tables.setMember(id, after);
      this.#options.data.set('members', id, after);
      this.#setRecordsOf(id);
    }
  }

  #syncUntrusted(nodes: Assignments['nodes']): void {
    const rows = nodes
      .filter(({ isUntrusted }) => isUntrusted)
      .map(({ id }) => [id, true] as const);
    for (const { id } of syncRows(this.#untrusted, rows)) this.#setRecordsOf(id);
  }

  #syncKept(nodes: Assignments['nodes']): void {
    const rows = nodes.flatMap(({ id, state, keptServices }) =>
      state === 'down' && keptServices ? [[id, keptServices] as const] : [],
    );
    for (const { id } of syncRows(this.#keptServices, rows)) this.#setRecordsOf(id);
  }

  /** A node that is down still counts as restarting if it has kept tasks. Its other tasks get no new clients. */
  #isAbandoned(owner: string, record: EndpointRecord | undefined): boolean {
    const kept = this.#keptServices.get(owner);
    if (kept === undefined || record?.service === undefined) return false;
    return this.#members.get(owner) === 'restarting' && !kept.includes(record.service.id);
  }

  /** The HTTP proxy of an untrusted node has only that node's sites, so no other node sends it clients. */
  #withholdProxy(owner: string, record: EndpointRecord): EndpointRecord {
    if (!this.#untrusted.has(owner)) return record;
    const { labels = {} } = this.#services.get(record.service?.id ?? '') ?? {};
    return isProxy(labels) ? { ...record, state: 'starting' } : record;
  }

  #setRecordsOf(owner: string): void {
    for (const [networkId, { values }] of this.#joined)
      for (const [key, value] of values.get(owner) ?? [])
        this.#setRecord(networkId, owner, key, value);
  }

  #syncNetworks(networks: Assignments['networks'], attachments: readonly Attachment[]): void {
    const ids = new Set(this.#options.gossip.records.topics());
    for (const { saved } of attachments) ids.add(saved.networkId);
    const joined = networks.filter(({ id }) => ids.has(id));
    const changes = syncRows(
      this.#networks,
      joined.map((network) => [network.id, network]),
    );
    if (changes.length === 0) return;
    this.#tables.setNetworks(joined);
    for (const one of this.#followers) one.networksChanged();
    for (const { id, before, after } of changes) {
      if (after === undefined) this.#leave(id);
      else if (before === undefined) this.#join(after);
      for (const serviceId of this.#servicesByNetwork.get(id)) this.#setService(serviceId, [id]);
      for (const attachment of this.#attachments.values())
        if (attachment.saved.networkId === id) this.#setLocal(attachment.saved.id);
      for (const [key, { record }] of this.#inherited)
        if (record.networkId === id) this.#setLocal(key);
    }
  }

  #join({ id, spec }: NetworkObject): void {
    const names = spec.ingress ? undefined : `${id} ${spec.name}`;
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
      this.#reserves.setTrial(id, after?.reserveVersion);
      for (const one of this.#followers) one.setService(before, after);
      if (before === undefined && isProxy(after?.labels ?? {}))
        for (const owner of this.#untrusted.keys()) this.#setRecordsOf(owner);
    }
    this.#options.checks.update();
  }

  #setService(id: string, networkIds: Iterable<string>): void {
    const service = this.#services.get(id);
    const overlays = networkIdsOf(service).filter(
      (each) => this.#joined.get(each)?.names !== undefined,
    );
    this.#tables.setService(id, service && overlayServiceOf(service, overlays));
    for (const networkId of networkIds) {
      const network = this.#joined.get(networkId)?.names;
      const named = service && namedServiceOf(service, networkId);
      const row = network && named ? { network, service: named } : undefined;
      this.#options.data.set('services', `${networkId} ${id}`, row);
    }
  }

  #syncRecords(networkId: string, owner: string): void {
    const { self, gossip } = this.#options;
    const values = this.#joined.get(networkId)?.values;
    // Ignore what gossip says about this node's own endpoints: `#setLocal` derives them directly from the local
    // interfaces.
    if (values === undefined || owner === self) return;
    const known = values.getOrInsertComputed(owner, () => new Map<string, Uint8Array>());
    for (const { id, after } of syncRows(known, gossip.records.entriesOf(networkId, owner)))
      this.#setRecord(networkId, owner, id, after, true);
    if (known.size === 0) values.delete(owner);
  }

  /**
   * Writes the forwarding, DNS and load balancer entries for another node's endpoint, or deletes them if `value` is
   * undefined.
   */
  #setRecord(
    networkId: string,
    owner: string,
    key: string,
    value: Uint8Array | undefined,
    isNew = false,
  ): void {
    const { paths } = this.#options;
    const id = `${networkId} ${owner} ${key}`;
    const decoded = value && decodeEndpointRecord(value);
    if (isNew && decoded) paths.noteRecord(owner, decoded);
    const isAbandoned = this.#isAbandoned(owner, decoded);
    const record =
      decoded?.networkId === networkId
        ? paths.adapt(
            owner,
            isAbandoned ? { ...decoded, state: 'draining' } : this.#withholdProxy(owner, decoded),
          )
        : undefined;
    if (value !== undefined && record === undefined) this.#malformed.add(id);
    else this.#malformed.delete(id);
    for (const one of this.#followers) one.setEndpoint(id, record, false);
    const state = this.#members.get(owner);
    const remote = state === 'left' ? undefined : record && remoteEndpointOf(record, state);
    this.#reserves.set(id, owner, state && remote);
    this.#tables.setEndpoint(id, record && { owner, record: this.#withReserve(id, record) });
    const endpoint = this.#withReserve(id, remote);
    this.#options.data.set('records', id, record && decoder.decode(value));
    if (this.#joined.get(networkId)?.names === undefined)
      this.#backends.set(id, state && record && ingressEndpointOf(endpoint, record.vni, false));
    else if (state === 'dead' || isAbandoned) this.#setName(networkId, id, undefined);
    else this.#setName(networkId, id, namedEndpointOf(endpoint, this.#untrusted.has(owner)));
  }

  #setName(networkId: string, id: string, endpoint: NamedEndpoint | undefined): void {
    const network = this.#joined.get(networkId)?.names;
    this.#options.data.set(
      'endpoints',
      id,
      network && endpoint ? { network, endpoint } : undefined,
    );
  }

  #syncAttachments(attachments: readonly Attachment[]): void {
    const rows = attachments.map((attachment) => [attachment.saved.id, attachment] as const);
    for (const { id } of syncRows(this.#attachments, rows)) this.#setLocal(id);
  }

  #syncInherited(): void {
    for (const { id } of syncRows(this.#inherited, [...this.#options.inherited()]))
      this.#setLocal(id);
  }

  /**
   * Writes the forwarding, DNS and load balancer entries for an endpoint on this node, or deletes them if it is gone.
   */
  #setLocal(id: string): void {
    const attachment = this.#attachments.get(id);
    const port = attachment && localEndpointOf(attachment);
    const before = this.#serving.get(id);
    const own =
      port && attachment.state === 'up'
        ? { netns: attachment.netns, netnsId: attachment.saved.netnsId, record: port }
        : this.#inherited.get(id);
    // DNS resolvers are keyed by network namespace. A guest, such as a VM, is attached through an interface in the
    // host's namespace, so use that interface's name as its key. Otherwise it would share the host's resolver.
    const isOnHost = own !== undefined && own.netns === undefined;
    const guest = isOnHost && this.#options.nameServersOf(id, undefined).guest;
    const serving = own && guest ? { ...own, netnsId: guest.port } : own;
    this.#reserves.set(id, this.#options.self, serving?.record);
    const endpoint = this.#withReserve(id, serving?.record ?? port);
    const networkId = endpoint?.networkId ?? '';
    const network = this.#networks.get(networkId);
    const isIngress = network?.spec.ingress === true;
    // A namespace's DNS resolver searches its networks in the order of attachment. If this endpoint was restored from
    // disk after an agent restart and is now being reattached, remove it from that list, so that it is appended again
    // below in the right order.
    if (before && before !== serving && before === this.#inherited.get(id))
      this.#resolvingByNamespace.set(before.netnsId, id, false);
    setOrDelete(this.#serving, id, serving);
    // Prefer the live interface's data (`port`), but take the addresses from `endpoint`. While an interface is being
    // reattached after an agent restart, only that saved copy includes its automatically generated IPv6 address.
    this.#tables.setPort(
      id,
      endpoint &&
        this.#withReserve(id, { ...(port ?? endpoint), id, addresses: endpoint.addresses }),
    );
    for (const one of this.#followers) one.setEndpoint(id, endpoint, true);
    this.#setName(networkId, id, namedEndpointOf(endpoint));
    this.#backends.set(
      id,
      isIngress ? ingressEndpointOf(serving && endpoint, network.vni, true) : undefined,
    );
    // A host-port link has no names, and must not replace the resolver that `EgressTasks` gives a task without overlays.
    const known = endpoint ?? before?.record;
    if (known && isHostPortLink(known)) return;
    if (before && before.netnsId !== serving?.netnsId) this.#setResolver(before.netnsId, id, false);
    // The host joins the ingress network only to proxy published ports, so that interface gets no DNS resolver.
    const isHostIngress =
      attachment?.assigned?.purpose === 'ingress' || (isIngress && endpoint?.service === undefined);
    if (serving) this.#setResolver(serving.netnsId, id, !isHostIngress);
  }

  #setResolver(netnsId: string, id: string, isResolving: boolean): void {
    const { data, assignments, nameServersOf } = this.#options;
    this.#resolvingByNamespace.set(netnsId, id, isResolving);
    const ids = [...this.#resolvingByNamespace.get(netnsId)];
    const own = ids.flatMap((each) => this.#serving.get(each) ?? []);
    const networkIds = own.map(({ record }) => record.networkId);
    const [first] = own;
    data.set(
      'resolvers',
      netnsId,
      first && {
        netns: first.netns,
        networks: networkIds.flatMap((each) => this.#joined.get(each)?.names ?? []),
        serviceId: first.record.service?.id,
        hasUpstreams: !areInternal(assignments(), networkIds),
        ...nameServersOf(ids[0] ?? '', first.record.service?.taskId),
        ...(first.record.isGateway && { isGateway: true, networks: [] }),
      },
    );
  }
}
