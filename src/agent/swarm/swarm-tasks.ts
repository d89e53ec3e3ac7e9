/** Connects the node's tasks to its swarm: their interfaces, external connectivity, published ports and health checks. */

import { randomInt } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import { nowMs } from '../../base/io/driver.ts';
import { findRunDir } from '../../base/io/run-directory.ts';
import {
  countClients,
  listClients,
  listeningPorts,
  openTcpClientInNetns,
} from '../../dataplane/io/index.ts';
import { readLabel } from '../../model/labels.ts';
import type { Labels, TaskId } from '../../model/swarm-model.ts';
import { hasHostName } from '../../model/update-config.ts';
import {
  findCheckProbe,
  listProbes,
  type TaskProbe,
  type WatchedService,
} from '../../runtime/index.ts';
import type { AgentConfig } from '../host/config.ts';
import { ARCHITECTURE } from '../host/facts.ts';
import type { Log } from '../host/log.ts';
import type { Attachments } from '../network/attachments.ts';
import type { HostPortLinks } from '../network/host-port-links.ts';
import { listHostModePorts } from '../network/ingress.ts';
import type { NodeAcknowledgements } from '../peers/acknowledgements.ts';
import { peerUpstream } from '../peers/peer-upstream.ts';
import { askTask } from '../readiness/ask-task.ts';
import { EvidenceExchange } from '../readiness/evidence-exchange.ts';
import { NodeReadiness } from '../readiness/node-readiness.ts';
import { TaskSamples } from '../readiness/task-samples.ts';
import { withEgress } from '../tasks/egress-runtime.ts';
import type { EgressTasks } from '../tasks/egress-tasks.ts';
import { awaitHandover, type HandoverDependencies } from '../tasks/handover.ts';
import { askTaskHooks, NodeTasks } from '../tasks/node-tasks.ts';
import type { AcceptCaller } from '../tasks/role-sockets.ts';
import type { Runtimes } from '../tasks/runtimes.ts';
import { askHasStopped } from '../tasks/stopped-tasks.ts';
import { NodeChecks } from '../tasks/task-checks.ts';
import { discoverWhile, findHostname } from '../tasks/task-discovery.ts';
import { TaskInterfaces } from '../tasks/task-interfaces.ts';
import type { SwarmHooks } from './node-feature.ts';
import type { SiteTopics } from './site-topics.ts';
import type { SwarmView } from './swarm-view.ts';

interface TaskSwarm
  extends SwarmView<
    | 'data'
    | 'evidence'
    | 'gossip'
    | 'host'
    | 'identity'
    | 'ingress'
    | 'session'
    | 'tasks'
    | 'underlay'
    | 'usable'
  > {
  readonly attachments: Attachments;
  readonly acknowledgements: NodeAcknowledgements;
  readonly siteTopics: Pick<SiteTopics, 'topicOf'>;
  readonly hostPortLinks: HostPortLinks;
  readonly checks: NodeChecks;
  readonly egressTasks: EgressTasks;
  readonly features: readonly SwarmHooks[];
  hasPredecessor(attachmentId: string): boolean;
  hasEgress(networkIds: readonly string[]): boolean;
}

interface TaskParts {
  readonly config: AgentConfig;
  readonly runtimes: Runtimes;
  readonly docker: { readonly accept: AcceptCaller };
  readonly log: Log;
}

/** After a failover no task serves until a standby has passed its check, so standbys are checked more often. */
const STANDBY_CHECK_MS = 500;

const findService = ({ assignments }: SwarmView, id: string) =>
  assignments.services.find((service) => service.id === id);

const findServing = (swarm: TaskSwarm, taskId: string) =>
  swarm.tasks?.worker.status(taskId as TaskId)?.serving;

const listTaskHooks = (swarm: TaskSwarm) => swarm.features.flatMap(({ tasks }) => tasks ?? []);

const ask = (probe: TaskProbe, netns: string, address: string) =>
  askTask(probe, address, () => openTcpClientInNetns(netns, address));

