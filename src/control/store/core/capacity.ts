import { addCount } from '../../../base/collections.ts';
import {
  isTerminal,
  type PortConfig,
  PUBLISHED_PORTS_MAX,
  type ServiceObject,
  type ServiceSpec,
  usesHostNetwork,
} from '../../../model/service-model.ts';
import type { NetworkObject, NodeId } from '../../../model/swarm-model.ts';
import { isSame } from '../../../model/updates/outdated.ts';
import { parsedSubnet } from './addresses.ts';
import { countReplicas } from './indexes.ts';
import { TASKS_MAX } from './limits.ts';
import { exhausted, invalid } from './refuse.ts';
import { networksOf } from './service-spec.ts';
import { siteOf, sumOnOneNode } from './sites.ts';
import type { ReadonlyState } from './state.ts';

// What services share: the task table, the nodes' ports and the networks' addresses.

/** Snapshots and lists of tasks repeat the spec for each replica. */
const REPLICATED_CHARS_MAX = 128 << 20;
/** Tasks that a service may have in a full table, besides two for each replica: those that count its restart attempts. */
const SPARE_TASKS = 16;
/** Bounds the table also if global services claim their share on many nodes. */
const TASK_ROWS_MAX = 4 * TASKS_MAX;

/**
 * Refuses a spec that the swarm cannot run. Only growth is refused, so that a stored service beyond a limit can still
 * be updated and scaled down.
 *
 * @throws SwarmError `SWARM_INVALID`, `SWARM_EXHAUSTED`.
 */
export function checkCapacity(
  state: ReadonlyState,
  spec: ServiceSpec,
  before: ServiceObject | undefined,
): void {
  const grows = (measure: (spec: ServiceSpec) => number) =>
    measure(spec) > (before === undefined ? 0 : measure(before.spec));
  const isCounted = (row: ServiceObject | undefined) => row && row.pendingDelete !== true;
  const others = () => [...state.rows('service')].filter((row) => row !== before && isCounted(row));
  const ownReplicas = before && isCounted(before) ? countReplicas(before.spec) : 0;
  if (grows(countSctpPorts))
    throw invalid(
      'SCTP ports cannot be published: use tcp or udp, or attach the service to the network "host"',
    );
  if (grows(countReplicas)) checkReplicas(spec, state.replicas - ownReplicas);
  if (replicatedChars(spec) > REPLICATED_CHARS_MAX && grows(replicatedChars))
    throw invalid(
      `${countReplicas(spec)} replicas of this spec take more than ${REPLICATED_CHARS_MAX >> 20} MiB: use fewer replicas, or move its environment and labels to a config`,
    );
  const movesPorts = countIngressPorts(spec) > 0 && !isSame(siteOf(spec), siteOf(before?.spec));
  if (grows(countIngressPorts) || grows(countHostPorts) || movesPorts)
    checkPorts(state, spec, others());
}

function checkReplicas(spec: ServiceSpec, taken: number): void {
  if (taken + countReplicas(spec) > TASKS_MAX)
    throw exhausted(
      'task',
      `a swarm has at most ${TASKS_MAX} replicas, and other services have ${taken}: ask for at most ${Math.max(0, TASKS_MAX - taken)}, or scale them down`,
    );
}

/** The scheduler keeps new tasks off nodes without room for their host-mode ports. */
function checkPorts(
  state: ReadonlyState,
  spec: ServiceSpec,
  others: readonly ServiceObject[],
): void {
  const hostPorts = new Map<NodeId, number>();
  let hostPortsMax = countHostPorts(spec);
  for (const other of others) {
    const count = countHostPorts(other.spec);
    for (const { nodeId, status } of state.pick(
      'task',
      count > 0 ? state.tasksOfService(other.id) : [],
    ))
      if (nodeId !== undefined && !isTerminal(status.state))
        hostPortsMax = Math.max(hostPortsMax, addCount(hostPorts, nodeId, count));
  }
  const specs = [...others.map((other) => other.spec), spec];
  const total =
    sumOnOneNode(specs.map((one) => [siteOf(one), countIngressPorts(one)])) + hostPortsMax;
  if (total > PUBLISHED_PORTS_MAX)
    throw exhausted(
      'port',
      `a node opens at most ${PUBLISHED_PORTS_MAX} published ports, and this service would make it ${total}: publish fewer, or attach the service to the network "host"`,
    );
}

