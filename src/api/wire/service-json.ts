import { findNextRunMs } from '../../model/job-schedule.js';
import type {
  EndpointSpec,
  JobSchedule,
  Placement,
  PortConfig,
  Resources,
  RestartPolicy,
  ServiceEndpoint,
  ServiceMode,
  ServiceObject,
  ServiceSpec,
  TaskSpec,
  UpdateConfig,
  UpdateStatus,
  VirtualIp,
} from '../../model/service-model.js';
import type { GenericResource } from '../../model/swarm-model.js';
import { containerSpecJson } from './container-json.js';
import { goText, list, map, nanoseconds, number, sorted } from './go-json.js';
import { byFamily } from './network-json.js';
import { formatTimeMs } from './time.js';

export const genericResourceJson = ({ kind, name, value }: GenericResource) =>
  kind === 'named'
    ? { NamedResourceSpec: { Kind: goText(name), Value: goText(value) } }
    : { DiscreteResourceSpec: { Kind: goText(name), Value: number(value) } };

const resourcesJson = ({ limits, reservations, swapBytes, memorySwappiness }: Resources) => ({
  Limits: limits && {
    NanoCPUs: number(limits.nanoCpus),
    MemoryBytes: number(limits.memoryBytes),
    Pids: number(limits.pids),
  },
  Reservations: reservations && {
    NanoCPUs: number(reservations.nanoCpus),
    MemoryBytes: number(reservations.memoryBytes),
    GenericResources: list(reservations.generic)?.map(genericResourceJson),
  },
  SwapBytes: swapBytes,
  MemorySwappiness: memorySwappiness,
});

const restartJson = ({ condition, delayMs, maxAttempts, windowMs }: RestartPolicy) => ({
  Condition: condition ?? 'any',
  Delay: nanoseconds(delayMs),
  MaxAttempts: maxAttempts ?? 0,
  Window: nanoseconds(windowMs),
});

const placementJson = (placement: Placement) => ({
  Constraints: list(placement.constraints),
  Preferences: list(placement.spreadOver)?.map((SpreadDescriptor) => ({
    Spread: { SpreadDescriptor },
  })),
  MaxReplicas: number(placement.maxReplicas),
  Platforms: list(placement.platforms)?.map(({ architecture, os }) => ({
    Architecture: goText(architecture),
    OS: goText(os),
  })),
});

/** `Spec` of a task, and a service's `TaskTemplate` without `Runtime`. */
export const taskSpecJson = (spec: TaskSpec) => ({
  ContainerSpec: containerSpecJson(spec.container),
  Resources: spec.resources && resourcesJson(spec.resources),
  RestartPolicy: spec.restart && restartJson(spec.restart),
  Placement: spec.placement && placementJson(spec.placement),
  Networks: list(spec.networks)?.map(({ target, aliases, driverOptions }) => ({
    Target: goText(target),
    Aliases: list(aliases),
    DriverOpts: map(driverOptions),
  })),
  LogDriver: spec.logDriver && {
    Name: goText(spec.logDriver.name),
    Options: map(spec.logDriver.options),
  },
  ForceUpdate: spec.forceUpdate ?? 0,
});

function modeJson(mode: ServiceMode) {
  switch (mode.kind) {
    case 'replicated':
      return { Replicated: { Replicas: mode.replicas } };
    case 'global':
      return { Global: {} };
    case 'replicated-job':
      return {
        ReplicatedJob: {
          MaxConcurrent: mode.maxConcurrent,
          TotalCompletions: mode.totalCompletions,
        },
      };
    case 'global-job':
      return { GlobalJob: {} };
  }
}

const updateJson = (update: UpdateConfig) => ({
  Parallelism: update.parallelism,
  Delay: number(nanoseconds(update.delayMs)),
  FailureAction: update.failureAction ?? 'pause',
  Monitor: number(nanoseconds(update.monitorMs)),
  MaxFailureRatio: update.maxFailureRatio ?? 0,
  Order: update.order ?? 'stop-first',
});

export const portJson = (port: PortConfig) => ({
  Name: goText(port.name),
  Protocol: port.protocol,
  TargetPort: number(port.targetPort),
  PublishedPort: number(port.publishedPort),
  PublishMode: port.publishMode,
});

const endpointSpecJson = ({ mode, ports }: EndpointSpec) => ({
  Mode: mode,
  Ports: list(ports)?.map(portJson),
});

const serviceSpecJson = (spec: ServiceSpec) => ({
  Name: goText(spec.name),
  Labels: sorted(spec.labels),
  TaskTemplate: { ...taskSpecJson(spec.task), Runtime: 'container' },
  Mode: modeJson(spec.mode),
  UpdateConfig: spec.update && updateJson(spec.update),
  RollbackConfig: spec.rollback && updateJson(spec.rollback),
  EndpointSpec: spec.endpoint && endpointSpecJson(spec.endpoint),
});

/**
 * Returns one entry per network, as in Docker: Traefik uses the last one, and Prometheus makes a target of each. So the
 * IPv6 address is an additional member; it is in `Addr` if there is no other.
 */
const virtualIpsJson = (virtualIps: readonly VirtualIp[]) =>
  [...new Set(virtualIps.map(({ networkId }) => networkId))].map((NetworkID) => {
    const ofNetwork = virtualIps.filter(({ networkId }) => networkId === NetworkID);
    const [Addr, IPv6Addr] = byFamily(ofNetwork.flatMap(({ address }) => goText(address) ?? []));
    return { NetworkID, Addr, IPv6Addr };
  });

/** Without ports and virtual IPs, Docker omits even the mode. */
function endpointJson({ spec, ports, virtualIps }: ServiceEndpoint) {
  if (ports.length === 0 && virtualIps.length === 0 && spec.mode === 'vip') return { Spec: {} };
  return {
    Spec: endpointSpecJson(spec),
    Ports: list(ports)?.map(portJson),
    VirtualIPs: list(virtualIpsJson(virtualIps)),
  };
}

const updateStatusJson = ({ state, startedAtMs, completedAtMs, message }: UpdateStatus) => ({
  State: state,
  StartedAt: startedAtMs === undefined ? undefined : formatTimeMs(startedAtMs),
  CompletedAt: completedAtMs === undefined ? undefined : formatTimeMs(completedAtMs),
  Message: goText(message),
});

const scheduleJson = ({ isRunning, failedRuns }: JobSchedule, nextMs: number | undefined) => ({
  NextRun: nextMs === undefined ? undefined : formatTimeMs(nextMs),
  Running: isRunning,
  FailedRuns: failedRuns,
});

/** `GET /services/{id}` */
export const serviceJson = (service: ServiceObject) => ({
  ID: service.id,
  Version: { Index: service.version },
  CreatedAt: formatTimeMs(service.createdAtMs),
  UpdatedAt: formatTimeMs(service.updatedAtMs),
  Spec: serviceSpecJson(service.spec),
  PreviousSpec: service.previousSpec && serviceSpecJson(service.previousSpec),
  Endpoint: endpointJson(service.endpoint),
  UpdateStatus: service.updateStatus && updateStatusJson(service.updateStatus),
  JobStatus: service.job && {
    JobIteration: { Index: number(service.job.iteration) },
    LastExecution: formatTimeMs(service.job.lastExecutionMs),
    Schedule: service.job.schedule && scheduleJson(service.job.schedule, findNextRunMs(service)),
  },
});
