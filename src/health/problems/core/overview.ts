import { addCount, addCounts, withoutUndefined } from '../../../base/collections.ts';
import { compareNames } from '../../../base/compare-names.ts';
import type { ProblemCode } from '../../../model/problem-codes.ts';
import { isLive } from '../../../model/task-predicates.ts';
import { readUpdateState } from '../../../model/updates/verdict.ts';
import type { PortCounters, ReportedPath } from '../wire/node-report.ts';
import type {
  NodeOverview,
  Overview,
  PathOverview,
  PortOverview,
  Problem,
  RouteOverview,
  ServiceOverview,
} from '../wire/overview.ts';
import { isCut } from './conditions.ts';
import type { Facts, NodeFacts } from './facts.ts';
import { listOfflineSites } from './offline-sites.ts';
import { isGivenUp } from './path-rules.ts';
import { findClosedPorts, groupNonListeningTasks, keyOfPort, tcpPortsOf } from './port-rules.ts';
import { sumRequests } from './requests.ts';
import { type FeatureProblems, isOutdated } from './rule.ts';
import { describeProgress } from './service-rules.ts';
import { byName, formatSpan } from './words.ts';

/** For this long after a change of a service, failing clients may be the start of an outage that it has caused. */
const SUSPECTED_MS = 60_000;

type HealthInput = Pick<Overview, 'problems' | 'nodes' | 'scope' | 'node'>;

export const describeNodeState = ({ state, answer, hasLeft, ...node }: NodeOverview) => {
  if (hasLeft) return 'left';
  if (node.isOutdated) return 'outdated';
  return state === 'ready' && answer === 'none' ? 'silent' : state;
};

const describeOutdated = (node: NodeFacts | undefined) =>
  node && isOutdated(node) && { isOutdated: true as const, version: node.outdatedVersion };

/** Returns the nodes that have not left the swarm. */
export const listMembers = ({ nodes }: Pick<Overview, 'nodes'>): NodeOverview[] =>
  nodes.filter(({ hasLeft }) => !hasLeft);

/** These problems take nodes away from the others. */
const OUTAGES: readonly ProblemCode[] = ['partition', 'site_offline', 'fault_active'];

/**
 * Returns a function that names the nodes at which a problem lies. Its `nodes` also has those that only see an effect,
 * such as every node whose path to a lost one is cut.
 */
export function locateProblems({ nodes: all }: Overview): (problem: Problem) => readonly string[] {
  const away = new Set(all.flatMap((one) => (describeNodeState(one) === 'ready' ? [] : one.name)));
  return ({ code, object, nodes, affected = [] }) => {
    if (object.kind === 'service' || object.kind === 'port') return [];
    const named = [object, ...affected].flatMap(({ kind, name }) => (kind === 'node' ? name : []));
    if (object.kind === 'node') return named;
    const lost = OUTAGES.includes(code) ? nodes.filter((name) => away.has(name)) : [];
    return lost.length > 0 ? [...named, ...lost] : nodes;
  };
}

/** A name is not called served while its service has a failure or a warning, whose tone is `problemTone`. */
export function describeRouteState<Tone>({ state }: RouteOverview, problemTone: Tone | undefined) {
  if (state === 'unserved') return { text: 'not served', tone: 'bad' } as const;
  if (problemTone !== undefined) return { text: 'with problems', tone: problemTone };
  if (state === 'uncertified') return { text: 'not served yet', tone: 'warning' } as const;
  return { text: state, tone: undefined };
}

export function describeCertificate({ state, notAfterMs }: RouteOverview, nowMs: number): string {
  if (notAfterMs !== undefined)
    return notAfterMs > nowMs ? `valid for ${formatSpan(notAfterMs - nowMs)}` : 'expired';
  return state === 'uncertified' ? 'none yet' : 'none';
}

/** Returns the nodes that are silent or not ready, but have no problem yet because the rules wait for what may pass. */
export function findUnreadyNodes({ problems, nodes, scope, node }: HealthInput): NodeOverview[] {
  const named = new Set(problems.flatMap((one) => (one.severity === 'note' ? [] : one.nodes)));
  return listMembers({ nodes })
    .filter(({ name }) => (scope === 'swarm' || name === node) && !named.has(name))
    .filter((one) => describeNodeState(one) !== 'ready' && !one.isSiteOffline);
}

/** The swarm is `healthy` if it has no warning or failure, and all nodes are ready and have answered. */
export function evaluateHealth(
  overview: HealthInput,
): 'healthy' | 'not ready' | 'degraded' | 'failing' {
  const has = (wanted: Problem['severity']) =>
    overview.problems.some(({ severity }) => severity === wanted);
  if (has('failure')) return 'failing';
  if (has('warning')) return 'degraded';
  return findUnreadyNodes(overview).length > 0 ? 'not ready' : 'healthy';
}

/** Returns the sentence with which a large swarm's overview says that it has only a sample. */
export function describeSample({ sampled, nodes }: Overview): string | undefined {
  if (sampled === undefined) return undefined;
  return `Paths, ports and local problems are from a sample: ${sampled} of ${nodes.length} nodes.`;
}

