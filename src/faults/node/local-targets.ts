/** Finds the interfaces and processes of this node that faults of tasks apply to. */
import type { SwarmView } from '../../agent/swarm/swarm-view.ts';
import { attempt } from '../../base/attempt.ts';
import { startTimeOf } from '../../base/io/process-stat.ts';
import { withoutPrefix } from '../../base/ip-address.ts';
import { listLinks, netnsIdentity, withNetlink } from '../../dataplane/io/index.ts';
import type { EndpointRecord } from '../../dataplane/overlay/index.ts';
import { identifyEndpoint } from '../../model/policy/index.ts';
import { isTerminal, slotName } from '../../model/service-model.ts';
import { Matcher, type Names } from '../core/matching.ts';
import { deriveServiceTargets, type OwnInterface } from '../core/task-targets.ts';
import type { Fault, ServiceTargets, TaskProcess } from '../wire/messages.ts';
import { isDnsEffect, signalsTasks } from '../wire/syntax.ts';
import { listNames } from './parties.ts';

interface RunningTask extends TaskProcess {
  readonly names: Names;
}

const hasExternalSide = ({ between }: Fault) =>
  between !== undefined && new Matcher(between).listExternal().length > 0;

/** Whether a fault depends on the tasks' processes, which can change while the endpoint tables do not. */
export const followsProcesses = (fault: Fault): boolean =>
  signalsTasks(fault) || hasExternalSide(fault) || isDnsEffect(fault.effect);

/** The ingress network is left out: it carries the clients of published ports, and no name resolves to it. */
export async function findTargets(
  swarm: SwarmView<'endpoints' | 'tasks'>,
  faults: readonly Fault[],
): Promise<ServiceTargets> {
  const { assignments, endpoints } = swarm;
  const labels = new Map(assignments.services.map((service) => [service.name, service.labels]));
  const namesOfService = (name: string, slot?: string) =>
    listNames({ kind: 'service', name }, labels.get(name), slot);
  const namesOf = ({ name, service }: EndpointRecord) =>
    service === undefined
      ? listNames(identifyEndpoint({ name }, false))
      : namesOfService(service.name, name.replace(`.${service.taskId}`, ''));
  // Routed packets are shaped at their client, so a gateway must not shape them again.
  const clients = endpoints.own().filter(([, { record }]) => !record.isGateway);
  const own = clients.map(([id, { netns, netnsId, record }]) => {
    const { networkId, mac } = record;
    return { id, netns, netnsId, mac, networkId, names: namesOf(record) };
  });
  const running = faults.some(followsProcesses) ? listRunning(swarm, namesOfService) : [];
  const ingress = assignments.networks.find(({ spec }) => spec.ingress)?.id;
  const interfaces = [
    ...own.filter(({ networkId }) => networkId !== ingress),
    ...(faults.some(hasExternalSide) ? await listExternalInterfaces(own, running) : []),
  ];
  const listNetwork = (networkId: string) => [
    ...endpoints
      .on(networkId)
      .filter(({ isGateway }) => !isGateway)
      .map((record) => ({
        names: namesOf(record),
        addresses: record.addresses.map(withoutPrefix),
      })),
    ...assignments.services.flatMap(({ name, virtualIps }) => {
      const addresses = virtualIps.flatMap((vip) =>
        vip.networkId === networkId && vip.address ? withoutPrefix(vip.address) : [],
      );
      return { names: namesOfService(name), addresses };
    }),
  ];
  const networks = new Map(assignments.networks.map((network) => [network.id, network]));
  const derived = deriveServiceTargets(faults, interfaces, listNetwork, networks);
  const processes = faults.filter(signalsTasks).map(({ id, between }) => {
    const named = running.filter(({ names }) =>
      between?.sides[0]?.some((one) => names.includes(one)),
    );
    return [id, named.map(({ pid, startTime }) => ({ pid, startTime }))] as const;
  });
  const namespaces = faults
    .filter(({ effect }) => isDnsEffect(effect))
    .map(({ id, between }) => {
      const named = listNamespaces(own, running).filter(({ names }) =>
        between?.sides[0]?.some((one) => names.includes(one)),
      );
      return [id, named.map(({ netnsId }) => netnsId)] as const;
    });
  return {
    ...derived,
    processes: Object.fromEntries(processes),
    ...(namespaces.length > 0 && { namespaces: Object.fromEntries(namespaces) }),
  };
}

function listRunning(
  { assignments, tasks }: SwarmView<'tasks'>,
  namesOf: (service: string, slot: string) => Names,
): RunningTask[] {
  return assignments.tasks.flatMap((task) => {
    const status = tasks?.worker.status(task.id);
    const pid = status && !isTerminal(status.state) && status.container?.pid;
    const startTime = pid && startTimeOf(pid);
    if (!pid || !startTime) return [];
    return { pid, startTime, names: namesOf(task.serviceName, slotName(task)) };
  });
}

/** Returns the network namespaces of tasks and attachments, never that of the host. */
function listNamespaces(overlay: readonly OwnInterface[], running: readonly RunningTask[]) {
  const ofProcesses = running.flatMap(({ pid, names }) => {
    const netns = `/proc/${pid}/ns/net`;
    return attempt(() => ({ netns, netnsId: netnsIdentity(netns), names })) ?? [];
  });
  const namespaces = new Map([...ofProcesses, ...overlay].map((one) => [one.netnsId, one]));
  namespaces.delete(netnsIdentity('/proc/self/ns/net'));
  return [...namespaces.values()];
}

/** Returns the other links of the tasks' namespaces, such as the one to the egress bridge. */
async function listExternalInterfaces(
  overlay: readonly OwnInterface[],
  running: readonly RunningTask[],
): Promise<OwnInterface[]> {
  const overlayMacs = new Set(overlay.map(({ mac }) => mac));
  const found: OwnInterface[] = [];
  for (const { netns, netnsId, names } of listNamespaces(overlay, running)) {
    if (netns === undefined) continue;
    // The namespace may have ended with its task.
    for (const { kind, mac } of await withNetlink(netns, listLinks).catch(() => []))
      if (kind === 'veth' && mac !== undefined && !overlayMacs.has(mac))
        found.push({ id: mac, netns, netnsId, mac, networkId: undefined, names });
  }
  return found;
}
