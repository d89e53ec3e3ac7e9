import { isDeepStrictEqual } from 'node:util';
import type { PortItem } from '../../api/index.ts';
import { addCounts, setOrDelete, syncRows } from '../../base/collections.ts';
import { errorMessage } from '../../base/error.ts';
import { withoutPrefix } from '../../base/ip-address.ts';
import type { Assignments } from '../../control/index.ts';
import type { DataClient } from '../../data-process/client.ts';
import { ingressDriverKind } from '../../data-process/ingress-driver.ts';
import { currentIdentityOf } from '../../data-process/namespaces.ts';
import { encodePorts } from '../../data-process/port-rows.ts';
import { INGRESS_IFNAME } from '../../dataplane/host/index.ts';
import { ingressSubnets } from '../../dataplane/overlay/index.ts';
import {
  addPortStats,
  derivePublishedPorts,
  type FlowItem,
  type HostModePort,
  type PortProblem,
} from '../../dataplane/services/index.ts';
import type { DetectedProblem } from '../../model/problem-codes.ts';
import { createProblem } from '../../model/problem-texts.ts';
import type { ServiceEntry } from '../../model/service-model.ts';
import { INGRESS_KEY } from '../../model/swarm-model.ts';
import type { PublishedTask } from '../../runtime/index.ts';
import type { AgentConfig } from '../host/config.ts';
import type { Log } from '../host/log.ts';
import type { Attachment } from './attachment.ts';
import type { Attachments } from './attachments.ts';
import type { HostPortLinks } from './host-port-links.ts';

const ATTACH_RETRY_MS = 2000;
const LISTED_PORTS_MAX = 8;

type NodeIngressConfig = Pick<AgentConfig, 'ingressBind' | 'ingressDriver' | 'ingressThreads'>;

export interface IngressView {
  readonly assignments: Assignments;
  readonly attachments: readonly Attachment[];
}

/**
 * This node's published ports: attaches the host to the ingress network and derives the rows of the
 * ports. All input comes from saved assignments and gossip, so it works while no manager is reachable.
 */
export class NodeIngress {
  /** Whether the host may have an address on the ingress network; call `checkAttachment` after a change. */
  mayAttach: (network: Assignments['networks'][number]) => boolean = () => true;
  /** See `HostPortLinks.endpoints`. */
  hostEndpoints: HostPortLinks['endpoints'] = () => new Map();
  #hostEndpoints = this.hostEndpoints();
  readonly #log: Log;
  readonly #attachments: Attachments;
  readonly #driver: ReturnType<typeof ingressDriverKind>;
  readonly #data: DataClient;
  readonly #bind: AgentConfig['ingressBind'];
  readonly #hostPorts = new Map<string, readonly HostModePort[]>();
  /** Tasks whose host ports are still those of the previous agent. */
  readonly #inheritedTasks = new Set<string>();
  #view: IngressView | undefined;
  readonly #services = new Map<string, ServiceEntry>();
  #subnets: readonly string[] | undefined;
  #arePortsStale = true;
  #isReconciling = false;
  #isClosed = false;
  #logged: ReadonlySet<string> = new Set();
  #retryTimer: NodeJS.Timeout | undefined;

  /** @throws SwarmError SWARM_UNSUPPORTED if the configured driver is not available. */
  constructor(log: Log, attachments: Attachments, config: NodeIngressConfig, data: DataClient) {
    this.#driver = ingressDriverKind(config);
    this.#data = data;
    this.#log = log;
    this.#bind = config.ingressBind;
    this.#attachments = attachments;
    const inherited = data.inherited.one('ports');
    this.#subnets = inherited?.ingressSubnets;
    for (const port of inherited?.hostPorts ?? []) {
      this.#hostPorts.set(port.taskId, [...(this.#hostPorts.get(port.taskId) ?? []), port]);
      this.#inheritedTasks.add(port.taskId);
    }
  }

