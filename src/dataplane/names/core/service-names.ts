import { groupBy } from '../../../base/collections.ts';
import { areDisjointSites, type Site } from '../../../model/sites.ts';
import { hashText } from '../../core/hash.ts';
import { canonicalName, type NamedPort, type NameEntry, type NetworkNames } from './name-table.ts';

export interface NamedService {
  readonly id: string;
  readonly name: string;
  readonly stack?: string | undefined;
  readonly site?: Site;
  readonly aliases: readonly string[];
  /** VIPs on this network; none: the name resolves to the tasks (`dnsrr`). */
  readonly vips: readonly string[];
  /** Ports published in ingress mode. */
  readonly ports: readonly NamedPort[];
  /** Maximum share of ready tasks to omit while their health checks fail: 0 to 1. */
  readonly ceiling: number;
  /** Its tasks must pass a probe to become ready, and may need to find each other for that. */
  readonly isProbed?: boolean;
  /** See `deriveMemberKey`. */
  readonly memberKey?: string;
}

/** An attachment to one network: of a task, or a manual one. */
export interface NamedEndpoint {
  readonly name: string;
  readonly aliases: readonly string[];
  readonly addresses: readonly string[];
  readonly state: 'starting' | 'ready' | 'draining';
  /** The active health checks of its node fail. */
  readonly isFailing?: boolean | undefined;
  /** See `EndpointRecord` for these two. */
  readonly hostname?: string | undefined;
  readonly isWaiting?: boolean | undefined;
  /** An untrusted node chose the name and aliases, so they resolve like hostnames, and only after those of tasks. */
  readonly isUntrusted?: true;
  readonly service:
    | { readonly id: string; readonly name: string; readonly slot: number }
    | undefined;
}

/** The service whose task sends a query. */
export interface ClientService {
  readonly id: string;
  /** Its stack and its site, if it is known. */
  describe(): Pick<NamedService, 'stack' | 'site'> | undefined;
  /** Whether `isWaitingTask` holds for one of its tasks. */
  isWaiting(): boolean;
  /** Whether it and this service are members of one cluster. */
  sharesCluster(serviceId: string): boolean;
}

/** The task runs and has passed its health check, so Docker would list it, but it is not ready yet. */
export const isWaitingTask = ({ state, isWaiting }: NamedEndpoint): boolean =>
  state === 'starting' && isWaiting === true;

/** Returns the name of a site's service within its stack. A fleet does not register it as an alias on a shared network. */
export const shortNameOf = ({ name, stack, site }: NamedService): string[] =>
  site && name.startsWith(`${stack}_`) ? [name.slice(`${stack}_`.length)] : [];

/** All sites have the same aliases and hostnames, so a client knows a service of another site only by its full name. */
export const isAtOtherSite = (service: NamedService | undefined, client?: ClientService) =>
  service?.site !== undefined && areDisjointSites(service.site, client?.describe()?.site);

function listVisibleAliases(service: NamedService, client: ClientService | undefined) {
  if (isAtOtherSite(service, client)) return [];
  const isInStack = service.site !== undefined && client?.describe()?.stack === service.stack;
  return isInStack ? [...service.aliases, ...shortNameOf(service)] : service.aliases;
}

/**
 * Derives the names of one network:
 *
 * - `web`: the service's VIP, or its ready tasks if it has none.
 * - `tasks.web`: all ready tasks. While a probed service has none: its starting tasks.
 * - `_http._tcp.web` (SRV): ready tasks with this published port; `web` (SRV): with all of them.
 * - `web.2`, `2.web`: the task in slot 2, whatever its state. `ALIAS.2` works too.
 * - a task's own name, for as long as it is attached.
 *
 * Ready tasks whose health checks fail are omitted from the first three, up to the service's ceiling. Some clients
 * also get tasks that are not ready: see `listDiscoverable`.
 *
 * @param orderSeed Specific to this node: if more tasks fail than may be omitted, nodes should omit different ones.
 */
export function serviceNames(
  network: string,
  services: readonly NamedService[],
  endpoints: readonly NamedEndpoint[],
  orderSeed: number,
  client?: ClientService,
): NetworkNames {
  const byId = new Map(services.map((service) => [service.id, service]));
  const tasks = groupBy(endpoints, ({ service }) => service?.id);
  const entries = endpoints.map(({ name, aliases, addresses, service }): NameEntry => {
    const known = service && byId.get(service.id);
    const visible = isAtOtherSite(known, client) ? [] : aliases;
    return { name, addresses, aliases: ownAliases(visible, service?.name, known) };
  });
  for (const service of services)
    entries.push(...entriesOf(service, tasks.get(service.id) ?? [], orderSeed, client));
  return { network, entries };
}