export const SERVICES_MAX = 8_192;

/** @throws SwarmError `SWARM_EXHAUSTED`. */
export function checkRoomForService(state: ReadonlyState): void {
  const countMax = SERVICES_MAX;
  if (state.size('service') >= countMax)
    throw exhausted('service', `the swarm has ${countMax} services, and no room for more`);
}

export function isTaskTableFull(state: ReadonlyState): boolean {
  return state.size('task') >= TASKS_MAX;
}

/**
 * A full table still has room for each service's tasks and their replacements.
 *
 * @throws SwarmError `SWARM_EXHAUSTED`.
 */
export function checkRoomForTask(state: ReadonlyState, { id, spec }: ServiceObject): void {
  if (!isTaskTableFull(state)) return;
  const slots = spec.mode.kind.startsWith('global') ? state.size('node') : countReplicas(spec);
  const isWithinShare = state.tasksOfService(id).size < 2 * slots + SPARE_TASKS;
  if (!isWithinShare || state.size('task') >= TASK_ROWS_MAX)
    throw exhausted('task', `the swarm has ${TASKS_MAX} tasks, and no room for more`);
}

/** Counts the IPv4 addresses of a network; `undefined` if it has none. With `--ip-range`, the total may be a few too low. */
export function countAddresses(
  state: ReadonlyState,
  network: NetworkObject,
): { readonly used: number; readonly total: number } | undefined {
  const subnets = network.subnets.map(parsedSubnet).filter(({ cidr }) => cidr.family === 4);
  if (subnets.length === 0) return undefined;
  let total = 0;
  // The network's own address and the broadcast address do not count.
  for (const { lowest, highest, reserved } of subnets)
    total += Number(highest - lowest) - 1 - reserved.size;
  const used = state
    .addressesOn(network.id)
    .keys()
    .filter((one) => !one.includes(':'))
    .toArray();
  return { used: used.length, total };
}

/** A warning if the network has too few addresses for the service's replicas. As in Docker, the others wait. */
export function addressShortage(
  state: ReadonlyState,
  { id, spec: { mode } }: ServiceObject,
  network: NetworkObject,
): string | undefined {
  const addresses = countAddresses(state, network);
  if (mode.kind !== 'replicated' || addresses === undefined) return undefined;
  let room = addresses.total - addresses.used;
  for (const taskId of state.tasksOfService(id))
    for (const { networkId, attachmentId } of state.row('task', taskId)?.networks ?? [])
      if (networkId === network.id && state.row('attachment', attachmentId)) room++;
  return mode.replicas > room
    ? `network ${network.spec.name} has addresses for about ${Math.max(0, room)} of the ${mode.replicas} replicas, and the others will wait: use a network with a larger subnet`
    : undefined;
}

function replicatedChars(spec: ServiceSpec): number {
  return countReplicas(spec) * JSON.stringify([spec.task, spec.labels, spec.endpoint]).length;
}

/** Ports that a node opens for the service. */
function portsOf(spec: ServiceSpec): readonly PortConfig[] {
  const { ports = [] } = spec.endpoint ?? {};
  if (ports.length === 0 || !usesHostNetwork({ networks: networksOf(spec) })) return ports;
  return ports.filter(({ publishMode }) => publishMode === 'ingress');
}

const countPorts = (isCounted: (port: PortConfig) => boolean) => (spec: ServiceSpec) =>
  portsOf(spec).filter(isCounted).length;
const countIngressPorts = countPorts(({ publishMode }) => publishMode === 'ingress');
const countHostPorts = countPorts(({ publishMode }) => publishMode === 'host');
const countSctpPorts = countPorts(({ protocol }) => protocol === 'sctp');
