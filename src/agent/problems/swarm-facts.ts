import { countTasks, requestJson } from '../../api/index.js';
import { mapConcurrently } from '../../base/io/map-concurrently.js';
import { type Facts, type NodeFacts, nodeReport, type ServiceFacts } from '../../problems/index.js';
import type { ActiveSwarm } from '../swarm/active-swarm.js';
import { reportNode } from './node-report.js';
import type { ReportSources } from './sources.js';

const ASK_MS_MAX = 1500;
const CONCURRENT_NODES = 64;

export async function gatherFacts(sources: ReportSources): Promise<Facts> {
  const { node, config } = sources;
  const swarm = node.active;
  const own = reportNode(sources);
  if (swarm === undefined) {
    const self: NodeFacts = {
      ...{ id: '', name: config.hostname, address: '', role: 'worker', state: 'unknown' },
      ...{ availability: 'active', answer: 'full', report: await own },
    };
    const { state } = node.describe();
    return { scope: 'node', state, atMs: Date.now(), self, nodes: [self], services: [] };
  }
  const { manager, identity } = swarm;
  const fresh = manager?.fresh();
  const nodes = await mapConcurrently(
    swarm.assignments.nodes,
    CONCURRENT_NODES,
    async ({ id, hostname: name, role, state, availability, address }): Promise<NodeFacts> => {
      const known = {
        ...{ id, name, state, availability, address },
        role: manager?.node(id)?.manager?.leader ? ('leader' as const) : role,
      };
      if (id === identity.nodeId) return { ...known, answer: 'full', report: await own };
      if (manager === undefined || state === 'down') return { ...known, answer: 'not_asked' };
      const request = { path: '/shoal/v1/node-report', timeoutMs: ASK_MS_MAX };
      const answer = await requestJson(sources.nodes.upstream(id), request).catch(() => undefined);
      const report = nodeReport.safeParse(answer?.json).data;
      return { ...known, answer: report ? 'full' : 'none', report };
    },
  );
  const staleMs = await fresh;
  return {
    scope: manager ? 'swarm' : 'node',
    state: 'active',
    atMs: Date.now(),
    ...(staleMs !== undefined && { staleMs }),
    self: nodes.find(({ id }) => id === identity.nodeId) as NodeFacts,
    nodes,
    services: serviceFacts(swarm),
  };
}

function serviceFacts({ manager, assignments, tasks: runtime }: ActiveSwarm): ServiceFacts[] {
  if (manager !== undefined)
    return manager.services().map((stored) => {
      const { id, spec, endpoint, job } = stored;
      const tasks = manager.tasksOfService(id);
      const { desired, completed } = countTasks(stored, tasks);
      const { name, labels } = spec;
      return { id, name, labels, ports: endpoint.ports, stored, tasks, desired, ...(job && { completed }) };
    });
  return assignments.services.map(({ id, name, labels, ports }) => {
    const tasks = assignments.tasks
      .filter(({ serviceId }) => serviceId === id)
      .map((task) => ({ ...task, status: runtime?.status(task.id) ?? task.status }));
    const desired = tasks.filter(({ desiredState }) => desiredState === 'running').length;
    return { id, name, labels, ports, tasks, desired };
  });
}
