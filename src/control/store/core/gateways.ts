/** Selects the gateway nodes of each route, and gives each of them one attachment to the route's network. */
import { compareText } from '../../../base/collections.ts';
import { errorCode } from '../../../base/error.ts';
import {
  GATEWAYS_PER_ROUTE_MAX,
  gatewayKeyOf,
  type NetworkRoute,
  selectNodes,
} from '../../../model/network-routes.ts';
import type { NetworkObject, NodeId, NodeObject } from '../../../model/swarm-model.ts';
import { AddressPlan } from './address-plan.ts';
import { change, type Decision, touched } from './decision.ts';
import { ATTACHMENTS_PER_NODE_MAX } from './limits.ts';
import type { ReadonlyState, StoreChange } from './state.ts';
import { newAttachment } from './task-attachments.ts';

/** Keeps the name of the attachment within the limit of assignments. */
const HOSTNAME_CHARS_MAX = 255;

/** Returns the nodes that have not left, in the same order on every manager. */
export function listMembers(state: ReadonlyState): NodeObject[] {
  return [...state.rows('node')]
    .filter((node) => !node.hasLeft)
    .sort(
      (a, b) =>
        compareText(a.description.hostname, b.description.hostname) || compareText(a.id, b.id),
    );
}

export function withGateways(route: NetworkRoute, members: readonly NodeObject[]) {
  const preferences = new Map<NodeId, number>();
  for (const [index, selector] of route.via.entries())
    for (const { id } of selectNodes(selector, members)) {
      if (preferences.has(id) || preferences.size === GATEWAYS_PER_ROUTE_MAX) continue;
      preferences.set(id, index);
    }
  return { ...route, gateways: [...preferences.keys()], preferences: [...preferences.values()] };
}

const gatewayIdsOf = (network: NetworkObject | undefined) =>
  new Set(network?.routes?.flatMap(({ gateways }) => gateways));

/**
 * Returns the changes that store a network's new row, and attach and detach gateways to match it. If the network has no free
 * address, a gateway stays unattached until a later `gateway_attach`.
 */
export function putRoutedNetwork(
  state: ReadonlyState,
  network: NetworkObject,
  atMs: number,
): StoreChange[] {
  const stored = state.row('network', network.id);
  const changes = stored === network ? [] : [change(state, 'network', network.id, network)];
  const key = gatewayKeyOf(network.id);
  const wanted = gatewayIdsOf(network);
  for (const nodeId of gatewayIdsOf(stored)) {
    const id = state.attachmentByKey(nodeId, key);
    if (id !== undefined && !wanted.has(nodeId))
      changes.push(change(state, 'attachment', id, undefined));
  }
  const plan = new AddressPlan(state, atMs);
  const added: StoreChange[] = [];
  for (const { id: nodeId, description } of state.pick('node', wanted)) {
    if (state.attachmentByKey(nodeId, key) !== undefined) continue;
    if (state.attachmentsOf(nodeId).size >= ATTACHMENTS_PER_NODE_MAX) continue;
    const name = description.hostname.slice(0, HOSTNAME_CHARS_MAX);
    try {
      const row = newAttachment(state, plan, network, { key, nodeId, name, aliases: [], atMs });
      added.push(change(state, 'attachment', row.id, row));
    } catch (error) {
      if (errorCode(error) !== 'SWARM_EXHAUSTED') throw error;
      break;
    }
  }
  // A failed allocation may have moved a cursor. Storing only that would make the leader propose the command forever.
  return added.length === 0 ? changes : [...changes, ...added, ...plan.changes()];
}

/** Brings all gateways up to date after nodes have joined, left or changed their labels. */
export function attachGateways(
  state: ReadonlyState,
  { atMs }: { readonly atMs: number },
): Decision {
  const networks = [...state.rows('network')]
    .filter(({ routes }) => routes !== undefined)
    .sort((a, b) => compareText(a.id, b.id));
  const members = networks.length === 0 ? [] : listMembers(state);
  const changes = networks.flatMap((network) => {
    const routes = (network.routes ?? []).map((route) => withGateways(route, members));
    const isSame = JSON.stringify(routes) === JSON.stringify(network.routes);
    const row = isSame ? network : { ...touched(state, network, atMs), routes };
    return putRoutedNetwork(state, row, atMs);
  });
  return { id: '', changes };
}
