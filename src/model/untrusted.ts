/** What the node label `shoal.untrusted` means (ADR 100). */
import {
  type ConstrainedNode,
  type Constraint,
  labelOf,
  parsePlacement,
  satisfies,
} from './constraint.ts';
import {
  deriveSites,
  type HttpSite,
  isManagedProxy,
  toRoutedServices,
} from './https/http-routes.ts';
import { readLabel } from './labels.ts';
import { listNetworks, type ServiceObject, type ServiceSpec } from './service-model.ts';
import type { Labels, NetworkObject, NodeObject } from './swarm-model.ts';

export const UNTRUSTED_MARK = { 'shoal.untrusted': 'true' } as const;

type Node = Omit<NodeObject, 'manager'>;

export const hasUntrustedMark = (labels: Labels = {}) =>
  'shoal.untrusted' in labels && readLabel('shoal.untrusted', labels) === true;

export const isUntrusted = (node: Pick<NodeObject, 'spec'> | undefined) =>
  node?.spec.role === 'worker' && hasUntrustedMark(node.spec.labels);

/** A node chooses its own engine labels, address and platform, so those cannot select it. */
function selects(node: ConstrainedNode, { key, isEqual }: Constraint): boolean {
  const name = key.toLowerCase();
  if (!isEqual) return false;
  // Without `needsLabels`, a pattern also matches a missing label.
  if (name.startsWith('node.labels.')) return Boolean(labelOf(node, key)?.value);
  return ['node', 'node.id', 'node.hostname'].includes(name);
}

/** Returns whether the node satisfies all hard constraints, and one of them selects it by id, hostname or node label. */
export function isPlacedOn(node: ConstrainedNode, { placement }: ServiceSpec['task']): boolean {
  const constraints = parsePlacement(placement);
  if (typeof constraints === 'string') return false;
  const hard = constraints.filter(({ isSoft }) => !isSoft);
  return hard.some((one) => selects(node, one)) && hard.every((one) => satisfies(node, one));
}

/** Shoal's own proxy needs no constraint, because it gets only the node's sites. */
export function isTrustedWith(
  node: Node,
  task: ServiceSpec['task'],
  serviceLabels: Labels = {},
): boolean {
  return !isUntrusted(node) || isManagedProxy(serviceLabels) || isPlacedOn(node, task);
}

/** A key is valid for all paths of its name, so every service that shares the name must be placed on the node. */
export function listPlacedSites(node: Node, services: Iterable<ServiceObject>): HttpSite[] {
  const routed = [...services].filter(({ spec }) => 'shoal.http.host' in spec.labels);
  const placed = new Set(routed.flatMap(({ id, spec }) => (isPlacedOn(node, spec.task) ? id : [])));
  if (placed.size === 0) return [];
  return deriveSites(toRoutedServices(routed)).filter(({ routes }) =>
    routes.every(({ serviceId }) => placed.has(serviceId)),
  );
}

/** Returns whether the node may join an attachable network on its own request. A benchmark's network has no user data. */
export function mayAttach(
  node: Node,
  network: NetworkObject,
  services: Iterable<ServiceObject>,
): boolean {
  if (!isUntrusted(node) || 'shoal.bench' in network.spec.labels) return true;
  return [...services].some(
    ({ spec, pendingDelete }) =>
      !pendingDelete &&
      listNetworks(spec).some(({ target }) => target === network.id) &&
      isPlacedOn(node, spec.task),
  );
}