  /** Takes effect with `flush`. */
  update(view: IngressView): void {
    if (this.#isClosed) return;
    const { services } = view.assignments;
    if (services !== this.#view?.assignments.services) {
      const rows = services
        .filter(concernsIngress)
        .map((service) => [service.id, service] as const);
      if (syncRows(this.#services, rows).length > 0) this.#arePortsStale = true;
    }
    this.#dropInherited(view.assignments);
    const endpoints = this.hostEndpoints();
    if (!isDeepStrictEqual(endpoints, this.#hostEndpoints)) this.#arePortsStale = true;
    this.#hostEndpoints = endpoints;
    const subnets = transparentSubnets(view, this.#subnets);
    if (subnets?.join() !== this.#subnets?.join()) this.#arePortsStale = true;
    this.#subnets = subnets;
    this.#view = view;
    void this.checkAttachment();
  }

  /** Derives the ports again if their inputs have changed, and sends all changed rows. */
  flush(): void {
    if (this.#arePortsStale && !this.#isClosed) this.#setPorts();
    this.#data.flush();
  }

  /** Sets the host-mode ports of a local task; an empty list closes them. */
  setHostPorts(taskId: string, ports: readonly HostModePort[]): void {
    this.#inheritedTasks.delete(taskId);
    if (ports.length === 0 && !this.#hostPorts.has(taskId)) return;
    this.#arePortsStale = true;
    setOrDelete(this.#hostPorts, taskId, ports.length === 0 ? undefined : ports);
    if (this.#view !== undefined) this.flush();
  }

  /** Published ports that are not open on this node, with the reason. */
  problems(): readonly PortProblem[] {
    return this.#data.facts.portProblems;
  }

  /** Returns what the operator must change on this host. */
  warnings(): DetectedProblem[] {
    const ports = this.#data.facts.blockedTargets;
    if (ports.length === 0) return [];
    const fields = { ports: ports.slice(0, LISTED_PORTS_MAX), link: INGRESS_IFNAME };
    return [createProblem('published_port_unserved/blocked', fields)];
  }

  /** Open and connecting TCP flows to each of the tasks; 1 until the data process has this agent's rows. */
  async flowsTo(taskIds: readonly string[]): Promise<number[]> {
    if (this.#view === undefined) return taskIds.map(() => 1);
    return this.#data.flowsTo(taskIds);
  }

  async flows(
    service: string | undefined,
    countMax: number,
  ): Promise<{ total: number; flows: FlowItem[] }> {
    const parts = await this.#data.flows(service, countMax);
    return {
      total: parts.reduce((sum, { total }) => sum + total, 0),
      flows: parts.flatMap(({ flows }) => flows).slice(0, countMax),
    };
  }

  /** The counters as of `DataClient.refresh`. */
  stats() {
    const { kernelFlows, ports, proxiedLinks } = this.#data.counters;
    const ended = this.#data.rows.of('counters').get('ended') ?? [];
    const proxies = this.#data.stats().map(({ ingress }) => ingress);
    return {
      driver: this.#driver,
      kernelFlows,
      proxiedLinks: proxiedLinks.map((link) => ({ link, reason: 'the link is not Ethernet' })),
      flows: proxies.reduce((sum, { flows }) => sum + flows, kernelFlows),
      datagramDrops: proxies.map((proxy) => proxy.datagramDrops).reduce(addCounts, {}),
      ports: addPortStats(ports, [...ended, ...proxies.flatMap((proxy) => proxy.ports)]),
    };
  }

  /** The host's own attachment is left to `Attachments.close`. */
  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#retryTimer);
  }

  #setPorts(): void {
    this.#arePortsStale = false;
    this.#hostEndpoints = this.hostEndpoints();
    const hostPorts = [...this.#hostPorts.values()]
      .flat()
      .map((port) => ({ ...port, ingress: this.#hostEndpoints.get(port.taskId) }));
    const services = [...this.#services.values()];
    const inputs = { services, hostPorts, bind: this.#bind, endpoints: [] };
    const { ports, problems } = derivePublishedPorts(inputs);
    for (const reason of new Set(problems))
      if (!this.#logged.has(reason)) this.#log.warn({ reason }, 'published port or label ignored');
    this.#logged = new Set(problems);
    const row = { published: encodePorts(ports), hostPorts, ingressSubnets: this.#subnets };
    this.#data.set('ports', '', row);
  }

  /** Closes the inherited host ports of tasks and containers that ended before this agent adopted them. */
  #dropInherited({ tasks }: Assignments): void {
    for (const id of this.#inheritedTasks) {
      const { netns, serviceId } = this.#hostPorts.get(id)?.[0] ?? {};
      // A standalone container is its own service, and is not in the assignments.
      const isWanted =
        serviceId === id || tasks.find((task) => task.id === id)?.desiredState === 'running';
      if (isWanted && currentIdentityOf(netns) !== undefined) continue;
      this.#inheritedTasks.delete(id);
      this.#hostPorts.delete(id);
      this.#arePortsStale = true;
    }
  }

  /** Makes the host's own attachment match the latest assignments. */
  async checkAttachment(): Promise<void> {
    if (this.#isReconciling || this.#isClosed) return;
    const { missing, obsolete } = this.#differences();
    if (missing === undefined && obsolete.length === 0) return;
    this.#isReconciling = true;
    try {
      for (const { saved } of obsolete) await this.#attachments.removeAssigned(saved.id);
      if (missing !== undefined)
        await this.#attachments.addAssigned({
          object: missing,
          target: { kind: 'host' },
          ifname: INGRESS_IFNAME,
          assigned: { purpose: 'ingress' },
        });
      this.#isReconciling = false;
      // The assignments may have changed during the awaits.
      void this.checkAttachment();
    } catch (error) {
      this.#isReconciling = false;
      if (this.#isClosed) return;
      this.#log.warn({ error: errorMessage(error) }, 'attaching to the ingress network failed');
      this.#retryTimer = setTimeout(() => void this.checkAttachment(), ATTACH_RETRY_MS).unref();
    }
  }

  #differences() {
    const assignments = this.#view?.assignments;
    const row = assignments?.attachments.find(
      ({ key, networkId }) =>
        key === INGRESS_KEY &&
        assignments.networks.some((one) => one.id === networkId && this.mayAttach(one)),
    );
    const existing = this.#attachments.list().filter((a) => a.assigned?.purpose === 'ingress');
    return {
      missing: existing.some(({ saved }) => saved.id === row?.id) ? undefined : row,
      obsolete: existing.filter(({ saved }) => saved.id !== row?.id),
    };
  }
}

/** Published ports as `shoal top services` lists them, busiest first. */
export function portItems(ports: ReturnType<NodeIngress['stats']>['ports']): readonly PortItem[] {
  return ports
    .map((port) => ({
      serviceId: port.serviceId,
      serviceName: port.serviceName,
      port: port.key,
      newFlows: port.accepted,
      openFlows: port.active,
      refused: port.refusals,
      connects: port.connects,
      failedConnects: port.connectFailures,
      readyTasks: port.backends.ready,
      openAt: port.openAt,
      path: port.path,
      ...(port.pathReason && { pathReason: port.pathReason }),
    }))
    .sort((a, b) => b.openFlows - a.openFlows || b.newFlows - a.newFlows);
}

/**
 * Subnets of the ingress network whose tasks can be connected to from the client's own address; `undefined`
 * if this host does not support it.
 */
function transparentSubnets(
  view: IngressView,
  before: readonly string[] | undefined,
): readonly string[] | undefined {
  const own = view.attachments.find(
    ({ assigned, state }) => assigned?.purpose === 'ingress' && state === 'up',
  );
  // The interface of the previous agent works until it is adopted.
  if (own === undefined) return before;
  const network = view.assignments.networks.find(({ id }) => id === own.saved.networkId);
  if (own.transparentFamilies === undefined || network === undefined) return undefined;
  const hasIpv6 = own.transparentFamilies.includes('ipv6');
  const subnets = ingressSubnets(network.id, network.subnets);
  return subnets.filter((subnet) => hasIpv6 || !subnet.includes(':'));
}

function concernsIngress({ ports, labels }: ServiceEntry): boolean {
  return ports.length > 0 || Object.keys(labels).some((key) => key.startsWith('shoal.'));
}

/** Host-mode ports of a local task. */
export function listHostModePorts({ task, netns, ports }: PublishedTask): readonly HostModePort[] {
  // In the host's namespace the task listens on the node's ports itself.
  if (netns === undefined) return [];
  const address = task.networks[0]?.addresses[0] ?? '127.0.0.1';
  return ports.map(({ protocol, publishedPort, targetPort }) => ({
    protocol,
    publishedPort,
    targetPort,
    taskId: task.id,
    serviceId: task.serviceId,
    serviceName: task.serviceName,
    state: 'ready',
    address: withoutPrefix(address),
    netns,
  }));
}
