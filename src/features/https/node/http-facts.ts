import type { SwarmView } from '../../../agent/swarm/swarm-view.ts';
import { newId } from '../../../base/io/ids.ts';
import { LISTED_MAX, type NodeReport } from '../../../health/problems/index.ts';
import { ListenWatch } from '../../../health/problems/node/listen-watch.ts';
import {
  type HttpRoute,
  isProxy,
  listRoutedPorts,
  readRoutes,
  toRoutedServices,
} from '../../../model/https/http-routes.ts';
import type { ServiceId } from '../../../model/swarm-model.ts';
import { isUntrusted, listPlacedSites } from '../../../model/untrusted.ts';
import { evaluatePolicy, readPolicy } from '../../policy/index.ts';
import { formatRange } from '../core/address-patterns.ts';
import { createHttpProblem, type HttpFacts, type RouteFacts } from '../core/http-rules.ts';
import { listIdleHolders } from '../core/key-spread.ts';
import { planProxy } from '../core/managed-proxy.ts';
import { digestPartOf, digestSites, listServedSites } from '../core/served-sites.ts';
import { listOwnSites, listProxyCertificates, readAccounts } from '../manager/own-certificates.ts';
import { findWideKeys } from '../manager/wide-keys.ts';
import { HttpsManager } from '../manager.ts';
import type { NodeProxies } from './node-proxies.ts';

const routedTasks = new WeakMap<NodeProxies, ListenWatch>();

/** Reports this node's tasks of the HTTP proxy, and its tasks that do not listen on the port of their routes. */
export function reportHttp(
  proxies: NodeProxies,
  swarm: SwarmView<'attachments' | 'tasks'>,
): Pick<NodeReport, 'deafRoutes' | 'httpProxies'> {
  const listPorts: ConstructorParameters<typeof ListenWatch>[0] = ({ service }) => {
    const { labels = {} } = swarm.assignments.services.find(({ id }) => id === service?.id) ?? {};
    return listRoutedPorts(labels).map(({ port, otherPorts = [] }) => [port, ...otherPorts]);
  };
  const watch = routedTasks.getOrInsertComputed(
    proxies,
    () => new ListenWatch(listPorts, { isProbed: true }),
  );
  const deafRoutes = watch.find(swarm, new Set());
  return { ...(deafRoutes.length > 0 && { deafRoutes }), ...reportProxies(proxies, swarm) };
}

function reportProxies(proxies: NodeProxies, { assignments, tasks }: SwarmView<'tasks'>) {
  const nameOf = (id: string) => assignments.networks.find((one) => one.id === id)?.spec.name ?? id;
  const all = proxies.statuses().flatMap(({ taskId, status, unsettledMs }) => {
    const task = assignments.tasks.find(({ id }) => id === taskId);
    const own = task && tasks?.worker.status(task.id);
    if (task?.desiredState !== 'running' || own?.state !== 'running') return [];
    return {
      service: task.serviceName,
      digest: status.digest,
      failure: status.failure,
      missingNetworks: status.missingNetworkIds.slice(0, LISTED_MAX).map(nameOf),
      since: { ageMs: Math.max(0, Math.min(unsettledMs, Date.now() - own.atMs)) },
    };
  });
  return all.length === 0 ? {} : { httpProxies: all.slice(0, LISTED_MAX) };
}

export function gatherCertificates({ manager }: SwarmView) {
  const own = manager?.feature(HttpsManager).certificates;
  return { certificates: own?.list(), deactivations: own?.pendingDeactivations() };
}

/** Returns `undefined` on a worker, and in a swarm without routes. */
export function gatherHttp({ manager, assignments }: SwarmView): HttpFacts | undefined {
  if (manager === undefined) return undefined;
  const { services, cluster } = assignments;
  // The assignments may be a moment behind the store.
  const routed = toRoutedServices(manager.services());
  if (routed.length === 0) return undefined;
  const { state, listNatPeers } = manager.feature(HttpsManager);
  const chains = listProxyCertificates(state).map(
    ({ keyPem: _, ...row }) => [row.id, row] as const,
  );
  const sites = listServedSites(routed, new Map(chains));
  const faults = new Map(listOwnSites(state).map((one) => [one.host, 'fault' in one && one.fault]));
  const labelsOf = new Map([...services, ...routed].map(({ name, labels }) => [name, labels]));
  const proxies = services.filter(({ labels }) => isProxy(labels)).map(({ name }) => name);
  const findDenied = ({ serviceName, networkId, port }: HttpRoute) => {
    const policy = readPolicy({
      service: labelsOf.get(serviceName),
      network: manager.network(networkId)?.spec.labels ?? {},
      swarm: cluster.policyLabels ?? {},
    });
    return proxies.find((name) => {
      const attempt = { source: { kind: 'service', name }, protocol: 'tcp', port } as const;
      return evaluatePolicy(policy, attempt, (one) => labelsOf.get(one)).verdict === 'denied';
    });
  };
  const byHost = new Map(sites.map((site) => [site.host, site]));
  const routes = routed.flatMap(readRoutes).map((route): RouteFacts => {
    const { host, path, serviceName: service, port } = route;
    const site = byHost.get(host);
    const source = site?.owner.certificate;
    const holder = site?.routes.find((one) => one.path === path)?.serviceName;
    const [proxy, error] = [findDenied(route), faults.get(host)];
    const fields = { host, path, service, port };
    const above = site?.routes.filter(
      (one) => one.path === '/' || `${path}/`.startsWith(`${one.path}/`),
    );
    const { auth, stack, path: authPath = '' } = above?.find((one) => one.auth) ?? {};
    const ofAccounts =
      auth && !site?.accounts.get(authPath) && readAccounts(state, auth, stack).fault;
    const fault = [
      ofAccounts && createHttpProblem('route_unserved/accounts', { host, auth, error: ofAccounts }),
      holder !== service && createHttpProblem('route_unserved/taken', { ...fields, holder }),
      error && createHttpProblem('route_unserved/certificate', { ...fields, error }),
      proxy && createHttpProblem('route_unserved/denied', { ...fields, proxy }),
    ].find((one) => typeof one === 'object');
    return {
      ...fields,
      protocol: route.protocol,
      redirectTo: route.redirectTo,
      trustedProxies: route.trustedProxies?.map(formatRange),
      allowFrom: above?.find((one) => one.allowFrom)?.allowFrom?.map(formatRange),
      auth,
      fault,
      certificate: typeof source === 'string' ? source : 'own',
      hasCertificate: site?.certificate !== undefined,
      digestPart: digestPartOf(host),
    };
  });
  routes.sort((a, b) => `${a.host}${a.path}`.localeCompare(`${b.host}${b.path}`, 'en'));
  const { obstacle } = planProxy(state, newId<ServiceId>());
  const limited = new Map(
    [...state.rows('node')].filter(isUntrusted).map((node) => {
      const hosts = new Set(listPlacedSites(node, manager.services()).map(({ host }) => host));
      return [node.id, { hosts, digest: digestSites(sites.filter(({ host }) => hosts.has(host))) }];
    }),
  );
  const natHolders = listIdleHolders(
    state,
    sites.filter(({ certificate }) => certificate),
    listNatPeers(),
  );
  const wideKeys = findWideKeys(state, [...byHost.keys()], limited);
  return { routes, digest: digestSites(sites), obstacle, limited, natHolders, wideKeys };
}
