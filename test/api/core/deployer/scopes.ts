/** Builders for the checks of a deployer of the stack `shop`. */
import { DeployerScope, type ScopeViolation } from '../../../../src/api/core/deployer/scope.ts';
import { readNetworkSpec } from '../../../../src/api/wire/network-requests.ts';
import type { Rights } from '../../../../src/model/access.ts';
import type { StackRow } from '../../../../src/model/releases.ts';
import {
  NAMESPACE_LABEL,
  type ServiceObject,
  type ServiceSpec,
} from '../../../../src/model/service-model.ts';
import type {
  ClusterObject,
  ClusterSpec,
  Labels,
  ServiceId,
} from '../../../../src/model/swarm-model.ts';
import { CLUSTER_SPEC, serviceObject } from '../../fake-backend.ts';

export const inStack = (stack: string): Labels => ({ [NAMESPACE_LABEL]: stack });

/** An object belongs to the stack before the last underscore of its name, and to none without one. */
export function named(name: string, labels: Labels = {}) {
  const end = name.lastIndexOf('_');
  return { name, labels: { ...(end > 0 && inStack(name.slice(0, end))), ...labels } };
}

export const specOf = (name: string, more: Partial<ServiceSpec> = {}): ServiceSpec => ({
  mode: { kind: 'replicated', replicas: 1 },
  task: { container: { image: 'nginx' } },
  ...more,
  ...named(name, more.labels),
});

export const serviceOf = (spec: ServiceSpec, more: Partial<ServiceObject> = {}) =>
  serviceObject(spec.name as ServiceId, spec, more);

export const blobsOf = (...names: string[]) =>
  names.map((name) => ({ id: `id-${name}`, spec: named(name) }));

export const networksOf = (...names: string[]) =>
  names.map((name) => ({
    id: `id-${name}`,
    spec: readNetworkSpec({ Name: name, Labels: named(name).labels }),
  }));

export const stackRowOf = (name: string, releases: StackRow['releases'] = []): StackRow => ({
  name,
  version: 1,
  releases,
  chars: 0,
});

export const clusterWith = (spec: Partial<ClusterSpec>) =>
  ({ spec: { ...CLUSTER_SPEC, ...spec }, dataPathPort: 4789 }) as ClusterObject;

export const scopeOf = (
  swarm: Partial<DeployerScope['swarm']> = {},
  rights: Partial<Rights> = {},
) =>
  new DeployerScope(
    { role: 'deployer', stacks: ['shop'], grants: [], ...rights },
    {
      cluster: clusterWith({}),
      ...{ nodes: [], networks: [], secrets: [], configs: [] },
      ...{ services: [], stacks: [], credentials: [] },
      isUnderlay: () => false,
      ...swarm,
    },
  );

/** Returns the grants that would allow each violation, or `admin` if none would. */
export const needsOf = (violations: readonly ScopeViolation[]): string[] =>
  violations.map(({ grants }) => (grants.length === 0 ? 'admin' : grants.join(' or ')));
