import { compareNames } from '../../base/compare-names.ts';
import { AgentClient, ignoreNotFound } from '../../cli/client/agent-client.ts';
import type { ServiceJson } from '../../cli/client/docker-json.ts';
import type { AgentStatus } from '../../cli/client/routes.ts';
import { SwarmApi } from '../../cli/client/swarm-api.ts';
import { ignoreCliError } from '../../cli/error.ts';
import { askNodes } from '../../model/io/ask-nodes.ts';
import { isOlderPassingProblem } from '../../model/older-texts.ts';
import {
  buildOverview,
  findProblems,
  type NodeFacts,
  type Overview,
  type Problem,
  readOlderStatus,
  SEVERITIES,
  type ServiceOverview,
} from '../problems/index.ts';

const NODE_MS_MAX = 2000;
/** The rules wait before they report what may pass. A command that looks once cannot, so it dates all to this time ago. */
const ASSUMED_AGE_MS = 60_000;
const OUTSIDE_REMEDIES: Readonly<Record<string, string>> = {
  inactive: "run 'shoal swarm init' or 'shoal swarm join'",
  locked: "run 'shoal swarm unlock'",
};

/** Asks the agent for its overview. For an agent before 0.5 it builds one from the routes that such an agent has. */
export async function readOverview(client: AgentClient): Promise<Overview> {
  const overview = await new SwarmApi(client).overview().catch(ignoreNotFound);
  if (overview !== undefined) return overview;
  const status = await client.call('GET', '/shoal/v1/status');
  const { Name: name = '' } = (await client.call('GET', '/info')) as { Name?: string };
  if (status.state === 'active') return readOlderSwarm(client, status, name);
  return describeOutside(status, name);
}

function describeOutside({ state, error }: AgentStatus, name: string): Overview {
  const problem = createProblem({
    code: 'swarm_state',
    severity: state === 'inactive' ? 'note' : 'failure',
    object: { kind: 'node', name },
    summary: `${name} is ${state}${error ? `: ${error}` : ''}`,
    remedy: OUTSIDE_REMEDIES[state] ?? "read the agent's log",
  });
  const none = { unanswered: [], nodes: [], services: [], ports: [] };
  return { problems: [problem], scope: 'node', node: name, atMs: Date.now(), state, ...none };
}

async function readOlderSwarm(
  client: AgentClient,
  status: AgentStatus,
  name: string,
): Promise<Overview> {
  const isManager = status.raft !== undefined;
  const [nodes, stored] = await Promise.all([
    readOlderNodes(client, status),
    isManager ? new SwarmApi(client).allServices() : [],
  ]);
  const self = nodes.find(({ id }) => id === status.node) ?? {
    id: status.node ?? '',
    name,
    address: '',
    role: status.role ?? 'worker',
    ...({ state: 'ready', availability: 'active', answer: 'older' } as const),
  };
  const facts = {
    ...({ scope: isManager ? 'swarm' : 'node', state: 'active', atMs: Date.now(), self } as const),
    nodes: nodes.includes(self) ? nodes : [self],
    services: [],
    labelled: [],
    taskFailures: new Map(),
    recordedFromMs: 0,
  };
  const { firstSeen } = findProblems(facts);
  const earlier = new Map(Array.from(firstSeen, ([key, atMs]) => [key, atMs - ASSUMED_AGE_MS]));
  const services = stored.map(describeOlderService).sort((a, b) => compareNames(a.name, b.name));
  const problems = [
    ...findProblems(facts, earlier).problems.map((one) => ({ ...one, sinceMs: facts.atMs })),
    ...services.flatMap((service) => findOlderProblem(service, status)),
  ].sort((a, b) => SEVERITIES.indexOf(a.severity) - SEVERITIES.indexOf(b.severity));
  const overview = buildOverview(facts, problems);
  return { ...overview, services, nodes: overview.nodes.map(({ tasks: _, ...node }) => node) };
}

/** Release 0.1 has no list of nodes for this. */
async function readOlderNodes(client: AgentClient, status: AgentStatus): Promise<NodeFacts[]> {
  const members = (await client.call('GET', '/shoal/v1/nodes').catch(ignoreNotFound)) ?? [];
  const { raft } = status;
  const lost = new Set(status.members?.flatMap(({ id, state }) => (state === 'dead' ? id : [])));
  const nodeClient = new AgentClient(client.socketPath, NODE_MS_MAX);
  // Without a quorum the managers' states of the nodes no longer change.
  const current = members.map((one) =>
    lost.has(one.id) ? { ...one, state: 'down' as const } : one,
  );
  type Answered = Pick<NodeFacts, 'answer' | 'report'>;
  const ask = async ({ id, state }: (typeof members)[number]): Promise<Answered> => {
    if (id === status.node) {
      const report = readOlderStatus(status);
      const isCutOff = report && raft?.leader === '';
      return { answer: 'older', report: isCutOff ? { ...report, cutOff: {} } : report };
    }
    if (raft === undefined || state !== 'ready') return { answer: 'not_asked' };
    const report = await nodeClient
      .call('GET', `/shoal/v1/nodes/${id}/status`)
      .then(readOlderStatus, ignoreCliError);
    return { answer: report ? 'older' : 'none', report };
  };
  const asked = await askNodes(current, ask, { self: status.node, skipsMetered: true });
  return asked.map(({ node: { id, hostname, availability, address, state, role }, answer }) => ({
    id,
    name: hostname,
    availability,
    address,
    state,
    role: id === raft?.leader ? 'leader' : role,
    ...(typeof answer === 'string' ? { answer: 'not_asked' } : answer),
  }));
}

function describeOlderService(service: ServiceJson): ServiceOverview {
  const { ID, Spec, ServiceStatus, UpdateStatus, JobStatus } = service;
  const update = UpdateStatus?.State as ServiceOverview['update'];
  const completed = ServiceStatus?.CompletedTasks ?? 0;
  const total =
    Spec.Mode?.ReplicatedJob?.TotalCompletions ?? completed + (ServiceStatus?.DesiredTasks ?? 0);
  return {
    id: ID,
    name: Spec.Name,
    running: ServiceStatus?.RunningTasks ?? 0,
    desired: ServiceStatus?.DesiredTasks ?? 0,
    ...(JobStatus && {
      mode: Spec.Mode.ReplicatedJob ? 'replicated-job' : 'global-job',
      completed,
      job: { state: completed >= total ? 'complete' : 'running', total },
    }),
    ...(update && { update }),
  };
}

function findOlderProblem(service: ServiceOverview, status: AgentStatus): Problem[] {
  const { name, running, desired } = service;
  const reason = new Map(Object.entries(status.serviceProblems ?? {})).get(name);
  if (reason === undefined || isOlderPassingProblem(reason)) return [];
  return [
    createProblem({
      code: 'tasks_missing',
      severity: running === 0 ? 'failure' : 'warning',
      object: { kind: 'service', name },
      summary: `${name} runs ${running} of ${desired} tasks: ${reason}`,
      remedy: `run 'shoal service ps --no-trunc ${name}'`,
    }),
  ];
}

const createProblem = (
  fields: Pick<Problem, 'code' | 'severity' | 'object' | 'summary' | 'remedy'>,
): Problem => ({
  ...fields,
  sinceMs: Date.now(),
  isFirstSeen: true,
  evidence: [],
  nodes: [],
  effects: [],
});
