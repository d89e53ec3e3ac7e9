/** This file has the store's rules for the labels `shoal.http.*` (ADR 58). */

import {
  adviseOnTakenRoute,
  findPortConflict,
  findProxyPort,
  findSpecFault,
} from '../../../model/https/http-checks.ts';
import {
  findInStack,
  isProxy,
  isProxyTask,
  listClaimedHosts,
  listLabelSecrets,
  readRoutes,
  routeKeyOf,
  taskIdOfRouteKey,
  toRoutedServices,
} from '../../../model/https/http-routes.ts';
import { readLabel } from '../../../model/labels.ts';
import { findRouteNetwork } from '../../../model/route-networks.ts';
import {
  isTerminal,
  NAMESPACE_LABEL,
  type ServiceObject,
  type ServiceSpec,
  taskName,
  usesHostNetwork,
} from '../../../model/service-model.ts';
import { SwarmError } from '../../../model/swarm-error.ts';
import type { Labels } from '../../../model/swarm-model.ts';
import { isUntrusted, listPlacedSites } from '../../../model/untrusted.ts';
import { AddressPlan } from './address-plan.ts';
import { isAssigned } from './decide-task.ts';
import { type CommandOf, change, clusterOf, type Decision } from './decision.ts';
import { ATTACHMENTS_PER_NODE_MAX } from './limits.ts';
import { exhausted, invalid } from './refuse.ts';
import { networksOf } from './service-spec.ts';
import { siteOf } from './sites.ts';
import type { ReadonlyState, StoreChange } from './state.ts';
import { newAttachment } from './task-attachments.ts';

const ROUTES_MAX = 2_048;
/** A node follows the records of at most 500 networks, and its other tasks need some of them. */
const ROUTED_NETWORKS_MAX = 400;

/**
 * A service is checked only if its routes change, so that stored labels never block an update.
 *
 * @throws SwarmError `SWARM_INVALID`, `SWARM_EXHAUSTED`.
 */
export function checkHttp(
  state: ReadonlyState,
  spec: ServiceSpec,
  before: ServiceObject | undefined,
): void {
  checkProxyPorts(state, spec, before);
  if (before !== undefined && describe(before.spec) === describe(spec)) return;
  if (before !== undefined && isProxy(before.spec.labels) !== isProxy(spec.labels))
    throw invalid(
      'label shoal.http.proxy cannot be changed: remove the service, and create it again',
    );
  if (isProxy(spec.labels) && !isOnOverlay(spec))
    throw invalid(
      'label shoal.http.proxy needs a task on an overlay network: publish its ports 80 and 443 in ingress mode, and leave out the network host',
    );
  for (const { label, name } of listSecrets(spec.labels))
    if (findSecret(state, spec.labels, name) === undefined)
      throw invalid(
        `label ${label} names the secret ${name}, which does not exist: create it first${label === 'shoal.http.auth' ? '' : ', or write auto or none'}`,
      );
  if (readLabel('shoal.http.host', spec.labels) === undefined) return;
  const fault = findSpecFault(spec);
  if (fault !== undefined) throw invalid(fault);
  checkOtherRoutes(state, spec, before);
}

/** Returns all that `checkHttp` reads of a spec. */
function describe(spec: ServiceSpec): string {
  const labels = Object.entries(spec.labels).filter(([name]) => name.startsWith('shoal.http.'));
  const { [NAMESPACE_LABEL]: stack } = spec.labels;
  const networkId = findRouteNetwork(networksOf(spec));
  return JSON.stringify([
    labels.sort(),
    stack,
    networkId,
    spec.endpoint?.mode ?? 'vip',
    isProxy(spec.labels) && isOnOverlay(spec),
  ]);
}

function isOnOverlay(spec: ServiceSpec): boolean {
  const networks = networksOf(spec);
  const isPublished = spec.endpoint?.ports?.some(({ publishMode }) => publishMode === 'ingress');
  return (
    !usesHostNetwork({ networks }) &&
    (isPublished === true || findRouteNetwork(networks) !== undefined)
  );
}

function findSecret(state: ReadonlyState, labels: Labels, name: string) {
  return findInStack(name, labels[NAMESPACE_LABEL], (one) => state.secretByName(one));
}

function listSecrets(labels: Labels) {
  return listLabelSecrets(labels).flatMap(([label, names]) =>
    names.map((name) => ({ label, name })),
  );
}

