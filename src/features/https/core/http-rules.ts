/** These rules evaluate whether host names are served. Only managers have their facts. */

import { groupBy } from '../../../base/collections.ts';
import type { Facts, NodeFacts, ServiceFacts } from '../../../health/problems/core/facts.ts';
import {
  findAddressless,
  hasListener,
  keyOfPort,
  limitToUpdate,
} from '../../../health/problems/core/port-rules.ts';
import { conditionsOf, exactly, type Rules, sinceAge } from '../../../health/problems/core/rule.ts';
import { joinAdvice } from '../../../health/problems/core/service-advice.ts';
import { listNodes, listWords } from '../../../health/problems/core/words.ts';
import { isProxy, MANAGED_PROXY_NAME } from '../../../model/https/http-routes.ts';
import { readLabel } from '../../../model/labels.ts';
import type { DetectedProblem } from '../../../model/problem-codes.ts';
import { defineProblems } from '../../../model/problem-texts.ts';
import { namePort } from '../../../model/sites.ts';
import { isSteady } from '../../../model/task-predicates.ts';
import type { RouteStatus } from '../wire/route-status.ts';

declare module '../../../health/problems/core/facts.ts' {
  interface Facts {
    /** Only a manager has these facts, and only in a swarm with routes. */
    readonly http?: HttpFacts | undefined;
  }
}

export interface HttpFacts {
  readonly routes: readonly RouteFacts[];
  /** A proxy with the present routes and certificates reports this digest. */
  readonly digest: readonly string[];
  /** The names and the digest of each untrusted node's proxy. */
  readonly limited?: ReadonlyMap<
    string,
    { readonly hosts: ReadonlySet<string>; readonly digest: readonly string[] }
  >;
  /** The nodes behind NAT that have the key of a hostname, but none of its tasks. */
  readonly natHolders?: readonly string[];
  /** Each of these untrusted nodes has the key of `host`, which is also valid for the served name `other`. */
  readonly wideKeys?: readonly {
    readonly nodeId: string;
    readonly host: string;
    readonly other: string;
  }[];
  /** What keeps the leader from creating the proxy. */
  readonly obstacle: string | undefined;
}

export interface RouteFacts extends Omit<RouteStatus, 'scheme' | 'state' | 'reason' | 'isFinal'> {
  readonly hasCertificate: boolean;
  /** The part of a digest with this index covers the name. */
  readonly digestPart: number;
  /** The labels alone show that the route cannot work. */
  readonly fault?: DetectedProblem | undefined;
}

const DURATION_MS_MIN = { proxy: 10_000, otherPorts: 10_000, noPort: 30_000, check: 20_000 };

const WITHOUT_ISSUER = 'set shoal.http.certificate to your own secrets, or to none for plain HTTP';

type Proxy = { service: string; nodes: readonly NodeFacts[] };
type Route = Pick<RouteFacts, 'host' | 'path' | 'service' | 'port'>;
type OfService = { serviceId: string | undefined };

const proxyOn = ({ service, nodes }: Proxy) => `the HTTP proxy ${service} on ${listNodes(nodes)}`;
const detail = (error: string | undefined) => (error ? `: ${error}` : '');

