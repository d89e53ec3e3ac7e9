import { isIP } from 'node:net';
import { listTcpPorts } from '../../model/container-ports.ts';
import type { PortsJson } from '../client/docker-json.ts';
import { specError } from '../error.ts';
import type { Budget } from './budget.ts';
import type { ComposePort, ComposeService } from './model.ts';

/** A port in Docker's API. */
export type PortJson = PortsJson[number];

const PORT_MAX = 65_535;
const RANGE_PORTS_MAX = 16_384;

/** Listen addresses of all published ports of a service, on each node. */
export const BIND_LABEL = 'shoal.bind';
const WILDCARDS: ReadonlySet<string> = new Set(['0.0.0.0', '::']);

/**
 * @param label Value of `BIND_LABEL` in the file, which takes precedence over addresses of ports.
 * @returns `bind` is the value for `BIND_LABEL`, or `undefined` without addresses in the file.
 * @throws CliError CLI_SPEC if the ports need different addresses: the label applies to all ports of a service.
 */
export function convertPorts(
  ports: readonly ComposePort[],
  label: string | undefined,
  where: string,
  { budget }: { readonly budget: Budget },
) {
  const found = new Map<string, { readonly json: PortJson; readonly addresses: Set<string> }>();
  for (const [at, port] of ports.entries()) {
    const own: string[] = [];
    // The same port may be listed once for each address.
    for (const json of convertPort(port, `${where}[${at}]`, (address) => own.push(address))) {
      const key = JSON.stringify(json);
      budget.spend(where, 1, key.length + (own[0]?.length ?? 0));
      const { addresses } = found.getOrInsertComputed(key, () => ({
        json,
        addresses: new Set<string>(),
      }));
      const [address = ''] = own;
      // An override that names an address narrows the entry of an earlier file.
      for (const wider of wildcardsOver(address)) addresses.delete(wider);
      addresses.add(address);
    }
  }
  const all = [...found.values()];
  const widened = all.find(({ addresses }) =>
    addresses.values().some((one) => wildcardsOver(one).some((wider) => addresses.has(wider))),
  );
  if (widened !== undefined && label === undefined)
    throw specError(
      where,
      `port ${widened.json.PublishedPort ?? widened.json.TargetPort} would be published on all addresses, although one entry names a single address: remove the other entry, or use 'ports: !override'`,
    );
  const sets = all.map(({ addresses }) => addresses);
  return { ports: all.map(({ json }) => json), bind: label ?? commonAddresses(sets, where) };
}

/** The spellings of "all addresses" that include a single address; the empty one is that of an entry without any. */
function wildcardsOver(address: string): readonly string[] {
  if (address === '' || WILDCARDS.has(address)) return [];
  return ['', isIP(address) === 6 ? '::' : '0.0.0.0'];
}

function commonAddresses(sets: readonly ReadonlySet<string>[], where: string): string | undefined {
  const textOf = (set: ReadonlySet<string>) => (set.has('') ? '' : [...set].toSorted().join(','));
  const isEverywhere = (text: string) =>
    text.split(',').every((one) => one === '' || WILDCARDS.has(one));
  const [first, ...others] = [...new Set(sets.map(textOf))];
  if (others.length === 0) return first || undefined;
  const different = [first ?? '', ...others];
  if (different.every(isEverywhere)) return undefined;
  const listed = different.map((text) => text || 'all addresses').join(' and ');
  throw specError(
    where,
    `published on ${listed}, but a service has one set of addresses: use the same for all ports, or set the label ${BIND_LABEL} under deploy.labels`,
  );
}

/**
 * Converts `80`, `8080:80`, `8000-8010:80-90/udp`, `127.0.0.1:8080:80` or the long form; one entry for each port.
 *
 * @param onAddress Called with the bind address, if any; Docker's API has none for services.
 */
export function convertPort(
  port: ComposePort,
  where: string,
  onAddress: (address: string) => void,
): readonly PortJson[] {
  if (typeof port !== 'string') {
    if (port.host_ip !== undefined) onAddress(port.host_ip);
    const published = parsePublished(port.published ?? '', where);
    return pair(parseRange(String(port.target), where), published, port, where);
  }
  const [numbers = '', protocol = '', ...more] = port.split('/');
  if (more.length > 0)
    throw specError(
      where,
      `invalid port '${port}': write [[ADDRESS:]PUBLISHED:]TARGET[/PROTOCOL], such as 8080:80/tcp`,
    );
  // An IPv6 address may lack its brackets, so the parts are taken from the end.
  const parts = numbers.split(':');
  const target = parseRange(parts.pop() ?? '', where);
  const published = parsePublished(parts.pop() ?? '', where);
  const address = parts.join(':').replace(/^\[(.*)\]$/, '$1');
  if (address !== '' && isIP(address) === 0)
    throw specError(where, `invalid port '${port}': '${address}' is not an IP address`);
  if (address !== '') onAddress(address);
  return pair(target, published, { protocol }, where);
}

interface PortRange {
  readonly first: number;
  readonly count: number;
}

/** `undefined`: the swarm picks the port. */
function parsePublished(text: string, where: string): PortRange | undefined {
  return text === '' || text === '0' ? undefined : parseRange(text, where);
}

function parseRange(text: string, where: string): PortRange {
  const match = /^(?<from>\d+)(-(?<to>\d+))?$/.exec(text)?.groups;
  const first = Number(match?.['from']);
  const last = Number(match?.['to'] ?? match?.['from']);
  const isRange = match !== undefined && first >= 1 && last >= first && last <= PORT_MAX;
  if (!isRange) throw specError(where, `invalid port '${text}': use 1 to ${PORT_MAX}`);
  if (last - first >= RANGE_PORTS_MAX)
    throw specError(where, `'${text}' has more than ${RANGE_PORTS_MAX} ports`);
  return { first, count: last - first + 1 };
}

function pair(
  target: PortRange,
  published: PortRange | undefined,
  rest: Pick<Exclude<ComposePort, string>, 'protocol' | 'mode' | 'name'>,
  where: string,
): readonly PortJson[] {
  // `8000-8002:80` publishes one port three times, as in docker.
  const isFannedOut = target.count === 1 && published !== undefined;
  if (published !== undefined && published.count !== target.count && !isFannedOut)
    throw specError(where, 'both port ranges must have the same length');
  const protocol = rest.protocol?.toLowerCase() || 'tcp';
  return Array.from({ length: published?.count ?? target.count }, (_, at) => ({
    ...(!!rest.name && { Name: rest.name }),
    Protocol: protocol,
    TargetPort: target.first + (isFannedOut ? 0 : at),
    ...(published !== undefined && { PublishedPort: published.first + at }),
    PublishMode: rest.mode ?? 'ingress',
  }));
}

/** Returns the only TCP port of `expose`, if the service has a host name and no label names its port. */
export function findExposedHttpPort(service: ComposeService): number | undefined {
  const { expose } = service as { readonly expose?: unknown };
  const labels = service.deploy?.labels ?? {};
  if (!Array.isArray(expose) || !('shoal.http.host' in labels) || 'shoal.http.port' in labels)
    return undefined;
  const ports = listTcpPorts(expose.flatMap((one) => (typeof one === 'object' ? [] : `${one}`)));
  return ports.length === 1 ? ports[0] : undefined;
}
