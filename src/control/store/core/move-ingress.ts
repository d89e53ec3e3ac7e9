import { isTerminal, type ServiceObject } from '../../../model/service-model.ts';
import { INGRESS_KEY, type NetworkObject } from '../../../model/swarm-model.ts';
import { AddressPlan } from './address-plan.ts';
import { cidrOf } from './addresses.ts';
import { deleteNetwork, poolsOf } from './decide-network.ts';
import { type CommandOf, change, type Decision, newMeta, touched } from './decision.ts';
import { formatCidr, overlaps } from './ip.ts';
import { INGRESS_VNI, lowestFreeVni } from './network-spec.ts';
import { exhausted, notFound, precondition } from './refuse.ts';
import { nearbyBlocks, subnetConflict, underlayBlocks } from './routes.ts';
import type { ReadonlyState, StoreChange } from './state.ts';
import { allocateSubnets, distantBlock, freeBlock } from './subnets.ts';
import { ingressOf } from './task-attachments.ts';

/** Returns whether the ingress network overlaps the underlay, and can move without affecting a service or a user's choice. */
export function shouldMoveIngress(state: ReadonlyState): boolean {
  const ingress = ingressOf(state);
  if (ingress === undefined || ingress.spec.ipam.some(({ subnet }) => subnet !== '')) return false;
  for (const user of state.addressesOn(ingress.id).values())
    if (state.row('attachment', user)?.key !== INGRESS_KEY) return false;
  // Mere proximity moves it only while the swarm is being formed.
  const isWanted = hasConflict(state, ingress) || (isEmpty(state) && isNearby(state, ingress));
  return isWanted && freeSubnet(state, ingress) !== undefined;
}

const hasConflict = (state: ReadonlyState, network: NetworkObject): boolean =>
  subnetConflict(network, underlayBlocks(state)) !== undefined;

const isNearby = (state: ReadonlyState, { subnets }: NetworkObject): boolean =>
  nearbyBlocks(state).some((block) =>
    subnets.some(({ subnet }) => overlaps(block, cidrOf(subnet))),
  );

function isEmpty(state: ReadonlyState): boolean {
  const [service] = state.rows('service');
  const [, secondNetwork] = state.rows('network');
  return service === undefined && secondNetwork === undefined;
}

/** Returns a better subnet of the same size. One in a node's surroundings is better only than a known conflict. */
function freeSubnet(state: ReadonlyState, network: NetworkObject): string | undefined {
  const [first] = network.subnets;
  const pools = { ...poolsOf(state), ...(first && { subnetSize: cidrOf(first.subnet).prefix }) };
  const block =
    distantBlock(pools, pools.taken) ??
    (hasConflict(state, network)
      ? freeBlock(pools, [...pools.taken, ...pools.avoided, ...pools.routed])
      : undefined);
  return block && formatCidr(block);
}

/** Services get new virtual IPs, and their tasks are replaced. The leader attaches the nodes afterwards. */
export function moveIngress(
  state: ReadonlyState,
  { id, ifUnused, atMs }: CommandOf<'ingress_move'>,
): Decision {
  if (state.row('network', id) !== undefined || (ifUnused && !shouldMoveIngress(state)))
    return { id, changes: [] };
  const old = ingressOf(state);
  if (old === undefined) throw notFound('network', 'ingress');
  if (!hasConflict(state, old) && !isNearby(state, old))
    throw precondition(
      'the ingress network overlaps no route: to free its subnet for a new site, add it to the label shoal.reserved-subnets of the swarm first',
    );
  const subnet = freeSubnet(state, old);
  if (subnet === undefined)
    throw exhausted(
      'subnet',
      "all subnets of the swarm's address pool overlap routes or networks: remove the ingress network, and create it with --ingress --subnet",
    );
  const network: NetworkObject = {
    ...old,
    id,
    ...newMeta(state, atMs),
    spec: { ...old.spec, ipam: [] },
    // Nodes that are cut off still use the old one.
    vni: lowestFreeVni(INGRESS_VNI, new Set([...state.rows('network')].map(({ vni }) => vni))),
    subnets: allocateSubnets({ ipam: [{ subnet }], ipv6: old.spec.ipv6 }, poolsOf(state)),
  };
  const plan = new AddressPlan(state, atMs);
  const changes = [...deleteNetwork(state, old).changes, change(state, 'network', id, network)];
  for (const service of [...state.rows('service')].sort((a, b) => (a.id < b.id ? -1 : 1))) {
    changes.push(...removeTasks(state, service, old, atMs));
    const others = service.endpoint.virtualIps.filter(({ networkId }) => networkId !== old.id);
    if (others.length === service.endpoint.virtualIps.length) continue;
    const moved = plan.virtual(network).map((address) => ({ networkId: id, address }));
    const endpoint = { ...service.endpoint, virtualIps: [...moved, ...others] };
    changes.push(
      change(state, 'service', service.id, { ...touched(state, service, atMs), endpoint }),
    );
  }
  return { id, changes: [...changes, ...plan.changes()] };
}

/** The slot of a removed task is filled whatever the restart policy says. */
function removeTasks(
  state: ReadonlyState,
  service: ServiceObject,
  network: NetworkObject,
  atMs: number,
): StoreChange[] {
  return [...state.tasksOfService(service.id)]
    .sort()
    .flatMap((id) => state.row('task', id) ?? [])
    .filter(
      ({ status, networks }) =>
        !isTerminal(status.state) && networks.some(({ networkId }) => networkId === network.id),
    )
    .map((task) =>
      change(state, 'task', task.id, { ...touched(state, task, atMs), desiredState: 'remove' }),
    );
}
