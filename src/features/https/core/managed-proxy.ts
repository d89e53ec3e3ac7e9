/** This file decides when the leader creates, changes or removes the service `shoal-http` (ADR 58). */

import {
  type CommandBody,
  clusterOf,
  decide,
  type ReadonlyState,
} from '../../../control/store/index.ts';
import { hasRuntime } from '../../../model/host-image.ts';
import {
  isManagedProxy,
  isProxy,
  MANAGED_PROXY_NAME,
  PROXY_PORTS,
  readRoutes,
  toRoutedServices,
} from '../../../model/https/http-routes.ts';
import { readLabel } from '../../../model/labels.ts';
import type { ServiceObject, ServiceSpec } from '../../../model/service-model.ts';
import { SwarmError } from '../../../model/swarm-error.ts';
import type { ServiceId } from '../../../model/swarm-model.ts';

const DEFAULT_IMAGE = 'caddy:2.11';

export interface ProxyPlan {
  readonly command?: CommandBody;
  /** Routes need a proxy, and this keeps the leader from creating or changing it. */
  readonly obstacle?: string;
}

export const listStoredProxies = (state: ReadonlyState) =>
  [...state.rows('service')].filter(
    ({ spec, pendingDelete }) => !pendingDelete && isProxy(spec.labels),
  );

export const listServiceTasks = (state: ReadonlyState, { id }: ServiceObject) =>
  [...state.tasksOfService(id)].flatMap((taskId) => state.row('task', taskId) ?? []);

export function findManagedProxy(state: ReadonlyState): ServiceObject | undefined {
  return listStoredProxies(state).find(({ spec }) => isManagedProxy(spec.labels));
}

/** @param id A new service gets this id. */
export function planProxy(state: ReadonlyState, id: ServiceId): ProxyPlan {
  const hasRoutes = toRoutedServices(state.rows('service')).some((one) => readRoutes(one).length);
  const managed = findManagedProxy(state);
  if (managed === undefined && (!hasRoutes || listStoredProxies(state).length > 0)) return {};
  const setting = readLabel('shoal.http.image', clusterOf(state).spec.labels) ?? 'default';
  if (setting === 'none')
    return managed === undefined
      ? { obstacle: 'the swarm has the label shoal.http.image=none' }
      : { command: { kind: 'service_remove', id: managed.id } };
  // The service is the user's to change, until the swarm's label changes.
  if (managed?.spec.labels['shoal.http.made-with'] === setting) return {};
  const spec = withImage(managed?.spec ?? SPEC, setting, chooseImage(state, setting));
  const command: CommandBody =
    managed === undefined
      ? { kind: 'service_create', id, spec }
      : {
          kind: 'service_update',
          id: managed.id,
          version: managed.version,
          spec,
          authFrom: 'spec',
        };
  try {
    decide(state, { ...command, atMs: 0 });
    return { command };
  } catch (error) {
    if (!(error instanceof SwarmError)) throw error;
    return { obstacle: error.message };
  }
}

function chooseImage(state: ReadonlyState, setting: string): string {
  if (setting !== 'default') return setting;
  const hasEngine = [...state.rows('node')].some((node) => hasRuntime(node, 'engine'));
  return hasEngine ? DEFAULT_IMAGE : 'host';
}

function withImage(spec: ServiceSpec, setting: string, image: string): ServiceSpec {
  return {
    ...spec,
    labels: { ...spec.labels, 'shoal.http.made-with': setting },
    task: { ...spec.task, container: { ...spec.task.container, image } },
  };
}

const SPEC: ServiceSpec = {
  name: MANAGED_PROXY_NAME,
  labels: {
    'shoal.http.proxy': 'true',
    // The proxy is on the networks of all routes, whose tasks must not reach each other through it.
    'shoal.accept': 'none',
    'shoal.locality': 'prefer-local',
  },
  mode: { kind: 'global' },
  task: {
    container: {
      image: DEFAULT_IMAGE,
      user: '65534:65534',
      capabilityDrop: ['ALL'],
      // The official image gives its program this capability, and the kernel would refuse to execute it without.
      capabilityAdd: ['CAP_NET_BIND_SERVICE'],
      sysctls: { 'net.ipv4.ip_unprivileged_port_start': '0' },
    },
    restart: { condition: 'any', delayMs: 1_000 },
  },
  update: { parallelism: 1, order: 'start-first', failureAction: 'pause' },
  rollback: { parallelism: 1, order: 'start-first', failureAction: 'pause' },
  endpoint: {
    mode: 'vip',
    ports: Object.values(PROXY_PORTS).map((port) => ({
      protocol: 'tcp',
      targetPort: port,
      publishedPort: port,
      publishMode: 'ingress',
    })),
  },
};
