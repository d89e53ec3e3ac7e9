import { randomInt } from 'node:crypto';
import type { PortItem } from '../../api/index.js';
import { addCounts, syncRows } from '../../base/collections.js';
import { portHolder } from '../../base/io/port-holder.js';
import { withoutPrefix } from '../../base/ip-address.js';
import type { ServiceEntry } from '../../base/service-model.js';
import type { Assignments } from '../../control/index.js';
import { StaleDnat } from '../../dataplane/io/index.js';
import { ingressSubnets } from '../../dataplane/overlay/index.js';
import {
  addPortStats,
  type HostModePort,
  IngressTasks,
  type NodeObstacle,
  NodePorts,
  type PortProblem,
} from '../../dataplane/services/index.js';
import type { KernelFlows } from '../../dataplane/services/kernel/index.js';
import type { PublishedTask } from '../../runtime/index.js';
import type { AgentConfig } from '../host/config.js';
import { INGRESS_IFNAME } from '../host/interfaces.js';
import type { Log } from '../host/log.js';
import { type Attachment, currentIdentityOf } from './attachment.js';
import type { Attachments } from './attachments.js';
import type { Dataplane } from './dataplane.js';
import { ingressDriverKind } from './ingress-driver.js';
import type { ProxyClient } from './proxy/client.js';
import { encodePorts } from './proxy/port-rows.js';

/** Allocation key of the host's own attachment to the ingress network. */
const INGRESS_KEY = 'ingress';
const ATTACH_RETRY_MS = 2000;
/** A crash loses at most this much of the kernel path's counters. */
const SAVE_INTERVAL_MS = 15_000;
const LISTED_PORTS_MAX = 8;

type NodeIngressConfig = Pick<AgentConfig, 'ingressBind' | 'ingressDriver' | 'ingressThreads'>;

export interface IngressView {
  readonly assignments: Assignments;
  readonly attachments: readonly Attachment[];
}

/**
 * This node's published ports: attaches the host to the ingress network and updates the proxy with services
 * and tasks. All input comes from saved assignments and gossip, so it works while no manager is reachable.
 */
export class NodeIngress {
  /** Of all nodes; changes take effect with `applyTasks`. */
  readonly tasks = new IngressTasks();
  /** Whether the host may have an address on the ingress network; call `checkAttachment` after a change. */
  mayAttach: (network: Assignments['networks'][number]) => boolean = () => true;
  readonly #log: Log;
  readonly #attachments: Attachments;
  readonly #ports: NodePorts;
  readonly #dataplane: Dataplane;
  readonly #driver: ReturnType<typeof ingressDriverKind>;
  readonly #wantsKernel: boolean;
  readonly #proxy: ProxyClient;
  readonly #offload: KernelFlows | undefined;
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
  readonly #saveTimer = setInterval(() => this.#saveCounters(), SAVE_INTERVAL_MS).unref();
  #savedActivity = '0 0';
  #retryTimer: NodeJS.Timeout | undefined;