/** The aliases of a task without those that name the whole service. */
export function ownAliases(
  aliases: readonly string[],
  serviceName: string | undefined,
  service: NamedService | undefined,
): readonly string[] {
  if (serviceName === undefined) return aliases;
  const shared = new Set([serviceName, ...(service?.aliases ?? [])].map(canonicalName));
  return aliases.filter((alias) => !shared.has(canonicalName(alias)));
}

function entriesOf(
  service: NamedService,
  tasks: readonly NamedEndpoint[],
  orderSeed: number,
  client: ClientService | undefined,
): NameEntry[] {
  const { name, vips, ports, stack } = service;
  const aliases = listVisibleAliases(service, client);
  const healthy = healthyTasks(service, tasks, orderSeed);
  const listed = [...healthy, ...listDiscoverable(service, tasks, healthy.length > 0, client)];
  const addresses = listed.flatMap((task) => task.addresses);
  // SRV clients balance among the tasks themselves, so they get tasks even if there is a VIP.
  const srv = { targets: listed.map((task) => task.name), ports };
  const shared = { srv, ...(stack !== undefined && { stack }) };
  const starting = service.isProbed ? tasks.filter(({ state }) => state === 'starting') : [];
  return [
    { name, aliases, addresses: vips.length > 0 ? vips : addresses, ...shared },
    {
      name: `tasks.${name}`,
      aliases: aliases.map((alias) => `tasks.${alias}`),
      addresses:
        healthy.length > 0 || starting.length === 0
          ? addresses
          : starting.flatMap((task) => task.addresses),
      ...shared,
    },
    ...slotEntries({ ...service, aliases }, tasks),
  ];
}

/**
 * Returns the waiting tasks that a client may discover. Members of a cluster often open their ports only after DNS lists
 * all of them, so hiding them until they are ready would deadlock. A member is a task of the same service or, where each
 * member is its own service, a client that is waiting too and would otherwise get no address.
 *
 * Services that are known to form a cluster need not even be healthy, because their health checks may need each other.
 */
function listDiscoverable(
  { id }: NamedService,
  tasks: readonly NamedEndpoint[],
  hasReady: boolean,
  client: ClientService | undefined,
): readonly NamedEndpoint[] {
  if (!hasReady && client?.sharesCluster(id))
    return tasks.filter(({ state }) => state === 'starting');
  const isMember = client?.id === id || (!hasReady && client?.isWaiting());
  return isMember ? tasks.filter(isWaitingTask) : [];
}

/**
 * The ready tasks without failing ones. Like in load balancing, the ceiling limits how many are omitted: the others
 * would be overloaded, and the checks themselves may be wrong. If all would be omitted, none is.
 */
function healthyTasks(
  { ceiling }: NamedService,
  tasks: readonly NamedEndpoint[],
  orderSeed: number,
): readonly NamedEndpoint[] {
  const ready = tasks.filter(({ state }) => state === 'ready');
  const failing = ready
    .filter(({ isFailing }) => isFailing === true)
    .map((task) => ({ task, rank: hashText(task.name, orderSeed) }))
    .sort((a, b) => a.rank - b.rank)
    .slice(0, Math.floor(ready.length * ceiling));
  if (failing.length === ready.length) return ready;
  const omitted = new Set(failing.map(({ task }) => task));
  return ready.filter((task) => !omitted.has(task));
}

/** During an update a slot may have two tasks: the fitter one is used, or both if they are equal. */
function slotEntries(
  { name, aliases, stack }: NamedService,
  tasks: readonly NamedEndpoint[],
): NameEntry[] {
  const slots = groupBy(tasks, ({ service }) => service?.slot ?? 0);
  return [...slots].flatMap(([slot, tasks]) => {
    if (slot <= 0) return [];
    const best = Math.max(...tasks.map(fitness));
    const addresses = tasks.flatMap((task) => (fitness(task) === best ? task.addresses : []));
    // The name of a draining task stays known, without addresses, so the query is not forwarded upstream.
    return {
      name: `${name}.${slot}`,
      aliases: [`${slot}.${name}`],
      slot: { number: slot, serviceAliases: aliases, stack },
      addresses: best > 0 ? addresses : [],
    };
  });
}

/** Starting tasks are included: peers that must find each other to become ready would otherwise never do. */
export function fitness({ state, isFailing }: NamedEndpoint): number {
  if (state === 'draining') return 0;
  if (state === 'starting') return 1;
  return isFailing === true ? 2 : 3;
}
