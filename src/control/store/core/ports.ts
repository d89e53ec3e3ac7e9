import { groupBy } from '../../../base/collections.ts';
import { canSharePort } from '../../../model/floating-addresses.ts';
import type { PortConfig, ServiceObject, ServiceSpec } from '../../../model/service-model.ts';
import { areDisjointSites, type Site } from '../../../model/sites.ts';
import { writeReason } from '../../../model/task-reasons.ts';
import { checkFloatingAddresses, floatingAddressesOf } from './floating.ts';
import { exhausted, invalid } from './refuse.ts';
import { checkSite, siteOf } from './sites.ts';
import type { ReadonlyState } from './state.ts';

/** Range of automatically assigned published ports, as in swarmkit. */
const DYNAMIC_PORT_FIRST = 30_000;
const DYNAMIC_PORT_LAST = 32_767;

type Port = ServiceObject['endpoint']['ports'][number];

/**
 * Assigns published ports to a service. Automatically assigned ports are kept on an update.
 *
 * @param before The present service, whose ports do not conflict.
 * @throws SwarmError `SWARM_INVALID` with swarmkit's messages, `SWARM_EXHAUSTED`.
 */
export function allocatePorts(
  state: ReadonlyState,
  spec: ServiceSpec,
  before: ServiceObject | undefined,
): readonly Port[] {
  const wanted = spec.endpoint?.ports ?? [];
  checkSite(spec, before?.spec);
  checkFloatingAddresses(state, spec, before);
  const addresses = floatingAddressesOf(spec);
  const rivalsOf = (port: Port) => findRivals(state, port, siteOf(spec), before?.id);
  for (const port of wanted.filter(isNumbered))
    checkConflict(state, port, addresses, rivalsOf(port));
  // A port that others have on their floating addresses is not kept, because the service's own addresses may change.
  const isShared = (port: Port) => Object.values(rivalsOf(port)).some((ids) => ids.length > 0);
  // Ports that must not be assigned: those the user chose, and those kept from before.
  const reserved = new Set(wanted.map(keyOf));
  // Reversed, so that `pop` returns them in their order.
  const previous = groupBy((before?.endpoint.ports ?? []).filter(isDynamic).reverse(), targetOf);
  const kept = wanted.map((port) => {
    if (isNumbered(port) || port.publishMode === 'host')
      return { ...port, publishedPort: port.publishedPort ?? 0 };
    const same = previous.get(targetOf(port));
    let again = same?.pop();
    while (again !== undefined && (reserved.has(keyOf(again)) || isShared(again)))
      again = same?.pop();
    if (again !== undefined) reserved.add(keyOf(again));
    return again && { ...port, publishedPort: again.publishedPort };
  });
  const next = { tcp: DYNAMIC_PORT_FIRST, udp: DYNAMIC_PORT_FIRST, sctp: DYNAMIC_PORT_FIRST };
  return wanted.map((port, at) => {
    const same = kept[at];
    if (same !== undefined) return same;
    const publishedPort = freePort(state, port, next[port.protocol], reserved, before);
    next[port.protocol] = publishedPort + 1;
    return { ...port, publishedPort };
  });
}

function isNumbered(port: PortConfig): port is Port {
  return (port.publishedPort ?? 0) !== 0;
}

function keyOf({ protocol, publishedPort = 0 }: PortConfig): string {
  return `${protocol}/${publishedPort}`;
}

/** Returns whether the port's number may have been assigned automatically. */
function isDynamic({ publishMode, publishedPort }: Port): boolean {
  return (
    publishMode === 'ingress' &&
    publishedPort >= DYNAMIC_PORT_FIRST &&
    publishedPort <= DYNAMIC_PORT_LAST
  );
}

interface Rivals {
  readonly ingress: readonly string[];
  readonly host: readonly string[];
}

/** Returns the other services that may have the port on a node of this site, sorted by id. */
function findRivals(
  state: ReadonlyState,
  { protocol, publishedPort }: Port,
  site: Site | undefined,
  self: string | undefined,
): Rivals {
  const { ingress, host } = state.publishersOf(protocol, publishedPort);
  const isRival = (id: string) =>
    id !== self && !areDisjointSites(site, siteOf(state.row('service', id)?.spec));
  return {
    ingress: ingress.values().filter(isRival).toArray().sort(),
    host: host.values().filter(isRival).toArray().sort(),
  };
}

/** Identifies a port without a number across updates. */
function targetOf({ protocol, targetPort, name = '' }: PortConfig): string {
  return `${protocol}/${targetPort}/${name}`;
}

/**
 * Several services may publish the same port in host mode: the scheduler puts them on different
 * nodes.
 */
function checkConflict(
  state: ReadonlyState,
  port: Port,
  addresses: readonly string[] | undefined,
  { ingress, host: [other] }: Rivals,
): void {
  for (const id of ingress) {
    const others = floatingAddressesOf(state.row('service', id)?.spec);
    if (canSharePort(addresses, others)) continue;
    const remedy = (addresses ?? others) ? ': give each its own shoal.address' : '';
    throw inUse(state, port, id, `an ingress port${remedy}`);
  }
  if (port.publishMode === 'ingress' && other !== undefined)
    throw inUse(state, port, other, 'a host-published port');
}

function inUse(state: ReadonlyState, port: Port, id: string, use: string): Error {
  const name = state.row('service', id)?.spec.name ?? '';
  return invalid(writeReason('portTaken', { port: port.publishedPort, name, id, use }));
}

function freePort(
  state: ReadonlyState,
  { protocol }: PortConfig,
  first: number,
  reserved: ReadonlySet<string>,
  before: ServiceObject | undefined,
): number {
  for (let port = first; port <= DYNAMIC_PORT_LAST; port++) {
    if (reserved.has(keyOf({ protocol, publishedPort: port } as PortConfig))) continue;
    const { ingress, host } = state.publishersOf(protocol, port);
    if ([...ingress, ...host].every((id) => id === before?.id)) return port;
  }
  throw exhausted(
    'port',
    `no ${protocol} port from ${DYNAMIC_PORT_FIRST} to ${DYNAMIC_PORT_LAST} is free: name one`,
  );
}