  /** @throws SwarmError SWARM_UNSUPPORTED if the configured driver is not available. */
  constructor(
    log: Log,
    attachments: Attachments,
    config: NodeIngressConfig,
    proxy: ProxyClient,
    dataplane: Dataplane,
  ) {
    this.#driver = ingressDriverKind(config);
    this.#wantsKernel = config.ingressDriver === 'auto';
    const offload = this.#wantsKernel ? dataplane.kernel?.flows : undefined;
    this.#dataplane = dataplane;
    this.#offload = offload;
    this.#proxy = proxy;
    this.#log = log;
    this.#bind = config.ingressBind;
    this.#attachments = attachments;
    const staleDnat = new StaleDnat(({ message }) =>
      log.warn({ error: message }, 'deleting stale conntrack entries failed'),
    );
    this.#ports = new NodePorts({
      seed: randomInt(2 ** 32),
      log,
      offload,
      portHolder,
      onUdpOpened: (port, addresses) => void staleDnat.clear(port, addresses),
    });
    proxy.onPorts = (states) => {
      if (!this.#isClosed) this.#ports.setStates(states);
    };
    const inherited = proxy.inherited.of('ports').get('');
    this.#subnets = inherited?.ingressSubnets;
    for (const port of inherited?.hostPorts ?? []) {
      this.#hostPorts.set(port.taskId, [...(this.#hostPorts.get(port.taskId) ?? []), port]);
      this.#inheritedTasks.add(port.taskId);
    }
  }

  /** Takes effect with `applyTasks`. */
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
    const subnets = transparentSubnets(view, this.#subnets);
    if (subnets?.join() !== this.#subnets?.join()) this.#arePortsStale = true;
    this.#subnets = subnets;
    this.#view = view;
    void this.#reconcile();
  }

  checkAttachment(): void {
    void this.#reconcile();
  }

  /** Derives all ports again only if more than their tasks have changed. */
  applyTasks(): void {
    const changes = this.tasks.takeChanges();
    if (this.#isClosed) return;
    if (!this.#arePortsStale) {
      this.#proxy.flush();
      this.#ports.changeTasks(changes, performance.now());
      return;
    }
    this.#arePortsStale = false;
    const hostPorts = [...this.#hostPorts.values()].flat();
    const services = [...this.#services.values()];
    const inputs = { services, hostPorts, bind: this.#bind, endpoints: this.tasks.all() };
    this.#proxy.set('ports', '', {
      published: encodePorts(this.#ports.update(inputs, this.#subnets, performance.now())),
      hostPorts,
      ingressSubnets: this.#subnets,
      detours: this.#offload?.detours,
    });
    this.#proxy.flush();
  }

  /** Sets the host-mode ports of a local task; an empty list closes them. */
  setHostPorts(taskId: string, ports: readonly HostModePort[]): void {
    this.#inheritedTasks.delete(taskId);
    if (ports.length === 0 && !this.#hostPorts.has(taskId)) return;
    this.#arePortsStale = true;
    if (ports.length === 0) this.#hostPorts.delete(taskId);
    else this.#hostPorts.set(taskId, ports);
    if (this.#view !== undefined) this.applyTasks();
  }

  /** Whether the ports are current and the proxy has reported on each, so that the kernel path has them all. */
  get isApplied(): boolean {
    return !this.#arePortsStale && this.#ports.isApplied;
  }

  /** Published ports that are not open on this node, with the reason. */
  problems(): readonly PortProblem[] {
    return this.#ports.problems();
  }

  /** What the operator must change on this host. */
  warnings(): string[] {
    const ports = this.#offload?.blockedTargets() ?? [];
    if (ports.length === 0) return [];
    return [
      `the host's firewall drops the proxy's connections to tasks (port ${ports.slice(0, LISTED_PORTS_MAX).join(', ')}), so published ports fail for the clients that it serves: accept output on ${INGRESS_IFNAME}`,
    ];
  }

  /** Open and connecting TCP flows to each of the tasks; at least 1 while those of the previous agent are unknown. */
  async flowsTo(taskIds: readonly string[]): Promise<number[]> {
    if (this.#view === undefined || this.#offload?.isAdopting) return taskIds.map(() => 1);
    await this.#proxy.applied();
    const proxied = await this.#proxy.flowsTo(taskIds);
    return taskIds.map((id, i) => this.#ports.flowsTo(id) + (proxied[i] ?? 0));
  }

  async flows(
    service: string | undefined,
    countMax: number,
  ): Promise<ReturnType<NodePorts['flows']>> {
    const parts = [
      this.#ports.flows(service, countMax, performance.now()),
      ...(await this.#proxy.flows(service, countMax)),
    ];
    return {
      total: parts.reduce((sum, { total }) => sum + total, 0),
      flows: parts.flatMap(({ flows }) => flows).slice(0, countMax),
    };
  }

  /** Includes the proxy's counters as of `ProxyClient.refresh`. */
  stats() {
    const own = this.#saveCounters();
    const ended = this.#proxy.rows.of('counters').get('ended') ?? [];
    const others = this.#proxy.stats().map(({ ingress }) => ingress);
    return {
      driver: this.#driver,
      kernelFlows: own.kernelFlows,
      proxiedLinks: (this.#offload?.proxiedLinks ?? []).map((link) => ({
        link,
        reason: 'the link is not Ethernet',
      })),
      flows: others.reduce((sum, { flows }) => sum + flows, own.kernelFlows),
      datagramDrops: others.map((other) => other.datagramDrops).reduce(addCounts, {}),
      ports: addPortStats(own.ports, [...ended, ...others.flatMap(({ ports }) => ports)]),
    };
  }

  /** The host's own attachment is removed by `Attachments.close`. */
  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#retryTimer);
    clearInterval(this.#saveTimer);
    this.#saveCounters();
  }

  /** Leaves this agent's counters for the next one. Also done whenever they are read, so that no reader sees one fall. */
  #saveCounters(): ReturnType<NodePorts['stats']> {
    const own = this.#ports.stats(this.#findObstacle());
    const attempts = own.ports.reduce(
      (sum, port) => sum + port.accepted + port.connectFailures + port.ejections,
      0,
    );
    const activity = `${attempts} ${own.kernelFlows}`;
    if (activity === this.#savedActivity) return own;
    this.#savedActivity = activity;
    this.#proxy.set('counters', 'agent', own.ports);
    this.#proxy.flush();
    return own;
  }

  #findObstacle(): NodeObstacle | undefined {
    if (!this.#wantsKernel) return 'ingress_driver';
    if (this.#dataplane.driver !== 'kernel') return 'kernel_path_off';
    const own = this.#view && findHostAttachment(this.#view);
    if (own === undefined || this.#subnets === undefined) return 'not_attached';
    return this.#dataplane.servesWithoutAgent(own.saved.id) ? undefined : 'userspace_link';
  }

  /** Closes the inherited host ports of tasks that ended before this agent adopted them. */
  #dropInherited({ tasks }: Assignments): void {
    for (const id of this.#inheritedTasks) {
      const netns = this.#hostPorts.get(id)?.[0]?.netns;
      const desired = tasks.find((task) => task.id === id)?.desiredState;
      if (desired === 'running' && currentIdentityOf(netns) !== undefined) continue;
      this.#inheritedTasks.delete(id);
      this.#hostPorts.delete(id);
      this.#arePortsStale = true;
    }
  }

  /** Makes the host's own attachment match the latest assignments. */
  async #reconcile(): Promise<void> {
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
      void this.#reconcile();
    } catch (error) {
      this.#isReconciling = false;
      if (this.#isClosed) return;
      this.#log.warn(
        { error: (error as Error).message },
        'attaching to the ingress network failed',
      );
      this.#retryTimer = setTimeout(() => void this.#reconcile(), ATTACH_RETRY_MS).unref();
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
  const own = findHostAttachment(view);
  // The interface of the previous agent works until it is adopted.
  if (own === undefined) return before;
  const network = view.assignments.networks.find(({ id }) => id === own.saved.networkId);
  if (own.transparentFamilies === undefined || network === undefined) return undefined;
  const hasIpv6 = own.transparentFamilies.includes('ipv6');
  const subnets = ingressSubnets(network.id, network.subnets);
  return subnets.filter((subnet) => hasIpv6 || !subnet.includes(':'));
}

function findHostAttachment({ attachments }: IngressView): Attachment | undefined {
  return attachments.find(
    ({ assigned, state }) => assigned?.purpose === 'ingress' && state === 'up',
  );
}

function concernsIngress({ ports, labels }: ServiceEntry): boolean {
  return ports.length > 0 || Object.keys(labels).some((key) => key.startsWith('shoal.'));
}

/** Host-mode ports of a local task. */
export function hostPortsOf({ task, netns, ports }: PublishedTask): readonly HostModePort[] {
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