/** `shoal https ls` shows the texts of the single cases, and the list of problems wraps them in the case `listed`. */
export const createHttpProblem = defineProblems({
  'http_proxy_missing/listed': ({
    cause,
    proxies,
  }: {
    cause: DetectedProblem;
    proxies: ServiceFacts[];
  }) => ({
    text: `no host name is served: ${cause.text}`,
    remedy: cause.remedy,
    causes: ['quorum', ...conditionsOf('service', proxies)],
  }),
  'http_proxy_missing/absent': (f: { error: string | undefined }) => ({
    text: `Shoal ${f.error === undefined ? 'is creating' : 'does not create'} the HTTP proxy${detail(f.error)}`,
    remedy:
      'fix that cause, or run Caddy as a service of your own with the label shoal.http.proxy=true',
  }),
  'http_proxy_missing/no_task'(f: { name: string; error: string | undefined; hasRun: boolean }) {
    const workaround =
      f.name === MANAGED_PROXY_NAME && !f.hasRun
        ? "if the nodes cannot run the proxy's image, choose another one with 'shoal swarm update --label-add shoal.http.image=IMAGE'"
        : undefined;
    return {
      text: `no task of the HTTP proxy ${f.name} runs${detail(f.error)}`,
      remedy: joinAdvice(`see 'shoal service ps --no-trunc ${f.name}'`, workaround),
      workaround,
    };
  },
  'http_proxy_unconfigured/refused': (f: Proxy & { error: string | undefined }) => ({
    text: `${proxyOn(f)} rejects its configuration${detail(f.error)}`,
    remedy: `it keeps its previous configuration: use Caddy 2.6.2 or later, and see 'shoal service logs ${f.service}'`,
    causes: ['quorum', ...conditionsOf('node', f.nodes)],
  }),
  'http_proxy_unconfigured/silent': (f: Proxy) => ({
    text: `${proxyOn(f)} does not answer at its admin socket`,
    remedy:
      "give the service no command, or one that ends with 'run --config /run/shoal/http/config/caddy.json'",
    causes: ['quorum', ...conditionsOf('node', f.nodes)],
  }),
  'http_proxy_unconfigured/detached': (f: Proxy & { networks: readonly string[] }) => ({
    text: `${proxyOn(f)} is not attached to network ${listWords(f.networks)}`,
    remedy: `each of its tasks needs an address there: give the network a larger subnet, or keep ${f.service} on fewer nodes with a constraint`,
    causes: ['quorum', ...conditionsOf('node', f.nodes)],
  }),
  'route_unserved/listed': (
    f: OfService & { name: string; cause: DetectedProblem; isPrivate: boolean },
  ) => ({
    object: { kind: 'service', name: f.name },
    text: `the HTTP proxy cannot serve ${f.name}${f.isPrivate ? '' : `: ${f.cause.text}`}`,
    remedy: f.cause.remedy,
    explains: [`clients ${f.serviceId}`],
  }),
  key_behind_nat: (f: { nodes: readonly NodeFacts[] }) => ({
    text: `the HTTP proxy on ${listNodes(f.nodes)}, behind NAT, has the TLS keys of hostnames that have no task there`,
    remedy:
      "if a node could be stolen, run 'shoal node update --label-add shoal.untrusted=true NODE'; the value false dismisses this note",
  }),
  key_shared: (f: { nodes: readonly NodeFacts[]; host: string; other: string }) => ({
    text: `the HTTP proxy on ${listNodes(f.nodes)}, which may be stolen, has TLS keys that are valid for other hostnames, as that of ${f.host} is for ${f.other}`,
    remedy: `give ${f.host} a certificate for its own name only, and then replace the shared key`,
  }),
  'route_unserved/untrusted': (f: Route) => ({
    text: `the proxy runs only on untrusted nodes, on which ${f.host} is not placed`,
    remedy:
      'let the proxy run on a trusted node, or place all services of that name on one of its nodes',
  }),
  'route_unserved/taken': (f: Route & { holder: string | undefined }) => ({
    text: `${f.host}${f.path} is already routed to ${f.holder}`,
    remedy: 'give one of the two services another host name or path',
  }),
  'route_unserved/certificate': (f: Route & { error: string }) => ({
    text: `the certificate of ${f.host} is not usable (${f.error})`,
    remedy: 'name other secrets in the label shoal.http.certificate',
  }),
  'route_unserved/accounts': (f: { host: string; auth: string; error: string }) => ({
    text: `${f.host} rejects all requests, because its basic auth secret ${f.auth} is not usable (${f.error})`,
    remedy: 'name a secret with an htpasswd file in the label shoal.http.auth',
  }),
  'route_unserved/denied': (f: Route & { proxy: string }) => ({
    text: `its network policy denies ${f.proxy}`,
    remedy: `add service:${f.proxy}:${f.port} to the label shoal.accept of ${f.service}`,
  }),
  'route_unserved/other_ports': (f: Route & { listensOn: readonly number[] }) => ({
    text: `requests go to port ${f.port}, and its tasks listen on ${listWords(f.listensOn)}`,
    remedy: `run 'shoal service update --label-add shoal.http.port=${Math.min(...f.listensOn)} ${f.service}', and add the label to the stack file`,
  }),
  'route_unserved/named_port': (f: Route & { listensOn: readonly number[] }) => ({
    text: `requests for ${f.host} go to port ${f.port}, and its tasks listen on ${listWords(f.listensOn)}`,
    remedy: `correct the label shoal.http.port-by-name of ${f.service}`,
  }),
  'route_unserved/no_port': (f: Route & OfService & { onLoopback: readonly number[] }) => ({
    text: `requests go to port ${f.port}, and its tasks listen ${f.onLoopback.length > 0 ? 'only on the loopback address' : 'on no TCP port'}`,
    remedy: `make the program listen on 0.0.0.0:${f.port}`,
    // A task without any listener may be migrating its data, and then its own problem has the remedy.
    causes: f.onLoopback.length === 0 ? [`overdue ${f.serviceId}`] : [],
  }),
});