function checkProxyPorts(state: ReadonlyState, spec: ServiceSpec, before?: ServiceObject): void {
  if (!('shoal.http.host' in spec.labels) && findProxyPort(spec) === undefined) return;
  if (readLabel('shoal.http.image', clusterOf(state).spec.labels) === 'none') return;
  const others = [...state.rows('service')].flatMap((one) =>
    one.id === before?.id || one.pendingDelete === true ? [] : one.spec,
  );
  const conflict = findPortConflict(spec, before?.spec, [spec, ...others]);
  if (conflict !== undefined) throw invalid(conflict);
}

function checkOtherRoutes(
  state: ReadonlyState,
  spec: ServiceSpec,
  before: ServiceObject | undefined,
): void {
  const hosts = listClaimedHosts(spec.labels);
  const path = readLabel('shoal.http.path', spec.labels);
  const others = toRoutedServices(state.rows('service'))
    .filter(({ id }) => id !== before?.id)
    .flatMap(readRoutes);
  const [conflict] = others
    .filter((route) => route.path === path && hosts.includes(route.host))
    .map(({ host, serviceName }) => `${host}${path} is already routed to service ${serviceName}`)
    .sort();
  if (conflict !== undefined) throw invalid(`${conflict}: ${adviseOnTakenRoute(siteOf(spec))}`);
  if (others.length + hosts.length > ROUTES_MAX)
    throw exhausted('service', `a swarm has at most ${ROUTES_MAX} routes: use a wildcard name`);
  const networkIds = [findRouteNetwork(networksOf(spec)), ...others.map((one) => one.networkId)];
  if (new Set(networkIds).size > ROUTED_NETWORKS_MAX)
    throw exhausted(
      'service',
      `routes lead to at most ${ROUTED_NETWORKS_MAX} networks: let services share one`,
    );
}

/** Returns whether the service's certificate or accounts are in this secret. */
export function usesInLabels(
  state: ReadonlyState,
  { spec: { labels } }: ServiceObject,
  secretId: string,
): boolean {
  return listSecrets(labels).some(({ name }) => findSecret(state, labels, name) === secretId);
}

/** Attaches each task of a proxy to the networks of the routes, as far as they have addresses, and to no others. */
export function attachProxies(
  state: ReadonlyState,
  { atMs }: Pick<CommandOf<'proxy_attach'>, 'atMs'>,
): Decision {
  const services = [...state.rows('service')];
  const routes = toRoutedServices(services).flatMap(readRoutes);
  const networks = [...new Set(routes.map(({ networkId }) => networkId))]
    .sort()
    .flatMap((id) => state.row('network', id) ?? []);
  const tasks = services
    .flatMap(({ id, spec }) => (isProxy(spec.labels) ? [...state.tasksOfService(id)] : []))
    .sort()
    .flatMap((id) => state.row('task', id) ?? [])
    .filter((task) => isProxyTask(task) && isAssigned(task) && !isTerminal(task.status.state));
  const plan = new AddressPlan(state, atMs);
  const wanted = new Set<string>();
  const added: StoreChange[] = [];
  const counts = new Map<string, number>();
  for (const task of tasks) {
    const { nodeId } = task;
    const node = state.row('node', nodeId ?? '');
    if (nodeId === undefined || node === undefined) continue;
    const allowed = isUntrusted(node)
      ? listPlacedSites(node, services).flatMap((site) => site.routes)
      : undefined;
    for (const network of networks) {
      if (allowed?.every(({ networkId }) => networkId !== network.id)) continue;
      if (task.networks.some(({ networkId }) => networkId === network.id)) continue;
      const key = routeKeyOf(task.id, network.id);
      const count = counts.get(nodeId) ?? state.attachmentsOf(nodeId).size;
      wanted.add(key);
      if (state.attachmentByKey(nodeId, key) !== undefined || count >= ATTACHMENTS_PER_NODE_MAX)
        continue;
      try {
        const request = { key, nodeId, name: taskName(task), aliases: [], atMs };
        const row = newAttachment(state, plan, network, request);
        added.push(change(state, 'attachment', row.id, row));
        counts.set(nodeId, count + 1);
      } catch (error) {
        // The node reports a network on which it has no address.
        if (!(error instanceof SwarmError)) throw error;
      }
    }
  }
  const removed = [...state.rows('attachment')]
    .flatMap(({ id, key }) => (taskIdOfRouteKey(key) === undefined || wanted.has(key) ? [] : id))
    .sort()
    .map((id) => change(state, 'attachment', id, undefined));
  return { id: '', changes: [...removed, ...added, ...plan.changes()] };
}
