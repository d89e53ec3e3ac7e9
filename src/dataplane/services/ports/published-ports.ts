import type { BindTo } from '../../../base/address-ranges.ts';
import { compareText, MultiMap } from '../../../base/collections.ts';
import { OPEN_ACCESS, readAccess } from '../../../model/access-labels.ts';
import { portKeyOf } from '../../../model/floating-addresses.ts';
import { listLabelMistakes } from '../../../model/label-problems.ts';
import { readLabel } from '../../../model/labels.ts';
import { PUBLISHED_PORTS_MAX } from '../../../model/service-model.ts';
import { hashText } from '../../core/hash.ts';
import { BACKENDS_MAX, type BackendState } from '../balance/backend-set.ts';
import { type BalanceConfig, DEFAULT_BALANCE } from '../balance/config.ts';
import { balanceOfLabels } from '../balance/labels.ts';
import type { Backend, PortProtocol, PublishedPort } from '../model.ts';

export interface IngressService {
  readonly id: string;
  readonly name: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly ports: readonly Pick<HostModePort, 'protocol' | 'publishedPort' | 'targetPort'>[];
}

/** A task on the ingress network, as published by its node. */
export interface IngressEndpoint {
  readonly serviceId: string;
  readonly taskId: string;
  readonly slot: number;
  /** The addresses have no prefix length. */
  readonly addresses: readonly string[];
  readonly state: BackendState;
  readonly isLocal: boolean;
  readonly isFailing?: boolean | undefined;
  /** The task's node returns responses to datagrams from clients' own addresses: IPv4, or IPv6. */
  readonly answersDatagrams?: boolean;
  readonly answersDatagrams6?: boolean;
}

/** A port in host mode, which belongs to one task of this node. */
export interface HostModePort {
  readonly protocol: string;
  readonly publishedPort: number;
  readonly targetPort: number;
  readonly taskId: string;
  readonly serviceId: string;
  readonly serviceName: string;
  readonly state: BackendState;
  /** Valid in `netns`, or on the host. */
  readonly address: string;
  /** Namespace file that the connection is made in. */
  readonly netns?: string;
  readonly ingress?: Backend['ingress'];
}

export interface IngressInputs {
  readonly services: readonly IngressService[];
  readonly endpoints: readonly IngressEndpoint[];
  readonly hostPorts: readonly HostModePort[];
  /** Addresses for ports of services without `shoal.bind`; absent: all. */
  readonly bind?: BindTo | undefined;
}

/**
 * Derives the published ports of this node from scratch, so no state can be stale. If several services publish the same
 * port, the lowest id gets it; ports in ingress mode take precedence over host mode. `problems` are log messages about
 * ignored ports and labels.
 */
export function derivePublishedPorts(inputs: IngressInputs) {
  const ports = new Map<string, PublishedPort>();
  const problems: string[] = [];
  const add = (port: PublishedPort) => {
    const existing = ports.get(port.key);
    if (existing !== undefined)
      problems.push(
        `port ${port.key} of service ${port.serviceName} not opened: already published by service ${existing.serviceName}`,
      );
    else if (ports.size >= PUBLISHED_PORTS_MAX)
      problems.push(
        `port ${port.key} of service ${port.serviceName} not opened: too many published ports`,
      );
    else ports.set(port.key, port);
  };
  const numbers = new Set<number>();
  const read = new Map<string, HostPolicy>();
  for (const service of [...inputs.services].sort((a, b) => compareText(a.id, b.id))) {
    const { access, bind = inputs.bind } = readAccess(service.labels);
    const clientAddress = readLabel('shoal.client-address', service.labels);
    read.set(service.id, { access, bind, clientAddress });
    for (const { kind, describe } of listLabelMistakes('service', service.labels))
      if (kind === 'invalid') problems.push(`service ${service.name}: ${describe()}`);
    if (service.ports.length === 0) continue;
    const balance = balanceOfLabels(service.labels);
    const addresses = readLabel('shoal.address', service.labels);
    const mode = readLabel('shoal.address.mode', service.labels);
    for (const { protocol, publishedPort, targetPort } of service.ports) {
      if (!isProtocol(protocol)) {
        problems.push(
          `port ${publishedPort} of service ${service.name}: ${protocol} is not supported`,
        );
        continue;
      }
      if (protocol === 'udp' && clientAddress === 'proxy-v1')
        problems.push(
          `port ${publishedPort}/udp of service ${service.name}: sent without client addresses, since proxy-v1 does not support UDP: use proxy-v2`,
        );
      const key = portKeyOf(protocol, publishedPort, addresses);
      add({
        key,
        ...(addresses && { floating: { addresses, mode, number: takeNumber(key, numbers) } }),
        protocol,
        port: publishedPort,
        targetPort,
        mode: 'ingress',
        serviceId: service.id,
        serviceName: service.name,
        balance,
        clientAddress,
        access,
        bind,
        backends: [],
        refusedCount: 0,
      });
    }
  }
  for (const host of [...inputs.hostPorts].sort((a, b) => compareText(a.taskId, b.taskId))) {
    const policy = read.get(host.serviceId) ?? {
      access: OPEN_ACCESS,
      bind: inputs.bind,
      clientAddress: 'preserve',
    };
    const port = hostPortOf(host, policy);
    if (port !== undefined) add(port);
  }
  return { ports: withTasks([...ports.values()], inputs.endpoints), problems };
}