const listProxies = ({ services }: Facts) => services.filter(({ labels }) => isProxy(labels));

/** Returns what keeps all names from being served. */
function findProxyFault(facts: Facts, { obstacle }: HttpFacts, quote = (error: string) => error) {
  const proxies = listProxies(facts);
  const [first] = proxies;
  if (proxies.some(({ tasks }) => tasks.some(isSteady))) return undefined;
  const newest = first?.tasks
    .filter((task) => first.isCurrent(task) && task.status.error)
    .sort((a, b) => b.createdAtMs - a.createdAtMs)[0];
  const cause = first ? newest?.status.error : obstacle;
  const error = cause && quote(cause);
  const hasRun = first?.tasks.some((task) => first.isCurrent(task) && task.runningAtMs) === true;
  const problem = first
    ? createHttpProblem('http_proxy_missing/no_task', { name: first.name, error, hasRun })
    : createHttpProblem('http_proxy_missing/absent', { error });
  return { ...problem, durationMsMin: error === undefined ? DURATION_MS_MIN.proxy : 0 };
}

/** Returns the faults of running proxies. Equal ones of several nodes are one problem. */
function findUnconfigured(facts: Facts, isPublic: boolean): DetectedProblem[] {
  const all = facts.nodes.flatMap((node) =>
    (node.report?.httpProxies ?? []).flatMap(({ service, failure, missingNetworks, since }) => {
      if (failure === undefined && missingNetworks.length === 0) return [];
      const error = failure?.kind === 'refused' && !isPublic ? failure.error : undefined;
      const kind = failure ? (failure.kind === 'refused' ? 'refused' : 'silent') : 'detached';
      return {
        node,
        service,
        since,
        kind,
        error,
        networks: failure ? [] : missingNetworks,
      } as const;
    }),
  );
  const groups = groupBy(all, (one) =>
    [one.service, one.kind, one.error, listWords(one.networks)].join(),
  );
  return Array.from(groups.values(), (group) => {
    const [first] = group;
    const nodes = group.map(({ node }) => node);
    return {
      ...createHttpProblem(`http_proxy_unconfigured/${first.kind}`, { ...first, nodes }),
      object: { kind: 'service', name: first.service },
      nodes,
      since: sinceAge(facts, first.node, first.since),
      durationMsMin: DURATION_MS_MIN.proxy,
    };
  });
}

