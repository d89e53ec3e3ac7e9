/** Connects the node's tasks to its swarm: their interfaces, external connectivity, published ports and health checks. */

import { randomInt } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import { nowMs } from '../../base/io/driver.js';
import { findRunDir } from '../../base/io/run-directory.js';
import { countClients, listeningPorts, openTcpClientInNetns } from '../../dataplane/io/index.js';
import { readCheck } from '../../model/check-labels.js';
import { readLabel } from '../../model/labels.js';
import type { TaskId } from '../../model/swarm-model.js';
import { hasHostName } from '../../model/update-config.js';
import type { AgentConfig } from '../host/config.js';
import { ARCHITECTURE } from '../host/facts.js';
import type { Log } from '../host/log.js';
import type { Attachments } from '../network/attachments.js';
import { listHostModePorts } from '../network/ingress.js';
import type { NodeAcknowledgements } from '../peers/acknowledgements.js';
import { withEgress } from '../tasks/egress-runtime.js';
import type { EgressTasks } from '../tasks/egress-tasks.js';
import { askTaskHooks, NodeTasks } from '../tasks/node-tasks.js';
import type { AcceptCaller } from '../tasks/role-sockets.js';
import type { Runtimes } from '../tasks/runtimes.js';
import { askTask, NodeChecks } from '../tasks/task-checks.js';
import { discoverWhile, findHostname } from '../tasks/task-discovery.js';
import { TaskInterfaces } from '../tasks/task-interfaces.js';
import { NodeReadiness } from '../tasks/task-readiness.js';
import type { SwarmHooks } from './node-feature.js';
import type { SwarmView } from './swarm-view.js';

interface TaskSwarm
  extends SwarmView<
    'gossip' | 'host' | 'identity' | 'ingress' | 'session' | 'tasks' | 'underlay' | 'usable'
  > {
  readonly attachments: Attachments;
  readonly acknowledgements: NodeAcknowledgements;
  readonly checks: NodeChecks;
  readonly egressTasks: EgressTasks;
  readonly features: readonly SwarmHooks[];
  hasEgress(networkIds: readonly string[]): boolean;
}

interface TaskParts {
  readonly config: AgentConfig;
  readonly runtimes: Runtimes;
  readonly docker: { readonly accept: AcceptCaller };
  readonly log: Log;
}

const findService = ({ assignments }: SwarmView, id: string) =>
  assignments.services.find((service) => service.id === id);

export function openChecks(swarm: TaskSwarm, log: Log): NodeChecks {
  return new NodeChecks({
    seed: randomInt(2 ** 32),
    checkOf: (serviceId, taskId) => {
      const service = findService(swarm, serviceId);
      const { httpPort } = swarm.tasks?.worker.status(taskId as TaskId)?.serving ?? {};
      return service && readCheck(service.labels, service.ports, httpPort);
    },
    openIn: openTcpClientInNetns,
    changed(taskId, isFailing) {
      if (isFailing) log.warn({ task: taskId }, 'task is unhealthy: removed from load balancing');
      else log.info({ task: taskId }, 'task is healthy again');
      for (const { saved, assigned } of swarm.attachments.list())
        if (assigned?.service?.taskId === taskId)
          swarm.attachments.setEndpointFailing(saved.id, isFailing);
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
  const hooks = swarm.features.flatMap(({ tasks }) => tasks ?? []);
  const labelsOf = (serviceId: string) => findService(swarm, serviceId)?.labels ?? {};
  const countOverlays = (id: string) => countOverlaysIfEgress(swarm, id);
  const readiness = new NodeReadiness({
    serviceOf: (serviceId) => findService(swarm, serviceId),
    routedPortsOf: (labels) => askTaskHooks(hooks, (one) => one.routedPorts?.(labels)) ?? [],
    listeningPorts,
    nowMs,
    pause: (ms, signal) => delay(ms, undefined, { signal, ref: false }),
    ask: (probe, netns, address) =>
      askTask(probe, address, () => openTcpClientInNetns(netns, address)),
  });
  return new NodeTasks(swarm.assignments, {
    dataDir,
    runtimes: runtimes.all.map((runtime) =>
      config.outside === 'none'
        ? runtime
        : withEgress(runtime, swarm.host, swarm.egressTasks, countOverlays, log),
    ),
    session: swarm.session,
    sockets: {
      agent: config.socket,
      runDir: findRunDir(config.dataDir),
      configuredEngine: config.engineSocket,
      engine: () => runtimes.descriptions.find((one) => one.engineSocket)?.engineSocket,
      accept: docker.accept,
    },
    networks: new TaskInterfaces({
      attachments: swarm.attachments,
      checks: swarm.checks,
      hostnameOn: (task, networkId) =>
        findHostname(task, networkId, node, {
          containerId: swarm.tasks?.worker.containerId(task.id) ?? '',
          isPodman: runtimes.descriptions.some(({ name }) => name === 'podman'),
        }),
      hasOthers: () => swarm.gossip.members().length > 1,
      acknowledgements: swarm.acknowledgements,
      portsOf: (serviceId) => findService(swarm, serviceId)?.ports ?? [],
      countClients,
      onUnwire,
      drainMs: (serviceId) => readLabel('shoal.drain', labelsOf(serviceId)),
      isRouted: (serviceId) => hasHostName({ labels: labelsOf(serviceId) }),
      usable: (networkIds) => swarm.usable(networkIds),
    }),
    watch: (watch) => discoverWhile(readiness.watch(watch), watch.task, swarm.attachments),
    publish: (id, published) =>
      swarm.ingress.setHostPorts(id, published === undefined ? [] : listHostModePorts(published)),
    node,
    hooks,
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
