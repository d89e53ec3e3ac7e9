/** Refuses a rollout for which the swarm has no room, before its first site is changed. */
import { addCount, groupBy, sumOf } from '../../../base/collections.ts';
import type { ServiceSpecJson } from '../../../cli/client/docker-json.ts';
import { specError } from '../../../cli/error.ts';
import type { NetworkRoom, SwarmRoom } from '../../../model/swarm-room.ts';
import type { PlannedInstance } from './plan.ts';

/** A subnet's own address, its gateway and its broadcast address. */
const RESERVED_ADDRESSES = 3;
/** The remedies suggest no smaller subnet, because replacing one interrupts its services. */
const SUGGESTED_PREFIX_MAX = 16;

type Site = Pick<PlannedInstance, 'status' | 'deployment'>;

/** What a site's deployment adds to each limit, and to the addresses in use on each network that exists already. */
interface Demand {
  readonly limits: Readonly<Record<keyof SwarmRoom['limits'], number>>;
  readonly subnets: number;
  readonly addresses: ReadonlyMap<NetworkRoom, number>;
  /** During a switchover, a replica has a second address for its successor. */
  readonly successors: ReadonlyMap<NetworkRoom, number>;
  readonly isOffline: boolean;
}

/** Returns the replicas as the swarm's limit counts them. */
const countReplicas = ({ Mode }: ServiceSpecJson) =>
  Mode.Replicated ? (Mode.Replicated.Replicas ?? 1) : (Mode.ReplicatedJob?.TotalCompletions ?? 0);

function countTasks({ Mode }: ServiceSpecJson, nodes: number): number {
  if (Mode.Replicated) return Mode.Replicated.Replicas ?? 1;
  return Mode.ReplicatedJob ? (Mode.ReplicatedJob.MaxConcurrent ?? 1) : nodes;
}

function findDemand(
  { status, deployment }: Site,
  networksOf: (spec: ServiceSpecJson) => readonly NetworkRoom[],
): Demand {
  const { services, pruned, newNetworks, blobs } = deployment;
  const wanted = services.map(({ spec }) => spec as ServiceSpecJson);
  const former = [...services.flatMap(({ present }) => present ?? []), ...pruned].map(
    ({ Spec }) => Spec,
  );
  const addresses = new Map<NetworkRoom, number>();
  const successors = new Map<NetworkRoom, number>();
  const add = (spec: ServiceSpecJson, sign: 1 | -1) => {
    const tasks = countTasks(spec, status.nodes.length);
    for (const network of networksOf(spec)) {
      addCount(addresses, network, sign * (tasks + Number(spec.EndpointSpec?.Mode !== 'dnsrr')));
      if (sign > 0) addCount(successors, network, tasks);
    }
  };
  for (const spec of wanted) add(spec, 1);
  for (const spec of former) add(spec, -1);
  const countNew = (kind: string) =>
    blobs.filter((one) => one.kind === kind && one.match === undefined).length;
  const hasSubnet = (body: object) =>
    (body as { IPAM?: { Config?: { Subnet?: string }[] } }).IPAM?.Config?.some(({ Subnet }) =>
      Subnet?.includes('.'),
    );
  return {
    limits: {
      services: wanted.length - former.length,
      replicas: sumOf(wanted, countReplicas) - sumOf(former, countReplicas),
      networks: newNetworks.length,
      secrets: countNew('secrets'),
      configs: countNew('configs'),
    },
    subnets: newNetworks.filter(({ body }) => !hasSubnet(body)).length,
    addresses,
    successors,
    isOffline: status.offlineNodes.length > 0,
  };
}

/**
 * Only growth is refused, so that a fix can always be deployed.
 *
 * @param parallel This many online sites switch over at a time. An offline site holds its successors until it returns.
 * @returns A warning for each network on which updates will wait for addresses.
 * @throws CliError CLI_SPEC with everything that is too small.
 */
export function checkFleetCapacity(
  room: SwarmRoom,
  sites: readonly Site[],
  parallel: number,
): string[] {
  const byRef = new Map(
    room.networks.flatMap((one) => [one.id, one.name].map((ref) => [ref, one])),
  );
  const ingress = room.networks.filter(({ isIngress }) => isIngress);
  const networksOf = ({ TaskTemplate, EndpointSpec }: ServiceSpecJson) => [
    ...(TaskTemplate.Networks ?? []).flatMap(({ Target }) => byRef.get(Target) ?? []),
    ...(EndpointSpec?.Ports?.some(({ PublishMode }) => PublishMode !== 'host') ? ingress : []),
  ];
  const demands = sites
    .filter(({ status, deployment }) => deployment.hasChanges && !status.isHeld)
    .map((site) => findDemand(site, networksOf));
  const errors = [...checkLimits(room, demands), ...checkPool(room, demands)];
  const warnings: string[] = [];
  for (const [network, users] of groupByNetwork(demands)) {
    const growth = sumOf(users, ({ addresses }) => addresses.get(network) ?? 0);
    const successorsOf = (isOffline: boolean) =>
      users.flatMap((one) => (one.isOffline === isOffline && one.successors.get(network)) || []);
    const online = successorsOf(false).sort((a, b) => b - a);
    const spare = sumOf([...successorsOf(true), ...online.slice(0, parallel)], (count) => count);
    if (network.used + growth + spare > network.total)
      (growth > 0 ? errors : warnings).push(describeShortage(network, growth, spare));
  }
  if (errors.length > 0) throw specError('nothing was deployed', errors.join('; also, '));
  return warnings;
}

function groupByNetwork(demands: readonly Demand[]): [NetworkRoom, Demand[]][] {
  const uses = demands.flatMap((demand) =>
    Array.from(demand.successors.keys(), (network) => ({ network, demand })),
  );
  return Array.from(
    groupBy(uses, ({ network }) => network),
    ([network, group]) => [network, group.map(({ demand }) => demand)],
  );
}

function checkLimits({ limits }: SwarmRoom, demands: readonly Demand[]): string[] {
  return Object.entries(limits).flatMap(([what, { used, total }]) => {
    const added = sumOf(demands, (one) => one.limits[what as keyof typeof limits]);
    return added > 0 && used + added > total
      ? `a swarm has at most ${total} ${what}, and the sites would add ${added} to the ${used} that exist: remove some, or divide the sites between several swarms`
      : [];
  });
}

function checkPool({ pool }: SwarmRoom, demands: readonly Demand[]): string[] {
  const [needed, free] = [sumOf(demands, ({ subnets }) => subnets), pool.total - pool.used];
  if (needed <= free) return [];
  return [
    `the default address pool ${pool.blocks.join(', ')} has ${free} free subnets of /${pool.prefix}, and the sites need ${needed}: remove unused networks, or give each site's networks their own subnets with ipam.config and a variable`,
  ];
}

function describeShortage(network: NetworkRoom, growth: number, spare: number): string {
  const { name, used, total, isIngress } = network;
  const needed = used + growth + spare;
  const prefix = Math.min(
    SUGGESTED_PREFIX_MAX,
    32 - Math.ceil(Math.log2(2 * needed + RESERVED_ADDRESSES)),
  );
  const cause = `network ${name} has ${total} addresses, and needs ${needed} (${used} in use, ${growth} more for the sites, and ${spare} during updates)`;
  return isIngress
    ? `${cause}: while no service publishes a port, run 'shoal network rm ${name}' and 'shoal network create --ingress --subnet SUBNET ${name}', with a free subnet of /${prefix}`
    : `${cause}: create a network with --subnet and a free subnet of /${prefix}, and move its services there`;
}