function isWithheld(facts: Facts, { host }: Route): boolean {
  const limited = facts.http?.limited;
  if (!limited?.size) return false;
  const wanted = listProxies(facts).flatMap(({ tasks }) =>
    tasks.filter(({ desiredState }) => desiredState === 'running'),
  );
  return (
    wanted.length > 0 &&
    wanted.every(({ nodeId = '' }) => limited.get(nodeId)?.hosts.has(host) === false)
  );
}

/** Returns what keeps the proxy from serving one route, apart from missing tasks. */
function findRouteFault(facts: Facts, route: RouteFacts): DetectedProblem | undefined {
  if (route.fault !== undefined) return route.fault;
  if (isWithheld(facts, route)) return createHttpProblem('route_unserved/untrusted', route);
  for (const node of facts.nodes) {
    const task = node.report?.deafRoutes?.find((one) => one.service === route.service);
    // With a port for each name, the task may lack only that of another one.
    if (task === undefined || task.listensOn.includes(route.port)) continue;
    // A task that is not ready gets no requests, so it is no fault while others serve.
    const service = facts.services.find(({ name }) => name === route.service);
    if (service && hasListener(facts, service, 'deafRoutes')) return undefined;
    const running = service?.tasks.filter(isSteady) ?? [];
    if (running.length > 0 && !running.some(({ nodeId }) => nodeId === node.id)) continue;
    const { listensOn, onLoopback = [] } = task;
    const hasOthers = listensOn.length > 0 && !onLoopback.includes(route.port);
    const key = hasOthers ? 'route_unserved/other_ports' : 'route_unserved/no_port';
    const byName = readLabel('shoal.http.port-by-name', service?.labels ?? {});
    const isByName = byName?.has(route.redirectTo ?? route.host) === true;
    return {
      ...createHttpProblem(hasOthers && isByName ? 'route_unserved/named_port' : key, {
        ...route,
        serviceId: service?.id,
        listensOn,
        onLoopback,
      }),
      since: limitToUpdate(facts, service, sinceAge(facts, node, task.since)),
      durationMsMin: hasOthers ? DURATION_MS_MIN.otherPorts : DURATION_MS_MIN.noPort,
    };
  }
  return undefined;
}

export const HTTP_RULES: Rules = {
  http_proxy_missing(context) {
    const { http, quote } = context;
    const fault = http?.routes.length ? findProxyFault(context, http, quote) : undefined;
    const proxies = listProxies(context);
    const since = exactly(context, proxies[0]?.stored?.createdAtMs);
    return [
      fault && {
        ...fault,
        ...createHttpProblem('http_proxy_missing/listed', { cause: fault, proxies }),
        since: since && { ...since, isFirstSeen: true },
      },
    ];
  },
  key_behind_nat({ http, nodes: all, isPublic }) {
    const nodes = all.filter(({ id }) => http?.natHolders?.includes(id));
    // An anonymous reader must not learn which host is worth stealing.
    return nodes.length === 0 || isPublic
      ? []
      : [{ ...createHttpProblem('key_behind_nat', { nodes }), nodes }];
  },
  key_shared({ http, nodes: all, isPublic }) {
    const [first] = http?.wideKeys ?? [];
    if (first === undefined || isPublic) return [];
    const ids = new Set(http?.wideKeys?.map(({ nodeId }) => nodeId));
    const nodes = all.filter(({ id }) => ids.has(id));
    return [{ ...createHttpProblem('key_shared', { ...first, nodes }), nodes }];
  },
  http_proxy_unconfigured: (context) => findUnconfigured(context, context.isPublic),
  route_unserved: (context) =>
    Array.from(
      groupBy(context.http?.routes ?? [], ({ service }) => service),
      ([name, routes]) => {
        const cause = routes.map((route) => findRouteFault(context, route)).find(Boolean);
        if (cause === undefined) return undefined;
        const serviceId = context.services.find((one) => one.name === name)?.id;
        const isPrivate = context.isPublic && cause.since === undefined;
        return {
          ...cause,
          ...createHttpProblem('route_unserved/listed', { serviceId, name, cause, isPrivate }),
        };
      },
    ),
};

