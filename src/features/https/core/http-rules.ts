/** These rules judge whether host names are served. Only managers have their facts. */
import { groupBy } from '../../../base/collections.js';
import type { Facts, ServiceFacts } from '../../../tools/health/problems/core/facts.js';
import { keyOfPort } from '../../../tools/health/problems/core/port-rules.js';
import {
  type Condition,
  type Rule,
  type RuleResult,
  SWARM,
  sinceAge,
} from '../../../tools/health/problems/core/rule.js';
import { listNodes, listWords } from '../../../tools/health/problems/core/words.js';
import { isProxy, MANAGED_PROXY_NAME } from '../model/http-routes.js';
import type { RouteStatus } from '../wire/route-status.js';

declare module '../../../tools/health/problems/core/facts.js' {
  interface Facts {
    /** Only a manager has these facts, and only in a swarm with routes. */
    readonly http?: HttpFacts | undefined;
  }
}

export interface HttpFacts {
  readonly routes: readonly RouteFacts[];
  /** A proxy with the present routes and certificates reports this digest. */
  readonly digest: readonly string[];
  /** What keeps the leader from creating the proxy. */
  readonly obstacle: string | undefined;
}

export interface RouteFacts extends Omit<RouteStatus, 'scheme' | 'state' | 'reason'> {
  readonly hasCertificate: boolean;
  /** The part of a digest with this index covers the name. */
  readonly digestPart: number;
  /** The labels alone show that the route cannot work. */
  readonly fault?: { readonly summary: string; readonly remedy: string } | undefined;
}

const DURATION_MS_MIN = { proxy: 10_000, otherPorts: 10_000, noPort: 30_000, check: 20_000 };

const listProxies = ({ services }: Facts) => services.filter(({ labels }) => isProxy(labels));
const isRunning = ({ status, desiredState }: ServiceFacts['tasks'][number]) =>
  status.state === 'running' && desiredState === 'running';

/** Returns what keeps all names from being served. */
function findProxyFault(facts: Facts, { obstacle }: HttpFacts) {
  const proxies = listProxies(facts);
  const [first] = proxies;
  if (first === undefined)
    return {
      text: `Shoal ${obstacle ? 'does not create' : 'is creating'} the HTTP proxy`,
      detail: obstacle,
      remedy:
        'remove that obstacle, or run Caddy as a service of your own with the label shoal.http.proxy=true',
    };
  if (proxies.some(({ tasks }) => tasks.some(isRunning))) return undefined;
  const newest = first.tasks
    .filter((task) => first.isCurrent(task) && task.status.error)
    .sort((a, b) => b.createdAtMs - a.createdAtMs)[0];
  const image =
    first.name === MANAGED_PROXY_NAME
      ? "; 'shoal swarm update --label-add shoal.http.image=IMAGE' chooses another image"
      : '';
  return {
    text: `no task of the HTTP proxy ${first.name} runs`,
    detail: newest?.status.error,
    remedy: `see 'shoal service ps --no-trunc ${first.name}'${image}`,
  };
}

export const missingProxy: Rule = (context) => {
  const { http } = context;
  const fault = http && http.routes.length > 0 ? findProxyFault(context, http) : undefined;
  if (http === undefined || fault === undefined) return [];
  const proxies = listProxies(context);
  const detail = fault.detail === undefined ? '' : `: ${context.quote(fault.detail)}`;
  const createdAtMs = proxies[0]?.stored?.createdAtMs;
  return [
    {
      object: SWARM,
      summary: `no host name is served: ${fault.text}${detail}`,
      remedy: fault.remedy,
      since: createdAtMs === undefined ? undefined : { sinceMs: createdAtMs, isFirstSeen: true },
      durationMsMin: fault.detail === undefined ? DURATION_MS_MIN.proxy : 0,
      causes: ['quorum', ...proxies.map(({ id }): Condition => `service ${id}`)],
    },
  ];
};

/** Returns the faults of running proxies, each with the nodes that have it. */
function findUnconfigured(facts: Facts, isPublic: boolean) {
  const all = facts.nodes.flatMap((node) =>
    (node.report?.httpProxies ?? []).flatMap(({ service, failure, missingNetworks, since }) => {
      const found = (text: string, remedy: string) => ({ node, service, since, text, remedy });
      if (failure?.kind === 'refused')
        return found(
          `refuses its configuration${isPublic ? '' : `: ${failure.error}`}`,
          `it goes on with its last one: use Caddy 2.6.2 or later, and see 'shoal service logs ${service}'`,
        );
      if (failure !== undefined)
        return found(
          'does not answer at its admin socket',
          "give the service no command, or one that ends with 'run --config /run/shoal/http/config/caddy.json'",
        );
      return missingNetworks.length === 0
        ? []
        : found(
            `is not attached to network ${listWords(missingNetworks)}`,
            `each of its tasks needs an address there: give the network a larger subnet, or keep ${service} on fewer nodes with a constraint`,
          );
    }),
  );
  return [...groupBy(all, ({ service, text }) => `${service} ${text}`).values()].map((group) => {
    const nodes = group.map(({ node }) => node);
    const [first] = group;
    const text = `the HTTP proxy ${first.service} on ${listNodes(nodes)} ${first.text}`;
    return { ...first, nodes, text };
  });
}