const openUpstream = (swarm: TaskSwarm, nodeId: string) =>
  peerUpstream(nodeId, '', (signal) => swarm.gossip.openTunnel(nodeId, signal));

function listRouted(swarm: TaskSwarm, labels: Labels, httpPort: number): WatchedService['routed'] {
  const ofTask = { ...labels, 'shoal.http.task-ports': `${httpPort}` };
  return askTaskHooks(listTaskHooks(swarm), (one) => one.routedPorts?.(ofTask)) ?? [];
}

/** Returns a service with the HTTP port that one of its tasks has. */
function findWatched(
  swarm: TaskSwarm,
  serviceId: string,
  taskId: string,
): WatchedService | undefined {
  const service = findService(swarm, serviceId);
  if (service === undefined) return undefined;
  const { labels, ports } = service;
  const httpPort = findServing(swarm, taskId)?.httpPort ?? readLabel('shoal.http.port', labels);
  return {
    labels,
    ports,
    httpPort,
    routed: hasHostName(service) ? listRouted(swarm, labels, httpPort) : [],
  };
}

export function openEvidence(swarm: TaskSwarm): EvidenceExchange {
  const samples = new TaskSamples({
    listeningPorts,
    ask,
    connectedPorts: (netns) => listClients(netns).map(({ port }) => port),
    probesOf({ serviceId, id }) {
      const service = findServing(swarm, id) && findWatched(swarm, serviceId, id);
      return service && listProbes(service);
    },
  });
  return new EvidenceExchange(swarm, samples, (nodeId) => openUpstream(swarm, nodeId));
}

export function openChecks(swarm: TaskSwarm, log: Log): NodeChecks {
  return new NodeChecks({
    seed: randomInt(2 ** 32),
    checkOf: (serviceId, taskId) => {
      const service = findWatched(swarm, serviceId, taskId);
      const check = service && findCheckProbe(service);
      const { standbyPorts = [] } = findServing(swarm, taskId) ?? {};
      if (check === undefined || !standbyPorts.includes(check.port)) return check;
      const isExplicit = service?.labels['shoal.check.interval'] !== undefined;
      return { ...check, standbyIntervalMs: isExplicit ? check.intervalMs : STANDBY_CHECK_MS };
    },
    openIn: openTcpClientInNetns,
    changed(taskId, isFailing, isStandby) {
      if (isStandby) log.info({ task: taskId }, 'task is a standby: not in load balancing');
      else if (isFailing)
        log.warn({ task: taskId }, 'task is unhealthy: removed from load balancing');
      else log.info({ task: taskId }, 'task is healthy again');
      for (const { saved, assigned } of swarm.attachments.list()) {
        if (assigned?.service?.taskId !== taskId) continue;
        // Balancers exclude only a share of the failing tasks, but standbys can be the majority. So they are not ready.
        if (assigned.endpointState !== 'draining')
          swarm.attachments.setEndpointState(saved.id, isStandby ? 'starting' : 'ready');
        swarm.attachments.setEndpointFailing(saved.id, isFailing && !isStandby);
      }
    },
  });
}

