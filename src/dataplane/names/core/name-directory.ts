import { MultiMap, setOrDelete } from '../../../base/collections.ts';
import { canonicalAddress } from '../../../base/ip-address.ts';
import { formsCluster } from '../../../model/cluster-members.ts';
import { isEncodableName } from '../wire/dns.ts';
import {
  ADDRESSES_MAX,
  addressOfPointer,
  canonicalName,
  type HostnameHit,
  NameIndex,
  type Names,
  type NetworkNames,
  serviceOfSlot,
} from './name-table.ts';
import {
  type ClientService,
  fitness,
  isAtOtherSite,
  isWaitingTask,
  type NamedEndpoint,
  type NamedService,
  ownAliases,
  serviceNames,
  shortNameOf,
} from './service-names.ts';

/** Labels that can precede the name of a service, as in `_http._tcp.tasks.web`. */
const PREFIX_LABELS_MAX = 3;
/** Cached names per `NameView`; then its cache is emptied. */
const CACHED_NAMES_MAX = 256;

/**
 * The services and endpoints of one network. A change only updates indexes; names are derived when they are
 * queried, from the few services and endpoints that can affect the answer.
 */
export class NameDirectory {
  readonly #network: string;
  readonly #orderSeed: number;
  readonly #services = new Map<string, NamedService>();
  readonly #endpoints = new Map<string, NamedEndpoint>();
  /** The keys are names, aliases and addresses. */
  readonly #servicesByTerm = new MultiMap<string, NamedService>();
  readonly #endpointsByTerm = new MultiMap<string, NamedEndpoint>();
  /** The keys are `SERVICE` and `SERVICE SLOT`. */
  readonly #tasks = new MultiMap<string, NamedEndpoint>();
  readonly #byHostname = new MultiMap<string, NamedEndpoint>();
  readonly #waitingByService = new MultiMap<string, NamedEndpoint>();
  readonly #serviceIdsByMemberKey = new MultiMap<string, string>();
  /** Increases with each change. */
  version = 0;
  invalidCount = 0;

  /** Parameters as in `serviceNames`. */
  constructor(network: string, orderSeed: number) {
    this.#network = network;
    this.#orderSeed = orderSeed;
  }

  /** Number of services and endpoints. */
  get size(): number {
    return this.#services.size + this.#endpoints.size;
  }

  findService(id: string): NamedService | undefined {
    return this.#services.get(id);
  }

  hasWaitingTask(serviceId: string): boolean {
    return this.#waitingByService.get(serviceId).size > 0;
  }

  areInOneCluster(serviceId: string, otherId: string): boolean {
    const members = this.#serviceIdsByMemberKey.get(this.#services.get(serviceId)?.memberKey ?? '');
    return formsCluster(members.size) && members.has(otherId);
  }