export function buildOverview(
  features: readonly FeatureProblems[],
  facts: Facts,
  problems: readonly Problem[],
  pending?: ReadonlySet<string>,
  isPublic = false,
): Overview {
  const { scope, state, atMs, staleMs, sampled, self } = facts;
  const down = new Set(facts.nodes.flatMap((node) => (node.state === 'down' ? node.id : [])));
  const byId = new Map(facts.nodes.map((node) => [node.id, node]));
  const offline = listOfflineSites(facts);
  const offlineNodes = new Set(offline.flatMap((site) => site.nodes.map(({ id }) => id)));
  const offlineServices = new Set(offline.flatMap((site) => site.services));
  const taskCounts = new Map<string, number>();
  const notListening = groupNonListeningTasks(facts);
  const requestsOf = sumRequests(facts);
  const closedPortsOf = findClosedPorts(facts);
  const services = facts.services.map((service): ServiceOverview => {
    const { id, name, desired, stored, tasks, behind = [] } = service;
    const update = readUpdateState(stored?.updateStatus);
    const running = tasks.filter(
      ({ status, nodeId = '' }) =>
        status.state === 'running' &&
        (!down.has(nodeId) || byId.get(nodeId)?.keptServices?.includes(id)),
    );
    for (const { nodeId = '' } of running) addCount(taskCounts, nodeId);
    const isMoving = tasks.some(
      (task) =>
        isLive(task) &&
        byId.get(task.switchover?.nodeId ?? '')?.availability === 'drain' &&
        running.some(({ id }) => id === task.switchover?.from),
    );
    const requests = requestsOf.get(name);
    const closedPorts = closedPortsOf(service);
    const isSuspected = atMs - (stored?.updatedAtMs ?? 0) < SUSPECTED_MS;
    return {
      id,
      name,
      ...(stored && { mode: stored.spec.mode.kind }),
      running: running.length,
      desired,
      ...describeProgress(service, atMs),
      ...(notListening.has(name) && tcpPortsOf(service).length > 0 && { isDeaf: true }),
      ...(closedPorts.length > 0 && !isPublic && { closedPorts }),
      ...(isSuspected && pending?.has(`clients ${id}`) && { isLosingClients: true }),
      ...(offlineServices.has(service) && { isSiteOffline: true }),
      ...(isMoving && { isMoving }),
      ...(requests && { requests }),
      ...(update && { update }),
      ...(behind.length > 0 && {
        behind: behind.map(({ node, slot, reason }) => ({ node, slot, reason })),
      }),
    };
  });
  const nodes = (state === 'active' ? facts.nodes : [])
    .map(
      ({ id, name, role, state, availability, address, answer, report, reportAtMs, uplinks }) => ({
        id,
        name,
        role,
        state,
        availability,
        address,
        answer,
        ...(offlineNodes.has(id) && { isSiteOffline: true as const }),
        ...(state === 'down' && byId.get(id)?.hasLeft && { hasLeft: true as const }),
        ...describeOutdated(byId.get(id)),
        ...(report && { version: report.version }),
        ...((scope === 'swarm' || id === self.id) && { tasks: taskCounts.get(id) ?? 0 }),
        ...(uplinks && state === 'ready' && { uplinks }),
        paths: report?.paths.map((path) => describePath(path, byId.get(path.node))) ?? [],
        ports: report?.ports ?? [],
        ...(report && reportAtMs !== undefined && { countedAtMs: Math.round(reportAtMs) }),
      }),
    )
    .sort(byName);
  return {
    problems,
    scope,
    node: self.name,
    atMs,
    ...withoutUndefined({ staleMs, sampled }),
    unanswered: nodes.flatMap(({ name, answer }) => (answer === 'none' ? name : [])),
    state,
    nodes,
    services: services.sort(byName),
    ports: sumPorts(facts),
    ...Object.assign({}, ...features.map((feature) => feature.overview?.(facts, isPublic))),
  };
}

function describePath(path: ReportedPath, end: NodeFacts | undefined): PathOverview {
  const { node: to, transport, rttMs, loss } = path;
  const via = transport === 'tcp' ? 'tcp' : path.via;
  if (isCut(path) && !isGivenUp(path, end)) return { to, state: 'cut' };
  if (path.state !== 'direct' && path.state !== 'relayed') return { to, state: 'unknown' };
  const state = path.lossy ? 'lossy' : path.state;
  return { to, state, ...withoutUndefined({ via, rttMs, loss }) };
}

function sumPorts({ nodes, services }: Facts): PortOverview[] {
  const targets = new Map<string, number>(
    services.flatMap((service) =>
      service.ports.map(
        (one) => [`${keyOfPort(service, one)} ${service.name}`, one.targetPort] as const,
      ),
    ),
  );
  const sums = new Map<string, PortCounters>();
  for (const counters of nodes.flatMap(({ report }) => report?.ports ?? [])) {
    const { port, service, readyTasks, ...counts } = counters;
    const key = `${port} ${service}`;
    const { port: _, service: __, readyTasks: ready = 0, ...before } = sums.get(key) ?? {};
    const sum = addCounts(counts, before);
    sums.set(key, { port, service, ...sum, readyTasks: Math.max(ready, readyTasks) });
  }
  const numberOf = ({ port }: PortCounters) => Number.parseInt(port.slice(4), 10);
  return Array.from(sums, ([key, sum]) => ({
    ...sum,
    ...withoutUndefined({ targetPort: targets.get(key) }),
  })).sort((a, b) => numberOf(a) - numberOf(b) || compareNames(a.port, b.port));
}
