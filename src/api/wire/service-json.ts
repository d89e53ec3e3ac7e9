import { findNextRunMs } from '../../model/job-schedule.ts';
import type {
  JobSchedule,
  ServiceEndpoint,
  ServiceMode,
  ServiceObject,
  ServiceSpec,
  TaskSpec,
  UpdateStatus,
  VirtualIp,
} from '../../model/service-model.ts';
import { withDockerOrder } from '../../model/update-config.ts';
import type { BehindReplica } from '../../model/updates/behind.ts';
import type { UpdateFinding, UpdateVerdict } from '../../model/updates/verdict.ts';
import { containerCodec } from './container-spec.ts';
import { goText, list, metaJson, number, sorted } from './go-json.ts';
import { byFamily } from './network-json.ts';
import {
  endpointCodec,
  logDriverCodec,
  networksCodec,
  placementCodec,
  portsCodec,
  resourcesCodec,
  restartCodec,
  updateCodec,
} from './spec-parts.ts';
import { formatTimeMs } from './time.ts';

/** `Spec` of a task, and a service's `TaskTemplate` without `Runtime`. */
export const taskSpecJson = (spec: TaskSpec) => ({
  ContainerSpec: containerCodec.write(spec.container),
  Resources: resourcesCodec.write(spec.resources),
  RestartPolicy: restartCodec.write(spec.restart),
  Placement: placementCodec.write(spec.placement),
  Networks: networksCodec.write(spec.networks),
  LogDriver: logDriverCodec.write(spec.logDriver),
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

export const serviceSpecJson = (spec: ServiceSpec) => ({
  Name: goText(spec.name),
  Labels: sorted(spec.labels),
  TaskTemplate: { ...taskSpecJson(spec.task), Runtime: 'container' },
  Mode: modeJson(spec.mode),
  UpdateConfig: updateCodec.write(withDockerOrder(spec).update),
  RollbackConfig: updateCodec.write(withDockerOrder(spec).rollback),
  EndpointSpec: endpointCodec.write(spec.endpoint),
});

/**
 * Returns one entry per network, as in Docker: Traefik uses the last one, and Prometheus makes a target of each. So the
 * IPv6 address is an additional member; it is in `Addr` if there is no other.
 */
const virtualIpsJson = (virtualIps: readonly VirtualIp[]) =>
  Array.from(new Set(virtualIps.map(({ networkId }) => networkId)), (NetworkID) => {
    const ofNetwork = virtualIps.filter(({ networkId }) => networkId === NetworkID);
    const [Addr, IPv6Addr] = byFamily(ofNetwork.flatMap(({ address }) => goText(address) ?? []));
    return { NetworkID, Addr, IPv6Addr };
  });

/** Without ports and virtual IPs, Docker omits even the mode. */
function endpointJson({ spec, ports, virtualIps }: ServiceEndpoint) {
  if (ports.length === 0 && virtualIps.length === 0 && spec.mode === 'vip') return { Spec: {} };
  return {
    Spec: endpointCodec.write(spec),
    Ports: portsCodec.write(ports),
    VirtualIPs: list(virtualIpsJson(virtualIps)),
  };
}

const findingJson = ({ cause, evidence, task }: UpdateFinding) => ({
  Cause: cause,
  Evidence: evidence,
  Task: task,
});

const verdictJson = (verdict: UpdateVerdict) => ({
  State: verdict.state,
  Rollback: verdict.isRollback,
  Down: verdict.isDown,
  Finding: verdict.finding && findingJson(verdict.finding),
  RolledBackFor: verdict.rolledBackFor && findingJson(verdict.rolledBackFor),
  NextSteps: verdict.steps,
  Remedy: verdict.remedy,
});

const updateStatusJson = ({
  state,
  startedAtMs,
  completedAtMs,
  message,
  verdict,
  isUnchecked,
}: UpdateStatus) => ({
  State: state,
  StartedAt: startedAtMs === undefined ? undefined : formatTimeMs(startedAtMs),
  CompletedAt: completedAtMs === undefined ? undefined : formatTimeMs(completedAtMs),
  Message: goText(message),
  Verdict: verdictJson(verdict),
  ContinueAnyway: isUnchecked,
});

const scheduleJson = ({ isRunning, failedRuns }: JobSchedule, nextMs: number | undefined) => ({
  NextRun: nextMs === undefined ? undefined : formatTimeMs(nextMs),
  Running: isRunning,
  FailedRuns: failedRuns,
});

export const behindJson = ({ node, nodeId, slot, reason, detail }: BehindReplica) => ({
  Node: node,
  NodeID: nodeId,
  Slot: slot,
  Reason: reason,
  Detail: detail,
});

/** `GET /services/{id}` */
export const serviceJson = (service: ServiceObject) => ({
  ...metaJson(service),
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
