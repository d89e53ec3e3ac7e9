import { addCounts } from '../../base/collections.js';
import { compareNames } from '../../base/compare-names.js';
import type { PortCounters, ReportedPath } from '../wire/node-report.js';
import type { Overview, PathOverview, PortOverview, Problem } from '../wire/overview.js';
import type { Facts, NodeFacts } from './facts.js';
import { isCut, isGivenUp } from './path-rules.js';
import { byName } from './words.js';

/** The swarm is `healthy` unless it has a warning or a failure. */
export function judgeHealth(problems: readonly Problem[]): 'healthy' | 'degraded' | 'failing' {
  if (problems.some(({ severity }) => severity === 'failure')) return 'failing';
  return problems.some(({ severity }) => severity === 'warning') ? 'degraded' : 'healthy';
}

export function buildOverview(facts: Facts, problems: readonly Problem[]): Overview {
  const { scope, state, atMs, staleMs, self } = facts;
  const down = new Set(facts.nodes.flatMap((node) => (node.state === 'down' ? node.id : [])));
  const byId = new Map(facts.nodes.map((node) => [node.id, node]));
  const taskCounts = new Map<string, number>();
  const services = facts.services.map(({ id, name, desired, completed, stored, tasks }) => {
    const running = tasks.filter(
      ({ status, nodeId = '' }) => status.state === 'running' && !down.has(nodeId),
    );
    for (const { nodeId = '' } of running)
      taskCounts.set(nodeId, (taskCounts.get(nodeId) ?? 0) + 1);
    return {
      id,
      name,
      ...(stored && { mode: stored.spec.mode.kind }),
      running: running.length,
      desired,
      ...(completed !== undefined && { completed }),
      ...(stored?.updateStatus && { update: stored.updateStatus.state }),
    };
  });
  const nodes = (state === 'active' ? facts.nodes : [])
    .map(({ id, name, role, state, availability, address, answer, report, reportAtMs }) => ({
      ...{ id, name, role, state, availability, address, answer },
      ...(report && { version: report.version }),
      ...((scope === 'swarm' || id === self.id) && { tasks: taskCounts.get(id) ?? 0 }),
      paths: report?.paths.map((path) => describePath(path, byId.get(path.node))) ?? [],
      ports: report?.ports ?? [],
      ...(report && reportAtMs !== undefined && { countedAtMs: Math.round(reportAtMs) }),
    }))
    .sort(byName);
  return {
    problems,
    scope,
    node: self.name,
    atMs,
    ...(staleMs !== undefined && { staleMs }),
    unanswered: nodes.flatMap(({ name, answer }) => (answer === 'none' ? name : [])),
    state,
    nodes,
    services: services.sort(byName),
    ports: sumPorts(facts),
  };
}

function describePath(path: ReportedPath, end: NodeFacts | undefined): PathOverview {
  const { node: to, transport, rttMs, loss } = path;
  const via = transport === 'tcp' ? 'tcp' : path.via;
  if (isCut(path) && !isGivenUp(path, end)) return { to, state: 'cut' };
  if (path.state !== 'direct' && path.state !== 'relayed') return { to, state: 'unknown' };
  return {
    to,
    state: path.lossy ? 'lossy' : path.state,
    ...(via !== undefined && { via }),
    ...(rttMs !== undefined && { rttMs }),
    ...(loss !== undefined && { loss }),
  };
}

function sumPorts({ nodes, services }: Facts): PortOverview[] {
  const targets = new Map<string, number>(
    services.flatMap(({ name, ports }) =>
      ports.map((one) => [`${one.protocol}/${one.publishedPort} ${name}`, one.targetPort] as const),
    ),
  );
  const sums = new Map<string, PortCounters>();
  for (const counters of nodes.flatMap(({ report }) => report?.ports ?? [])) {
    const { port, service, readyTasks, ...counts } = counters;
    const key = `${port} ${service}`;
    const { port: _, service: __, readyTasks: ready = 0, ...before } = sums.get(key) ?? {};
    sums.set(key, {
      port,
      service,
      ...addCounts(counts, before),
      readyTasks: Math.max(ready, readyTasks),
    });
  }
  const numberOf = ({ port }: PortCounters) => Number.parseInt(port.slice(4), 10);
  return Array.from(sums, ([key, sum]) => {
    const targetPort = targets.get(key);
    return { ...sum, ...(targetPort !== undefined && { targetPort }) };
  }).sort((a, b) => numberOf(a) - numberOf(b) || compareNames(a.port, b.port));
}
