import { readHold } from '../../model/clusters.ts';
import { nextAttemptAtMs } from '../../model/restart-delay.ts';
import type { TaskObject, TaskStatus } from '../../model/service-model.ts';
import type { NetworkObject } from '../../model/swarm-model.ts';
import { writeReason } from '../../model/task-reasons.ts';
import { describeClusterWait } from '../../model/updates/texts.ts';
import { goFlag, goText, list, map, metaJson, number, sorted } from './go-json.ts';
import { byFamily, VNI_OPTION } from './network-json.ts';
import { taskSpecJson } from './service-json.ts';
import { genericResourceJson, portsCodec } from './spec-parts.ts';
import { readShownStates } from './task-states.ts';
import { formatTimeMs } from './time.ts';

/** A task's copy of a network, whose format is not that of `GET /networks`. */
export const taskNetworkJson = (network: NetworkObject) => ({
  ...metaJson(network),
  Spec: {
    Name: network.spec.name,
    Labels: sorted(network.spec.labels),
    DriverConfiguration: {
      Name: network.spec.ingress ? undefined : goText(network.spec.driver),
      Options: map(network.spec.driverOptions),
    },
    IPv6Enabled: goFlag(network.spec.ipv6),
    Internal: goFlag(network.spec.internal),
    Attachable: goFlag(network.spec.attachable),
    Ingress: goFlag(network.spec.ingress),
    IPAMOptions: {
      Driver: network.spec.ingress ? {} : { Name: goText(network.spec.ipamDriver) },
      Configs: list(network.spec.ipam)?.map(({ subnet, ipRange, gateway }) => ({
        Subnet: subnet,
        Range: goText(ipRange),
        Gateway: goText(gateway),
      })),
    },
    Scope: 'swarm',
  },
  DriverState: {
    Name: network.spec.driver,
    Options: sorted({ ...network.spec.driverOptions, [VNI_OPTION]: String(network.vni) }),
  },
  IPAMOptions: {
    Driver: { Name: network.spec.ipamDriver },
    Configs: network.subnets.map(({ subnet, ipRange, gateway }) => ({
      Subnet: subnet,
      Range: goText(ipRange),
      Gateway: gateway,
    })),
  },
});

const describeProgress = ({ state, message, serving }: TaskStatus) =>
  state === 'running' && serving?.warning !== undefined
    ? writeReason('startedWithWarning', { warning: serving.warning })
    : message;

const statusJson = (status: TaskStatus) => ({
  Timestamp: formatTimeMs(status.atMs),
  State: status.state,
  Message: goText(describeProgress(status)),
  Err: goText(status.error),
  Causes: status.error === undefined ? undefined : status.causes,
  ContainerStatus: status.container && {
    ContainerID: status.container.id,
    PID: status.container.pid,
    ExitCode: status.container.exitCode ?? 0,
  },
  PortStatus: { Ports: portsCodec.write(status.ports) },
});

/** `service ps` shows only errors, so a wait that may need the user is one. */
function holdJson(task: TaskObject) {
  const hold = readHold(task);
  if (hold === undefined || task.status.error !== undefined) return {};
  const text = describeClusterWait(hold, task.serviceName);
  const shown = goText(writeReason('awaitsCluster', { text }));
  return hold.cause === 'turn' ? { Message: shown } : { Err: shown, Causes: ['awaitsCluster'] };
}

/** Slots of jobs start at 0, those of other services at 1. */
const slotOf = ({ slot, jobIteration }: TaskObject) =>
  jobIteration === undefined || slot === 0 ? slot : slot - 1;

/** @param networkOf `undefined` for a removed network, of which only the id is shown. */
export function taskJson(task: TaskObject, networkOf: (id: string) => NetworkObject | undefined) {
  const attemptAtMs = nextAttemptAtMs(task);
  const { state, desiredState } = readShownStates(task);
  return {
    ...metaJson(task),
    Labels: {},
    Spec: taskSpecJson(task.spec),
    ServiceID: goText(task.serviceId),
    Slot: number(slotOf(task)),
    NodeID: goText(task.nodeId),
    Status: { ...statusJson({ ...task.status, state }), ...holdJson(task) },
    DesiredState: desiredState,
    NetworksAttachments: list(task.networks)?.map(({ networkId, addresses }) => {
      const network = networkOf(networkId);
      const [address, v6] = byFamily(addresses);
      return {
        Network: network === undefined ? { ID: networkId } : taskNetworkJson(network),
        // The list has one address, as in Docker, because Prometheus makes a target of each.
        Addresses: address === undefined ? undefined : [address],
        IPv6Addresses: v6 === undefined ? undefined : [v6],
      };
    }),
    GenericResources: list(task.assignedResources)?.map(genericResourceJson),
    JobIteration:
      task.jobIteration === undefined ? undefined : { Index: number(task.jobIteration) },
    DueAt: task.dueMs === undefined ? undefined : formatTimeMs(task.dueMs),
    NextAttemptAt: attemptAtMs === undefined ? undefined : formatTimeMs(attemptAtMs),
    Volumes: null,
  };
}