export function openTasks(
  swarm: TaskSwarm,
  { config, runtimes, docker, log }: TaskParts,
  onUnwire: (taskId: string) => void,
): NodeTasks {
  const { hostname, dataDir } = config;
  const node = { id: swarm.identity.nodeId, hostname, os: 'linux', architecture: ARCHITECTURE };
  const hooks = listTaskHooks(swarm);
  const labelsOf = (serviceId: string) => findService(swarm, serviceId)?.labels ?? {};
  const countOverlays = (id: string) => countOverlaysIfEgress(swarm, id);
  const networks = new TaskInterfaces({
    attachments: swarm.attachments,
    checks: swarm.checks,
    hostnameOn: (task, networkId) =>
      findHostname(task, networkId, node, {
        containerId: swarm.tasks?.worker.containerId(task.id) ?? '',
        isPodman: runtimes.descriptions.some(({ name }) => name === 'podman'),
      }),
    hasOthers: () => swarm.gossip.members().length > 1,
    acknowledgements: swarm.acknowledgements,
    topicOf: (...endpoint) => swarm.siteTopics.topicOf(...endpoint),
    portsOf: (serviceId) => findService(swarm, serviceId)?.ports ?? [],
    countClients,
    onUnwire,
    drainMs: (serviceId) => readLabel('shoal.drain', labelsOf(serviceId)),
    isRouted: (serviceId) => hasHostName({ labels: labelsOf(serviceId) }),
    usable: (networkIds) => swarm.usable(networkIds),
  });
  const readiness = new NodeReadiness({
    serviceOf: (serviceId) => findService(swarm, serviceId),
    routedPortsOf: (labels, httpPort) => listRouted(swarm, labels, httpPort),
    listeningPorts,
    nowMs,
    pause: (ms, signal) => delay(ms, undefined, { signal, ref: false }),
    ask,
    requestEvidence: (taskId, withVipUsage) => swarm.evidence.request(taskId, withVipUsage),
    isWorking: async (task, logAgeMs) => swarm.tasks?.isWorking(task, logAgeMs) ?? false,
    withoutClients: ({ id }, measure) => networks.withoutClients(id, measure),
    hasManagers: () => swarm.session.hasQuorum,
    rulingOf: (taskId) => swarm.assignments.tasks.find(({ id }) => id === taskId)?.ruling,
  });
  const handover: HandoverDependencies = {
    acknowledgements: swarm.acknowledgements,
    topicOf: (...endpoint) => swarm.siteTopics.topicOf(...endpoint),
    hasPredecessor: (id) => swarm.hasPredecessor(id),
    awaitsNodes: (serviceId) => findService(swarm, serviceId)?.awaitsNodes === true,
    pause: (ms, signal) => delay(ms, undefined, { signal, ref: false }),
  };
  return new NodeTasks(swarm.assignments, {
    dataDir,
    runtimes: runtimes.all.map((runtime) =>
      config.outside === 'none'
        ? runtime
        : withEgress(runtime, swarm.host, swarm.egressTasks, countOverlays, log),
    ),
    condition: runtimes.condition,
    suspectNode: (...failure) => runtimes.suspect(...failure),
    session: swarm.session,
    sockets: {
      agent: config.socket,
      runDir: findRunDir(config.dataDir),
      configuredEngine: config.engineSocket,
      engine: () => runtimes.descriptions.find((one) => one.engineSocket)?.engineSocket,
      accept: docker.accept,
    },
    networks,
    watch: async (watch) => {
      const error = await discoverWhile(readiness.watch(watch), watch.task, swarm.attachments);
      if (error === undefined && !watch.isAdopted)
        await awaitHandover(watch.task, watch.signal, handover);
      return error;
    },
    hasStopped: ({ from, nodeId }) => askHasStopped(openUpstream(swarm, nodeId), from),
    publish: (id, published) =>
      swarm.ingress.setHostPorts(id, published === undefined ? [] : listHostModePorts(published)),
    node,
    hooks: [
      { extendNetworks: (networks) => swarm.evidence.samples.extend(networks) },
      ...hooks,
      { extendNetworks: (networks) => swarm.hostPortLinks.extend(networks) },
    ],
    dataPathAddress: () => swarm.underlay.address,
    log,
  });
}

function countOverlaysIfEgress(swarm: TaskSwarm, id: string): number | undefined {
  const task = swarm.assignments.tasks.find((one) => one.id === id);
  if (task === undefined) return undefined;
  const requested = (task.spec.networks ?? []).map(({ target }) => target as string);
  if (requested.includes('none')) return undefined;
  const networkIds = task.networks.map(({ networkId }) => networkId);
  return swarm.hasEgress(networkIds) ? networkIds.length : undefined;
}