  /** Returns the tasks and untrusted endpoints for which this canonical name is `HOSTNAME` or `HOSTNAME.NETWORK`. */
  findByHostname(name: string): NamedEndpoint[] {
    const suffix = `.${canonicalName(this.#network)}`;
    const hostnames = name.endsWith(suffix) ? [name, name.slice(0, -suffix.length)] : [name];
    return hostnames.flatMap((hostname) => [...this.#byHostname.get(hostname)]);
  }

  setService(id: string, service: NamedService | undefined): void {
    // Which aliases are a task's own depends on its service.
    const tasks = [...this.#tasks.get(id)];
    const index = (isPresent: boolean) => {
      const known = this.#services.get(id);
      if (known)
        this.#index(
          this.#servicesByTerm,
          known,
          [...known.aliases, ...shortNameOf(known)],
          known.vips,
          isPresent,
        );
      if (known?.memberKey) this.#serviceIdsByMemberKey.set(known.memberKey, id, isPresent);
      for (const task of tasks) this.#indexEndpoint(task, isPresent);
    };
    index(false);
    setOrDelete(this.#services, id, service);
    index(true);
  }

  setEndpoint(key: string, endpoint: NamedEndpoint | undefined): void {
    const before = this.#endpoints.get(key);
    if (before) this.#indexEndpoint(before, false);
    setOrDelete(this.#endpoints, key, endpoint);
    if (endpoint) this.#indexEndpoint(endpoint, true);
  }

  /** The entries that can answer a query for this canonical name. */
  namesFor(name: string, isSrv: boolean, client: ClientService): NetworkNames {
    const labels = name.split('.');
    const terms = termsOf(labels);
    const services = new Set([...terms].flatMap((term) => [...this.#servicesByTerm.get(term)]));
    const endpoints = [...terms]
      .flatMap((term) => [...this.#endpointsByTerm.get(term)])
      .filter(({ isUntrusted }) => !isUntrusted);
    const tasks = [...services].flatMap(({ id, vips }) => {
      const needsAll = isSrv || vips.length === 0 || labels[0] === 'tasks';
      const groups = needsAll ? [id] : labels.map((slot) => `${id} ${slot}`);
      return groups.flatMap((group) => [...this.#tasks.get(group)]);
    });
    const names = this.#derive(services, new Set([...endpoints, ...tasks]), client);
    const isTerm = (text: string) => terms.has(canonicalName(text));
    const entries = names.entries.filter(
      (entry) =>
        isTerm(entry.name) ||
        entry.aliases.some(isTerm) ||
        entry.slot?.serviceAliases.some((alias) => isTerm(`${alias}.${entry.slot?.number}`)),
    );
    return { ...names, entries };
  }

  /** The entries that can answer a PTR query for this canonical address. */
  namesAt(address: string): NetworkNames {
    return this.#derive(this.#servicesByTerm.get(address), this.#endpointsByTerm.get(address));
  }

  #derive(
    services: ReadonlySet<NamedService>,
    endpoints: ReadonlySet<NamedEndpoint>,
    client?: ClientService,
  ): NetworkNames {
    const ofTasks = [...endpoints].flatMap((endpoint) => this.#serviceOf(endpoint) ?? []);
    const all = new Set([...services, ...ofTasks]);
    return serviceNames(this.#network, [...all], [...endpoints], this.#orderSeed, client);
  }

  #serviceOf({ service }: NamedEndpoint): NamedService | undefined {
    return service && this.#services.get(service.id);
  }

  #indexEndpoint(endpoint: NamedEndpoint, isPresent: boolean): void {
    const { service, addresses, hostname } = endpoint;
    const aliases = ownAliases(endpoint.aliases, service?.name, this.#serviceOf(endpoint));
    this.#index(this.#endpointsByTerm, endpoint, aliases, addresses, isPresent);
    if (endpoint.isUntrusted)
      for (const name of [endpoint.name, ...aliases])
        this.#byHostname.set(canonicalName(name), endpoint, isPresent);
    if (service === undefined) return;
    if (hostname !== undefined) this.#byHostname.set(canonicalName(hostname), endpoint, isPresent);
    if (isWaitingTask(endpoint)) this.#waitingByService.set(service.id, endpoint, isPresent);
    this.#tasks.set(service.id, endpoint, isPresent);
    this.#tasks.set(`${service.id} ${service.slot}`, endpoint, isPresent);
  }

  #index<Item extends { readonly name: string }>(
    byTerm: MultiMap<string, Item>,
    item: Item,
    aliases: readonly string[],
    addresses: readonly string[],
    isPresent: boolean,
  ): void {
    this.version += 1;
    for (const name of [item.name, ...aliases].map(canonicalName)) {
      byTerm.set(name, item, isPresent);
      if (!isEncodableName(name)) this.invalidCount += isPresent ? 1 : -1;
    }
    for (const address of addresses)
      byTerm.set(canonicalAddress(address) ?? address, item, isPresent);
  }
}

/** The parts of a queried name that can be the name of a service or endpoint. */
function termsOf(labels: readonly string[]): ReadonlySet<string> {
  const terms = new Set<string>();
  for (let start = 0; start <= PREFIX_LABELS_MAX; start++)
    for (let end = start + 1; end <= labels.length; end++)
      terms.add(labels.slice(start, end).join('.'));
  return terms;
}

/** The current names of some networks: answers as a `NameIndex` of all their entries would. */
export class NameView implements Names {
  readonly #directories: readonly NameDirectory[];
  readonly #client: ClientService;
  readonly #cache = new Map<string, NameIndex>();
  #cachedVersion = 0;

  /** @param serviceId The service whose tasks ask. */
  constructor(directories: readonly NameDirectory[], serviceId = '') {
    this.#directories = directories;
    this.#client = {
      id: serviceId,
      describe: () =>
        directories.map((one) => one.findService(serviceId)).find((one) => one?.stack ?? one?.site),
      isWaiting: () => directories.some((directory) => directory.hasWaitingTask(serviceId)),
      sharesCluster: (id) => directories.some((one) => one.areInOneCluster(serviceId, id)),
    };
  }

  get nameCount(): number {
    return this.#sum('size');
  }

  get omittedCount(): number {
    return this.#sum('invalidCount');
  }

  lookup(name: string): ReturnType<Names['lookup']> {
    return this.#indexFor(name, false).lookup(name);
  }

  /**
   * If several tasks have the hostname, prefers the client's service, then its stack, then the fittest tasks. As in Docker,
   * only the first network with a match answers, so that a peer has one stable address.
   */
  lookupHostname(text: string): HostnameHit | undefined {
    const name = canonicalName(text);
    const stack = this.#client.describe()?.stack;
    const matches = this.#directories.flatMap((directory, network) =>
      directory.findByHostname(name).flatMap((task) => {
        const { id = '' } = task.service ?? {};
        const service = directory.findService(id);
        if (isAtOtherSite(service, this.#client)) return [];
        const isInStack = stack !== undefined && service?.stack === stack;
        return { task, network, isInStack, isPeer: !task.isUntrusted && id === this.#client.id };
      }),
    );
    const trusted = keepBest(matches, ({ task }) => Number(!task.isUntrusted));
    // `web.7` belongs to the service even while it has no such replica.
    if (trusted[0]?.task.isUntrusted && this.isServiceName(serviceOfSlot(name))) return undefined;
    const nearest = keepBest(trusted, ({ isPeer, isInStack }) => (isPeer ? 2 : Number(isInStack)));
    const fittest = keepBest(nearest, ({ task }) => fitness(task));
    const chosen = keepBest(fittest, ({ network }) => -network).slice(0, ADDRESSES_MAX);
    const addresses = chosen.flatMap(({ task }) => task.addresses);
    return (
      chosen[0] && {
        v4: addresses.filter((address) => !address.includes(':')),
        v6: addresses.filter((address) => address.includes(':')),
        isPeer: chosen[0].isPeer,
      }
    );
  }

  isServiceName(name: string): boolean {
    return this.#indexFor(name, false).isServiceName(name);
  }

  lookupSrv(name: string): ReturnType<Names['lookupSrv']> {
    return this.#indexFor(name, true).lookupSrv(name);
  }

  lookupPointer(name: string): string | undefined {
    const address = addressOfPointer(canonicalName(name));
    return address && this.#index((directory) => directory.namesAt(address)).lookupPointer(name);
  }

  #indexFor(text: string, isSrv: boolean): NameIndex {
    const version = this.#sum('version');
    if (version !== this.#cachedVersion || this.#cache.size >= CACHED_NAMES_MAX)
      this.#cache.clear();
    this.#cachedVersion = version;
    const name = canonicalName(text);
    return this.#cache.getOrInsertComputed(`${isSrv} ${name}`, () =>
      this.#index((directory) => directory.namesFor(name, isSrv, this.#client)),
    );
  }

  #index(namesOf: (directory: NameDirectory) => NetworkNames): NameIndex {
    return new NameIndex(this.#directories.map(namesOf), this.#client.describe()?.stack);
  }

  #sum(field: 'version' | 'size' | 'invalidCount'): number {
    return this.#directories.reduce((sum, directory) => sum + directory[field], 0);
  }
}

function keepBest<Item>(items: readonly Item[], score: (item: Item) => number): Item[] {
  const best = items.reduce((most, item) => Math.max(most, score(item)), -Infinity);
  return items.filter((item) => score(item) === best);
}
