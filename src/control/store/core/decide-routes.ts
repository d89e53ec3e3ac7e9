import { formatRoute, parseRoutePrefix, parseRoutes } from '../../../model/network-route-syntax.ts';
import { type NetworkRoute, ROUTES_LABEL, readRoutes } from '../../../model/network-routes.ts';
import type { NetworkObject } from '../../../model/swarm-model.ts';
import { type CommandOf, type Decision, existing, touched } from './decision.ts';
import { listMembers, putRoutedNetwork, withGateways } from './gateways.ts';
import { checkSpecSize } from './limits.ts';
import { invalid } from './refuse.ts';
import { checkRoutes } from './route-checks.ts';
import type { ReadonlyState } from './state.ts';

/** @throws SwarmError `SWARM_INVALID`. */
export function requireRoutes(text: string): readonly NetworkRoute[] {
  const parsed = parseRoutes(text);
  if ('error' in parsed) throw invalid(parsed.error);
  return parsed.routes;
}

/** Stores a new or changed network with exactly these routes. */
export function setRoutes(
  state: ReadonlyState,
  { routes: _, ...rest }: NetworkObject,
  declared: readonly NetworkRoute[],
  atMs: number,
): Decision {
  const members = listMembers(state);
  const routes = declared.map((route) => withGateways(route, members));
  const network = { ...rest, ...(routes.length > 0 && { routes }) };
  checkRoutes(state, network, members);
  return { id: network.id, changes: putRoutedNetwork(state, network, atMs) };
}

/** Also rewrites the label, so that `network inspect` shows the routes that are in effect. */
export function updateRoutes(
  state: ReadonlyState,
  { id, add, remove, replace, atMs }: CommandOf<'network_routes'>,
): Decision {
  const network = existing(state, 'network', id);
  const current = readRoutes(network);
  const byPrefix = new Map((replace ? [] : current).map((route) => [route.prefix, route]));
  for (const text of remove) {
    const parsed = parseRoutePrefix(text.trim());
    if ('error' in parsed) throw invalid(parsed.error);
    if (!current.some(({ prefix }) => prefix === parsed.prefix))
      throw invalid(
        `network ${network.spec.name} has no route to ${parsed.prefix}: see its label ${ROUTES_LABEL} in 'shoal network inspect ${network.spec.name}'`,
      );
    byPrefix.delete(parsed.prefix);
  }
  for (const route of requireRoutes(add.join())) byPrefix.set(route.prefix, route);
  const text = Array.from(byPrefix.values(), formatRoute).join(', ');
  const { [ROUTES_LABEL]: label = '', ...labels } = network.spec.labels;
  if (text === label && text === current.map(formatRoute).join(', ')) return { id, changes: [] };
  const spec = { ...network.spec, labels: { ...labels, ...(text && { [ROUTES_LABEL]: text }) } };
  checkSpecSize(spec, 'the routes of the network are too large: use fewer or shorter gateways');
  return setRoutes(state, { ...touched(state, network, atMs), spec }, requireRoutes(text), atMs);
}