/** Returns why some clients do not reach a working proxy. */
function describeProxies(facts: Facts, http: HttpFacts): string | undefined {
  const fault = findProxyFault(facts, http) ?? findUnconfigured(facts, false)[0];
  if (fault !== undefined) return fault.text;
  const proxies = listProxies(facts);
  const keys = new Set(
    proxies.flatMap((one) => one.ports.map((port) => namePort(keyOfPort(one, port), one))),
  );
  for (const { name, report } of facts.nodes)
    for (const { code, object, text } of report?.notices ?? [])
      if (code === 'port_taken' && keys.has(object?.name ?? '')) return `${name}: ${text}`;
  const closed = proxies.map((proxy) => findAddressless(facts, proxy));
  return closed.every(Boolean) ? closed[0]?.text : undefined;
}

/** Returns the nodes whose proxy has not loaded the present routes and certificates, for each part of the digest. */
function findBehind(facts: Facts, http: HttpFacts) {
  const hosts = new Set<string | undefined>(
    listProxies(facts).flatMap(({ tasks }) => tasks.filter(isSteady).map(({ nodeId }) => nodeId)),
  );
  const nodes = facts.nodes.filter(({ id, report }) => hosts.has(id) && report !== undefined);
  return http.digest.map((part, at) =>
    nodes.filter(({ id, report }) => {
      const wanted = http.limited?.get(id)?.digest[at] ?? part;
      const proxies = report?.httpProxies ?? [];
      return proxies.length === 0 || proxies.some(({ digest }) => digest?.[at] !== wanted);
    }),
  );
}

/** Says for each route whether it is served as its labels ask. */
export function listHttpRoutes(facts: Facts): RouteStatus[] {
  const { http } = facts;
  if (http === undefined) return [];
  const ofProxies = describeProxies(facts, http);
  const behindByPart = findBehind(facts, http);
  const services = new Map(facts.services.map((service) => [service.name, service]));
  const statuses = new Map(facts.certificates?.map((one) => [one.name, one]));
  return http.routes.map((route) => {
    const { hasCertificate, digestPart, fault: _, ...fields } = route;
    const { host, service, certificate } = route;
    const fault = findRouteFault(facts, route);
    const reason =
      (fault && `${fault.text}: ${fault.remedy}`) ??
      ofProxies ??
      (services.get(service)?.tasks.some(isSteady) ? undefined : `no task of ${service} runs`);
    const scheme = certificate === 'none' ? 'http' : 'https';
    const common = { ...fields, scheme } as const;
    if (reason !== undefined) return { ...common, state: 'unserved', reason };
    const update = services.get(service)?.stored?.updateStatus;
    if (update?.hold || (update?.verdict?.state === 'held' && update.verdict.isDown))
      return { ...common, state: 'unserved', reason: update.message };
    const behind = behindByPart[digestPart] ?? [];
    if (behind.length > 0)
      return {
        ...common,
        state: 'changing',
        reason: `waiting for the proxy on ${listNodes(behind)}`,
      };
    const { notAfterMs = Infinity, failure, unreached, limit } = statuses.get(host) ?? {};
    if (notAfterMs <= facts.atMs)
      return { ...common, state: 'unserved', reason: 'its certificate has expired' };
    if (hasCertificate || certificate === 'none') return { ...common, state: 'served' };
    if (failure?.isFinal)
      return {
        ...common,
        state: 'unserved',
        reason: `${failure.reason}: ${WITHOUT_ISSUER}`,
        isFinal: true,
      };
    // The first check may come before the proxy has the name, and then takes the proxy for another server.
    const isEarly =
      unreached?.verdict === 'foreign' && facts.atMs - unreached.sinceMs < DURATION_MS_MIN.check;
    const wait = failure?.reason ?? limit ?? (isEarly ? undefined : unreached?.detail);
    return { ...common, state: 'uncertified', reason: wait };
  });
}
