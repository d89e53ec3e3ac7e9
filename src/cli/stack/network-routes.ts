/** Plans the changes to routes, which are the only setting of an existing network that a deployment can change. */
import { labelCaveats } from '../../model/label-problems.ts';
import { readLabel } from '../../model/labels.ts';
import { describeServiceConflict, findRouteConflict } from '../../model/network-route-conflicts.ts';
import { formatRoute } from '../../model/network-route-syntax.ts';
import { ROUTES_LABEL } from '../../model/network-routes.ts';
import { listNetworks } from '../../model/service-model.ts';
import type { Labels } from '../../model/swarm-model.ts';
import type { NetworkJson } from '../client/docker-json.ts';
import type { Stack, StackNetwork } from '../compose/convert.ts';
import { specError } from '../error.ts';
import type { PlannedServices } from './step.ts';

export interface RouteUpdate extends Pick<StackNetwork, 'name' | 'where'> {
  readonly id: string;
  /** All routes that the network is to have. */
  readonly routes: readonly string[];
  readonly added: readonly string[];
  readonly removed: readonly string[];
}

/** Returns `undefined` if the file does not set the label. */
export const declaredRoutesOf = ({ external, body }: StackNetwork) =>
  external ? undefined : readLabel(ROUTES_LABEL, (body['Labels'] ?? {}) as Labels);

/**
 * A file without the label leaves a network's routes alone. An admin may have added them, and without them their traffic
 * would leave through each task's own node.
 */
export function planRoutes(stack: Stack, present: readonly NetworkJson[]) {
  const byName = new Map(present.map((one) => [one.Name, one]));
  const updates: RouteUpdate[] = [];
  const warnings: string[] = [];
  for (const network of stack.networks) {
    const { name, where, external } = network;
    const stored = byName.get(name);
    if (external || stored === undefined) continue;
    const current = readLabel(ROUTES_LABEL, stored.Labels ?? {})?.map(formatRoute) ?? [];
    const routes = declaredRoutesOf(network)?.map(formatRoute);
    if (routes === undefined) {
      if (current.length > 0)
        warnings.push(
          `${where}: network ${name} keeps routes that the file does not declare: set the label ${ROUTES_LABEL} to '${current.join(', ')}', or to '' to remove them`,
        );
      continue;
    }
    // The managers get these routes in canonical form, so they cannot warn.
    for (const caveat of labelCaveats(network.body['Labels'] as Labels))
      warnings.push(`${where}: ${caveat}`);
    const added = routes.filter((route) => !current.includes(route));
    const removed = current.filter((route) => !routes.includes(route));
    if (added.length + removed.length > 0)
      updates.push({ id: stored.Id, name, where, routes, added, removed });
  }
  // A prefix that moves between two networks of a service must leave the old one first.
  updates.sort((a, b) => b.removed.length - b.added.length - (a.removed.length - a.added.length));
  return { updates, warnings };
}

export const listRouteChanges = ({ added, removed }: RouteUpdate) =>
  [...removed.map((one) => `remove ${one}`), ...added.map((one) => `add ${one}`)].join('; ');

export const describeRouteUpdate = (update: RouteUpdate) =>
  `Updating routes of network ${update.name} (${listRouteChanges(update)})`;

/** Finds the conflicts within the file before anything changes. The managers check the others. */
export function checkDeclaredRoutes(stack: Stack, services: PlannedServices['services']): void {
  const byName = new Map(
    stack.networks.map((one) => [
      one.name,
      { spec: { name: one.name }, subnets: [], routes: declaredRoutesOf(one) ?? [] },
    ]),
  );
  for (const { name, where, parsed } of services) {
    if (readLabel('shoal.http.proxy', parsed.labels)) continue;
    const networks = listNetworks(parsed).flatMap(({ target }) => byName.get(target) ?? []);
    const conflict = findRouteConflict(networks);
    if (conflict !== undefined)
      throw specError(`${where}.networks`, describeServiceConflict(name, conflict));
  }
}

/** A deployer may not remove a network with routes, so `stack rm` removes everything else first. */
export function routedLast(networks: readonly NetworkJson[]): NetworkJson[] {
  const rank = (network: NetworkJson) => (network.Labels?.[ROUTES_LABEL] ? 1 : 0);
  return networks.toSorted((a, b) => rank(a) - rank(b));
}