export const unconfiguredProxies: Rule = (context) =>
  findUnconfigured(context, context.isPublic).map(
    ({ service, node, nodes, since, text, remedy }) => ({
      object: { kind: 'service', name: service },
      summary: text,
      remedy,
      nodes,
      since: sinceAge(context, node, since),
      durationMsMin: DURATION_MS_MIN.proxy,
      causes: ['quorum', ...nodes.map(({ id }): Condition => `node ${id}`)],
    }),
  );

/** Returns what keeps the proxy from serving one route, apart from missing tasks. */
function findRouteFault(
  facts: Facts,
  { service, port, fault }: RouteFacts,
): Pick<RuleResult, 'summary' | 'remedy' | 'since' | 'durationMsMin'> | undefined {
  if (fault !== undefined) return fault;
  for (const node of facts.nodes) {
    const task = node.report?.deafRoutes?.find((one) => one.service === service);
    if (task === undefined) continue;
    const { listensOn, onLoopback = [] } = task;
    const since = sinceAge(facts, node, task.since);
    if (listensOn.length > 0 && !onLoopback.includes(port))
      return {
        summary: `requests go to port ${port}, and its tasks listen on ${listWords(listensOn)}`,
        remedy: `run 'shoal service update --label-add shoal.http.port=${Math.min(...listensOn)} ${service}', and add the label to the stack file`,
        since,
        durationMsMin: DURATION_MS_MIN.otherPorts,
      };
    return {
      summary: `requests go to port ${port}, and its tasks listen ${onLoopback.length > 0 ? 'only at the loopback address' : 'on no TCP port'}`,
      remedy: `let the program listen on 0.0.0.0:${port}`,
      since,
      durationMsMin: DURATION_MS_MIN.noPort,
    };
  }
  return undefined;
}

export const unservedRoutes: Rule = (context) =>
  [...groupBy(context.http?.routes ?? [], ({ service }) => service)].flatMap(([name, routes]) => {
    const fault = routes.map((route) => findRouteFault(context, route)).find(Boolean);
    if (fault === undefined) return [];
    const isPrivate = context.isPublic && fault.since === undefined;
    return {
      ...fault,
      object: { kind: 'service' as const, name },
      summary: `the HTTP proxy cannot serve ${name}${isPrivate ? '' : `: ${fault.summary}`}`,
    };
  });

/** Returns why some clients do not reach a working proxy. */
function describeProxies(facts: Facts, http: HttpFacts): string | undefined {
  const fault = findProxyFault(facts, http);
  if (fault !== undefined) return [fault.text, fault.detail].filter(Boolean).join(': ');
  const [unconfigured] = findUnconfigured(facts, false);
  if (unconfigured !== undefined) return unconfigured.text;
  const proxies = listProxies(facts);
  const keys = new Set(proxies.flatMap((one) => one.ports.map((port) => keyOfPort(one, port))));
  for (const { name, report } of facts.nodes)
    for (const { code, object, text } of report?.notices ?? [])
      if (code === 'port_taken' && keys.has(object?.name ?? '')) return `${name}: ${text}`;
  return undefined;
}

/** Returns the nodes whose proxy has not loaded the present routes and certificates, for each part of the digest. */
function findBehind(facts: Facts, http: HttpFacts) {
  const hosts = new Set<string | undefined>(
    listProxies(facts).flatMap(({ tasks }) => tasks.filter(isRunning).map(({ nodeId }) => nodeId)),
  );
  const nodes = facts.nodes.filter(({ id, report }) => hosts.has(id) && report !== undefined);
  return http.digest.map((part, at) =>
    nodes.filter(({ report }) => {
      const proxies = report?.httpProxies ?? [];
      return proxies.length === 0 || proxies.some(({ digest }) => digest?.[at] !== part);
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
    const { host, path, service, port, certificate, hasCertificate } = route;
    const fault = findRouteFault(facts, route);
    const reason =
      (fault && `${fault.summary}: ${fault.remedy}`) ??
      ofProxies ??
      (services.get(service)?.tasks.some(isRunning) ? undefined : `no task of ${service} runs`);
    const scheme = hasCertificate || certificate === 'own' ? 'https' : 'http';
    const common = { host, path, service, port, certificate, scheme } as const;
    if (reason !== undefined) return { ...common, state: 'unserved', reason };
    const behind = behindByPart[route.digestPart] ?? [];
    if (behind.length > 0)
      return {
        ...common,
        state: 'changing',
        reason: `waiting for the proxy on ${listNodes(behind)}`,
      };
    const { issuer, notAfterMs = Infinity, failure, unreached, limit } = statuses.get(host) ?? {};
    if (notAfterMs <= facts.atMs)
      return { ...common, state: 'unserved', reason: 'its certificate has expired' };
    if (hasCertificate || certificate === 'none') return { ...common, state: 'served' };
    if (issuer === 'none')
      return { ...common, state: 'served', reason: 'the swarm has no issuer of certificates' };
    // The first check may come before the proxy has the name, and then takes the proxy for another server.
    const isEarly =
      unreached?.verdict === 'foreign' && facts.atMs - unreached.sinceMs < DURATION_MS_MIN.check;
    const wait = failure?.reason ?? limit ?? (isEarly ? undefined : unreached?.detail);
    return { ...common, state: 'uncertified', reason: wait };
  });
}