/** The highest bit sets these numbers apart from those of other ports. A hash keeps them through restarts. */
function takeNumber(key: string, taken: Set<number>): number {
  for (let seed = 0; ; seed++) {
    const number = (hashText(key, seed) | (1 << 31)) >>> 0;
    if (taken.has(number)) continue;
    taken.add(number);
    return number;
  }
}

export function withTasks(
  ports: readonly PublishedPort[],
  endpoints: readonly IngressEndpoint[],
): PublishedPort[] {
  const byService = new MultiMap<string, IngressEndpoint>();
  for (const endpoint of endpoints) byService.set(endpoint.serviceId, endpoint);
  const selected = new Map<string, Pick<PublishedPort, 'backends' | 'refusedCount'>>();
  const select = ({ serviceId, balance }: PublishedPort) => {
    const all = backendsOf([...byService.get(serviceId)], balance);
    return {
      backends: all.slice(0, BACKENDS_MAX),
      refusedCount: Math.max(0, all.length - BACKENDS_MAX),
    };
  };
  return ports.map((port) =>
    port.mode === 'host'
      ? port
      : { ...port, ...selected.getOrInsertComputed(port.serviceId, () => select(port)) },
  );
}

export function backendsOf(
  endpoints: readonly IngressEndpoint[],
  balance: BalanceConfig,
): readonly Backend[] {
  return endpoints
    .flatMap((endpoint) => {
      const { taskId, slot, addresses, state, isLocal, isFailing } = endpoint;
      const { answersDatagrams, answersDatagrams6 } = endpoint;
      // Tasks always have an IPv4 address on the ingress network.
      const address = addresses.find((a) => !a.includes(':')) ?? addresses[0];
      if (address === undefined) return [];
      const address6 = addresses.find((a) => a.includes(':'));
      const backend: Backend = {
        key: taskId,
        state,
        weight: balance.weights.get(slot) ?? 1,
        isLocal,
        address,
        ...(address6 !== undefined && address6 !== address && { address6 }),
        ...(isFailing === true && { isFailing }),
        ...(answersDatagrams === true && { answersDatagrams }),
        ...(answersDatagrams6 === true && { answersDatagrams6 }),
      };
      return [backend];
    })
    .sort((a, b) => compareText(a.key, b.key));
}

type HostPolicy = Pick<PublishedPort, 'access' | 'bind' | 'clientAddress'>;

function hostPortOf(
  host: HostModePort,
  { access, bind, clientAddress }: HostPolicy,
): PublishedPort | undefined {
  const { protocol, publishedPort, targetPort, taskId, serviceId, serviceName, state } = host;
  if (!isProtocol(protocol)) return undefined;
  const netns = host.netns === undefined ? {} : { netns: host.netns };
  const backend = { key: taskId, state, weight: 1, isLocal: true, address: host.address, ...netns };
  return {
    key: `${protocol}/${publishedPort}`,
    protocol,
    port: publishedPort,
    targetPort,
    mode: 'host',
    serviceId,
    serviceName,
    balance: DEFAULT_BALANCE,
    // The PROXY protocol applies to ingress ports only.
    clientAddress: clientAddress === 'snat' ? 'snat' : 'preserve',
    access,
    bind,
    backends: [{ ...backend, ...(host.ingress && { ingress: host.ingress }) }],
    refusedCount: 0,
  };
}

function isProtocol(protocol: string): protocol is PortProtocol {
  return protocol === 'tcp' || protocol === 'udp';
}
